/**
 * Invariant checks of the simulation. They see both hosts, the record and all externally visible output.
 *
 * - At most one gate is open, and only while the record names its node and is Stale.
 * - Released output is in the history of all later output and of every guest that starts later. After the loss of both
 *   memories this still holds for completed requests. A single fault never costs a protected guest its memory.
 * - Ownership moves only to a replica whose disk is synced, unless by an override.
 * - With durable commits, a standby that may boot by itself has synced every request that precedes any released output.
 * - The standby equals the primary at every committed epoch, and at the takeover.
 * - Terms and epochs never decrease; no term is activated twice; each term has one owner.
 * - A generation conflict is reported only after the quorum's store was lost, and then the newer replica is not overwritten.
 */
import type { SyncBasis } from "../../src/replication/core/messages.ts";
import type { QuorumRecord } from "../../src/replication/core/quorum-record.ts";
import type { Side, SideEvent } from "../../src/replication/core/side-state.ts";
import type { Packet, SimGuest } from "./guest.ts";
import { type Cell, hasInHistory, type History, isDiskConsistent, isSame } from "./history.ts";
import type { SimHost } from "./host.ts";
import { type NodeName, peerOf } from "./network.ts";
import type { World } from "./world.ts";

export class SimViolation extends Error {
  override readonly name = "SimViolation";
}

type Snapshot = {
  readonly session: string;
  readonly epoch: number;
  readonly ram: readonly Cell[];
  readonly disk: readonly Cell[];
};

/** Event counts for the summary of many runs. */
export type Counts = {
  takeovers: number;
  switchovers: number;
  coldBoots: number;
  epochs: number;
  releases: number;
  deltas: number;
  fullCopies: number;
};

export const zeroCounts: Readonly<Counts> = {
  takeovers: 0,
  switchovers: 0,
  coldBoots: 0,
  epochs: 0,
  releases: 0,
  deltas: 0,
  fullCopies: 0,
};

/** A standby that was frozen may be that many epochs behind. */
const CAPTURES_RETAINED = 1_000;

export class Checks {
  readonly counts: Counts = { ...zeroCounts };
  /** After a loss of the store this replica may run on its old disks, until it is overwritten. Its history is not checked. */
  staleNode: NodeName | undefined;
  #wasStoreLost = false;
  readonly #world: World;
  /** The latest externally visible entry. */
  #seen: History | undefined;
  /** The latest request whose reply is externally visible. */
  #lastReplied: History | undefined;
  readonly #captured = new Map<string, Snapshot>();
  readonly #committed = new Map<string, Snapshot>();
  readonly #released = new Map<string, number>();
  readonly #activated = new Set<number>();
  readonly #owners = new Map<number, string>();
  #record: QuorumRecord | undefined;
  #firstError: unknown;

  constructor(world: World) {
    this.#world = world;
  }

  /** Ends the run after the current event, even if the code under test catches the error. */
  fail(message: string): never {
    const violation = new SimViolation(message);
    this.#firstError ??= violation;
    throw violation;
  }

