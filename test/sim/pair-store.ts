/**
 * Simulated pair store: the production state machine on each host, over the replication links and a disk that may be
 * slow. Every record that it returns is checked against all that it returned before.
 */
import { present } from "../../src/lib/assert.ts";
import { applyStoreOverride } from "../../src/replication/core/forced-store.ts";
import type { WitnessKind } from "../../src/replication/core/pair-store-report.ts";
import type { QuorumDecision, QuorumRecord, QuorumRequest } from "../../src/replication/core/quorum-record.ts";
import { createEmptyCopy, type PairCopy } from "../../src/replication/quorum/pair/pair-copy.ts";
import type { PairMessage, PairOperation, PairRecords } from "../../src/replication/quorum/pair/pair-message.ts";
import { isUrgentRead } from "../../src/replication/quorum/pair/pair-policy.ts";
import { PAIR_HEARTBEAT_MS, PairServer } from "../../src/replication/quorum/pair/pair-server.ts";
import type { StoredRecord } from "../../src/replication/quorum/record-store.ts";
import { LINKS, type NodeName, peerOf } from "./network.ts";
import { SimWitness } from "./pair-witness.ts";
import { SimProcess } from "./process.ts";
import type { World } from "./world.ts";

type Copy = PairCopy<PairRecords>;
type Running = { readonly process: SimProcess; readonly server: PairServer };

const HAND_OVER_MS = 3_000;

const versionOf = (stored: StoredRecord | undefined): number => stored?.record.version ?? 0;

export class SimPairStore {
  /** The witness that each server's next process uses. */
  readonly witnesses: Record<NodeName, SimWitness>;
  /** After split brain the records are not checked, until an override selects a replica. */
  isForked = false;
  /** The time that every write of a server takes longer, as during a RAID rebuild. */
  readonly slowDiskMs: Record<NodeName, number> = { a: 0, b: 0 };
  readonly #world: World;
  readonly #disks: Record<NodeName, Copy>;
  readonly #running = new Map<NodeName, Running>();
  /** The latest arrival on each direction of each link, which delivers in order. */
  readonly #arrivalsMs = new Map<string, number>();
  /** The request behind each revision. */
  readonly #requests = new Map<string, QuorumRequest>();
  #latest: StoredRecord | undefined;

  constructor(world: World, kind: WitnessKind) {
    this.#world = world;
    const witness = new SimWitness(world, kind);
    this.witnesses = { a: witness, b: witness };
    const createDisk = (node: NodeName): Copy => createEmptyCopy(`${world.random.below(10)}${node}`, new Map());
    this.#disks = { a: createDisk("a"), b: createDisk("b") };
  }

  /** True if the store reports that it survives the loss of either server. */
  get isRedundant(): boolean {
    const isSame = this.#disks.a.view === this.#disks.b.view && this.witnesses.a === this.witnesses.b;
    return isSame && this.#canBothClaim("a") && this.#canBothClaim("b");
  }

  get hasSlowDisk(): boolean {
    return this.slowDiskMs.a + this.slowDiskMs.b > 0;
  }