  /** Records errors of work whose caller would not propagate them. */
  guard(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#firstError ??= error;
    }
  }

  expect(holds: boolean, message: string): void {
    if (!holds) {
      this.fail(message);
    }
  }

  recordStoreLoss(staleNode: NodeName): void {
    this.staleNode = staleNode;
    this.#wasStoreLost = true;
  }

  #checkGeneration({ node, state, recordConflict }: Side, event: SideEvent): void {
    const refusal = event.tag === "received" && event.message.tag === "refuse" ? event.message.code : undefined;
    // An override retires a replica also while the quorum has its record.
    const conflicts = ["Diverged", "PrimaryOutdated", ...(this.#record?.override === undefined ? ["Retired"] : [])];
    const conflict = conflicts.find((each) => each === refusal) ?? recordConflict;
    if (conflict !== undefined && !this.#wasStoreLost) {
      this.fail(`${node} finds the conflict ${conflict}, although the quorum has lost nothing`);
    }
    if (state.tag === "receiving" && this.staleNode !== undefined) {
      this.expect(node === this.staleNode, `the newer replica on ${node} is overwritten`);
      this.staleNode = undefined;
    }
  }

  checkStep(node: NodeName, before: Side, after: Side, event: SideEvent): void {
    const context = `${node} (${event.tag})`;
    this.#checkGeneration(after, event);
    this.expect(
      after.epoch >= before.epoch,
      `the epoch went back from ${before.epoch} to ${after.epoch} at ${context}`,
    );
    if (before.record !== null) {
      const newer = after.record;
      this.expect(newer !== null && newer.version >= before.record.version, `the record went back at ${context}`);
      this.expect(newer !== null && newer.term >= before.record.term, `the term went back at ${context}`);
    }
    this.expect(
      !("ask" in after) || after.state.tag !== "ended" || after.timers.length === 0,
      `an engine that has ended has timers at ${context}`,
    );
  }

  checkRecord(record: QuorumRecord): void {
    if (this.#wasStoreLost && record.override === undefined) {
      return;
    }
    const before = this.#record;
    const isForced = record.override?.term !== before?.override?.term;
    this.expect(before === undefined || record.term >= before.term, "the term of the record went back");
    this.expect(
      before === undefined || isForced || record.version === before.version + 1,
      "the record skipped a version",
    );
    if (before !== undefined && record.owner !== before.owner && !isForced) {
      const { disk } = this.#world.hosts[record.owner as NodeName];
      this.expect(disk.isSynced, `${record.owner} becomes the owner with writes that a power loss would erase`);
    }
    const owner = this.#owners.get(record.term) ?? record.owner;
    this.expect(owner === record.owner, `term ${record.term} has two owners`);
    this.#owners.set(record.term, record.owner);
    this.#record = record;
  }

  /** Runs after every event and its consequences. */
  afterEvent(): void {
    if (this.#firstError !== undefined) {
      throw this.#firstError as Error;
    }
    if (this.staleNode !== undefined) {
      return;
    }
    const { a, b } = this.#world.hosts;
    this.#checkGate(a);
    this.#checkGate(b);
    this.expect(a.guest?.isVisible !== true || b.guest?.isVisible !== true, "two guests are seen");
  }

  #checkGate(host: SimHost): void {
    const { guest } = host;
    if (guest?.isAlive !== true || guest.mode !== "open") {
      return;
    }
    const record = this.#record;
    if (record?.owner !== host.node || record.peerState !== "Stale") {
      const message =
        record === undefined ? "there is no record" : `the record says ${record.owner}, ${record.peerState}`;
      this.fail(`output passes freely at ${host.node} while ${message}`);
    }
    const other = this.#world.hosts[peerOf(host.node)].guest;
    this.expect(other?.isAlive !== true || other.mode !== "open", "output passes freely at both hosts");
  }

  /** Checks a packet that becomes externally visible. */
  checkExposed(host: SimHost, { entry, reply }: Packet): void {
    const seen = this.#seen;
    if (reply && entry.index >= (this.#lastReplied?.index ?? 0)) {
      this.#lastReplied = entry;
    }
    if (seen === undefined || entry.index > seen.index) {
      this.expect(
        seen === undefined || hasInHistory(entry, seen),
        `${host.node} shows a past that lacks what was seen outside before`,
      );
      this.#seen = entry;
    } else {
      this.expect(hasInHistory(seen, entry), `${host.node} shows what is not part of the past that was seen outside`);
    }
    const other = this.#world.hosts[peerOf(host.node)].guest;
    if (other?.isAlive === true && !other.isIncoming && other.term > (host.guest?.term ?? 0)) {
      this.expect(
        hasInHistory(other.head, entry),
        `${host.node} exposes output that is not in the history of the newer term's guest`,
      );
    }
    this.#checkDurable(this.#world.hosts[peerOf(host.node)], entry.lastRequest);
    this.counts.releases += 1;
  }

  #checkDurable({ node, durableSince, disk }: SimHost, request: History | undefined): void {
    const mayBoot = durableSince !== undefined && this.#record?.peer === node && this.#record.peerState === "InSync";
    if (mayBoot && request !== undefined) {
      this.expect(hasInHistory(disk.durable[0], request), `output follows a commit that ${node} has not synced`);
    }
  }

  /** Checks a guest that starts running. */
  checkStart(host: SimHost, guest: SimGuest, how: "boot" | "takeover" | "bootOfStandby"): void {
    if (host.node === this.staleNode) {
      return;
    }
    const record = this.#record;
    this.expect(
      record?.owner === host.node,
      `${host.node} starts the guest although the record names ${record?.owner}`,
    );
    if (how === "takeover") {
      this.counts.takeovers += 1;
      const seen = this.#seen;
      this.expect(
        seen === undefined || hasInHistory(guest.head, seen),
        `the takeover by ${host.node} takes back what was seen outside`,
      );
      return;
    }
    if (how === "bootOfStandby") {
      this.counts.takeovers += 1;
      this.#checkStandbyBoot(host, guest);
      return;
    }
    this.#checkBoot(host, guest);
  }

  /** HighAvailability: the guest loses its memory, but no completed write. */
  #checkStandbyBoot(host: SimHost, guest: SimGuest): void {
    const lastReplied = this.#lastReplied;
    this.expect(isDiskConsistent(host.disk.cells), `${host.node} boots from a disk that was never consistent`);
    this.expect(
      lastReplied === undefined || hasInHistory(guest.head, lastReplied),
      `${host.node} boots from a disk that lacks answered requests`,
    );
    this.#seen = guest.head?.before;
  }

  #expectMemoryLost(host: SimHost): void {
    const { faults, mayLoseMemory } = this.#world;
    const isAllowed = mayLoseMemory || faults.sinceProtected !== 1;
    this.expect(isAllowed, `one fault cost a protected guest its memory: ${host.node} boots`);
  }

  /** In FaultTolerant all output implies replicated writes; in HighAvailability only a reply does. */
  get #lastOnDisk(): History | undefined {
    return this.#world.mayLoseMemory ? this.#lastReplied : this.#seen?.lastRequest;
  }

  #checkBoot(host: SimHost, guest: SimGuest): void {
    const lastReplied = this.#lastOnDisk;
    this.#expectMemoryLost(host);
    this.expect(isDiskConsistent(host.disk.cells), `${host.node} boots from a disk that was never consistent`);
    this.expect(this.#record?.peerState === "Stale", `${host.node} boots although the other side may take over`);
    this.counts.coldBoots += lastReplied === undefined ? 0 : 1;
    this.expect(
      lastReplied === undefined || hasInHistory(guest.head, lastReplied),
      `${host.node} boots from a disk that lacks answered requests`,
    );
    this.#seen = guest.head?.before;
  }

  recordCapture({ session, epoch, ram, disk }: Snapshot): void {
    this.counts.epochs += 1;
    this.#captured.set(`${session}/${epoch}`, { session, epoch, ram: [...ram], disk: [...disk] });
    this.#captured.delete(`${session}/${epoch - CAPTURES_RETAINED}`);
  }

  checkCommit(held: Snapshot): void {
    const captured = this.#captured.get(`${held.session}/${held.epoch}`);
    const which = `epoch ${held.epoch} of ${held.session}`;
    if (captured === undefined) {
      this.fail(`the standby holds ${which}, which the primary never captured`);
    }
    this.expect(isSame(captured.ram, held.ram), `the standby's memory differs from the primary's at ${which}`);
    this.expect(isSame(captured.disk, held.disk), `the standby's disk differs from the primary's at ${which}`);
    this.#committed.set(held.session, captured);
  }

  recordRelease(session: string, throughEpoch: number): void {
    this.#released.set(session, Math.max(throughEpoch, this.#released.get(session) ?? 0));
  }

  checkActivation(
    host: SimHost,
    activation: { session: string; epoch: number; term: number; ram: readonly Cell[] },
  ): void {
    const { session, epoch, term, ram } = activation;
    this.expect(!this.#activated.has(term), `term ${term} is activated twice`);
    this.#activated.add(term);
    const released = this.#released.get(session) ?? 0;
    this.expect(epoch >= released, `${host.node} takes over at epoch ${epoch}, epoch ${released} has been released`);
    const committed = this.#committed.get(session);
    this.expect(committed?.epoch === epoch, `${host.node} takes over at epoch ${epoch}, which it does not hold`);
    this.expect(
      committed !== undefined && isSame(ram, committed.ram),
      "memory changed since the epoch that is taken over",
    );
    this.expect(
      committed !== undefined && isSame(host.disk.cells, committed.disk),
      "the disk changed since the epoch that is taken over",
    );
  }

  recordSync(ram: SyncBasis["tag"]): void {
    if (ram === "delta") {
      this.counts.deltas += 1;
    } else {
      this.counts.fullCopies += 1;
    }
  }
}