  #canBothClaim(node: NodeName): boolean {
    return this.#disks[node].standing === "Paired" && this.#running.get(node)?.server.status.claimants.length === 2;
  }

  findProcess(node: NodeName): SimProcess | undefined {
    return this.#running.get(node)?.process;
  }

  standingOf(node: NodeName): Copy["standing"] {
    return this.#disks[node].standing;
  }

  start(node: NodeName): void {
    const { clock, hosts } = this.#world;
    const host = hosts[node];
    if (!host.isOn || this.#running.has(node)) {
      return;
    }
    const process = new SimProcess(clock, host.clockRate);
    const witness = this.witnesses[node];
    const server = new PairServer({
      node,
      session: `${this.#world.nextId()}`,
      copy: this.#disks[node],
      witness: witness.watch(host, process),
      nowMs: process.time.nowMs,
      send: (message) => this.#send(node, message),
      write: (copy, onWritten) => this.#write(node, process, copy, onWritten),
      claim: (claim, onDecided) => witness.claim(host, claim, (isGranted) => process.enter(() => onDecided(isGranted))),
    });
    this.#running.set(node, { process, server });
    const tick = (): void => {
      server.tick();
      process.time.after(PAIR_HEARTBEAT_MS, tick);
    };
    tick();
  }

  kill(node: NodeName): void {
    this.findProcess(node)?.kill();
    this.#running.delete(node);
  }

  /** SIGTERM: the server hands over to its peer and exits. Its supervisor starts the next one. */
  restart(node: NodeName): void {
    const { clock, random } = this.#world;
    const endMs = clock.nowMs + HAND_OVER_MS;
    const exitWhenDone = ({ process, server }: Running): void => {
      if (server.isHandedOver || clock.nowMs >= endMs) {
        this.kill(node);
        clock.after(100 + random.below(1_000), () => this.start(node));
      } else {
        process.time.after(10, () => exitWhenDone({ process, server }));
      }
    };
    this.#enter(node, (running) => {
      running.server.stop();
      exitWhenDone(running);
    });
  }

  /** The manual override. */
  force(node: NodeName): void {
    this.#enter(node, ({ server }) => server.force(this.#world.clock.nowMs));
  }

  /** Nothing is returned if the store cannot respond. */
  read(from: NodeName, guest: string, respond: (record: QuorumRecord | undefined) => void): void {
    for (const node of this.#listEndpoints(from)) {
      const isUrgent = isUrgentRead(this.#disks[node].records.get(guest)?.record, { node: from });
      this.#submit(node, { tag: "read", guest, isUrgent }, (current) => respond(current?.record));
    }
  }

  decide(from: NodeName, request: QuorumRequest, respond: (decision: QuorumDecision) => void): void {
    for (const node of this.#listEndpoints(from)) {
      this.#decideAt(node, request, respond);
    }
  }

  /** A client sometimes hedges a request, and uses the other server if its own is down. */
  #listEndpoints(from: NodeName): readonly NodeName[] {
    const world = this.#world;
    const isOpen = LINKS.some((link) => !world.path(link, "a").isCut && !world.path(link, "b").isCut);
    const usesPeer = isOpen && !this.isForked && (!this.#running.has(from) || world.random.chance(0.5));
    return usesPeer ? [from, peerOf(from)] : [from];
  }

  /** The quorum service's loop. */
  #decideAt(node: NodeName, request: QuorumRequest, respond: (decision: QuorumDecision) => void): void {
    const { guest } = request;
    this.#submit(node, { tag: "read", guest, isUrgent: true }, (before) => {
      const decision = this.#world.rules.decide(before?.record, request);
      if (decision.tag === "refused" || !decision.changed) {
        respond(decision);
        return;
      }
      const grant = { before: before?.record, request, record: decision.record };
      const record = applyStoreOverride(grant, this.#running.get(node)?.server.forcedAt);
      const stored = { record, revision: `${this.#world.nextId()}` };
      this.#requests.set(stored.revision, request);
      this.#submit(node, { tag: "set", guest, expectedRevision: before?.revision, stored }, (current) =>
        current?.revision === stored.revision
          ? respond({ ...decision, record })
          : this.#decideAt(node, request, respond),
      );
    });
  }

  #submit(node: NodeName, operation: PairOperation, respond: (current: StoredRecord | undefined) => void): void {
    const versionMin = versionOf(this.#latest);
    this.#enter(node, ({ server }) =>
      server.submit(operation, (outcome) => {
        if (outcome.tag === "done") {
          this.#world.checks.guard(() => this.#observe(node, outcome.current, versionMin));
          this.#enter(node, () => respond(outcome.current));
        }
      }),
    );
  }

  #observe(node: NodeName, current: StoredRecord | undefined, versionMin: number): void {
    const { checks, quorum } = this.#world;
    const [version, latestVersion] = [versionOf(current), versionOf(this.#latest)];
    this.isForked &&= current?.record.override === undefined;
    // A lost server that was Sole learns of an override only from its peer.
    if (node === checks.staleNode && current?.record.override === undefined) {
      return;
    }
    if (!this.isForked) {
      checks.expect(version >= versionMin, `the store on ${node} returns version ${version} after ${versionMin}`);
      const isSame = version !== latestVersion || current?.revision === this.#latest?.revision;
      checks.expect(isSame, `the store has two records of version ${version}`);
    }
    if (current !== undefined && version > latestVersion) {
      this.#latest = current;
      quorum.record = current.record;
      this.#world.onRecordChange(current.record, present(this.#requests.get(current.revision), "a request"));
    }
  }

  #enter(node: NodeName, work: (running: Running) => void): void {
    const running = this.#running.get(node);
    this.#world.clock.after(0.1, () => running?.process.enter(() => work(running)));
  }

  #write(node: NodeName, process: SimProcess, copy: Copy | undefined, onWritten: () => void): void {
    const { hosts, random } = this.#world;
    const store = (): void => {
      const before = this.#disks[node];
      this.#disks[node] = copy ?? before;
      if (copy !== undefined && (copy.view !== before.view || copy.standing !== before.standing)) {
        this.#world.log(() => `${node}: the store is ${copy.standing} in view ${copy.view}`);
      }
    };
    // A process may die before or after its write has become durable.
    const ms = 0.5 + 2 * random.fraction() + hosts[node].diskDelayMs() + this.slowDiskMs[node];
    process.time.after(ms * random.fraction(), store);
    process.time.after(ms, onWritten);
  }

  #send(from: NodeName, message: PairMessage): void {
    const { clock, random } = this.#world;
    const receiver = this.#running.get(peerOf(from));
    for (const link of LINKS) {
      const path = this.#world.path(link, from);
      if (receiver !== undefined && !path.isCut) {
        const ms = path.propagationMs + 0.2 + random.below(path.slowMs + 1) + (random.chance(path.loss) ? 200 : 0);
        const atMs = Math.max(clock.nowMs + ms, this.#arrivalsMs.get(link + from) ?? 0);
        this.#arrivalsMs.set(link + from, atMs);
        clock.after(atMs - clock.nowMs, () => receiver.process.enter(() => receiver.server.receive(message)));
      }
    }
  }
}
