/**
 * Model shell: runs the state machine's effects in a {@link World} as the engine would, and checks the invariants at
 * every step. Slow operations (a copy, a start, a response) complete in separate moves (moves.ts).
 */
import { step } from "../../src/replication/core/side.ts";
import type { Message } from "../../src/replication/core/messages.ts";
import { decideQuorumRequest } from "../../src/replication/core/quorum-record.ts";
import {
  type EffectOf,
  runEffect,
  type EffectHandlers,
  type Side,
  type SideEvent,
  type Step,
} from "../../src/replication/core/side-state.ts";
import { Violation } from "./search.ts";
import {
  type Content,
  type Engine,
  type Guest,
  type Host,
  HOSTS,
  type HostIndex,
  type Item,
  NODES,
  other,
  type Replication,
  withElement,
  type World,
} from "./world.ts";

/** The functions under test: the production ones, or mutants. */
export type Rules = {
  readonly step: (side: Side, event: SideEvent) => Step;
  readonly decide: typeof decideQuorumRequest;
  /** The messages that a standby with durable commits sends only once their epoch is synced. */
  readonly afterSync: readonly Message["tag"][];
};

export const productionRules: Rules = { step, decide: decideQuorumRequest, afterSync: ["ack", "resumed"] };

export const hasConflict = ({ recordConflict, state }: Side): boolean =>
  recordConflict !== undefined || state.tag === "diverged";

/** From then on the record cannot prevent a second history. What remains is that neither history is overwritten. */
export const isStoreLost = ({ storeLoss }: World): boolean => storeLoss?.hasHappened === true;

const mayBootWithout = ({ synced, durableSince }: Host, past: string): boolean =>
  durableSince !== undefined && synced?.startsWith(past) !== true;

function newIncarnation(world: World): string {
  world.incarnationsCount += 1;
  return "pqrstuvwxyz".charAt(world.incarnationsCount - 1);
}

export class Shell {
  readonly world: World;
  readonly #rules: Rules;
  /** An exiting engine has saved QEMU's position for the next one. */
  #isPositionSaved = false;

  constructor(world: World, rules: Rules) {
    this.world = world;
    this.#rules = rules;
  }

  /** Delivers one event to the state machine and runs its effects. */
  post(host: HostIndex, event: SideEvent): void {
    const engine = this.#engine(host);
    if (engine.side.state.tag === "ended") {
      return;
    }
    const { side, effects } = this.#rules.step(engine.side, event);
    if (side.epoch < engine.side.epoch) {
      throw new Violation(`epoch of ${NODES[host]} goes back from ${engine.side.epoch} to ${side.epoch}`);
    }
    if (hasConflict(side) && !isStoreLost(this.world)) {
      throw new Violation(`${NODES[host]} finds a conflict of generations, although the quorum has lost nothing`);
    }
    this.#setHost(host, { engine: { ...engine, side }, generation: side.generation });
    const message = this.world.durableCommits === true && event.tag === "received" ? event.message : undefined;
    if (message?.tag === "inSync" && side.state.tag === "holding" && side.state.session === message.session) {
      this.#setHost(host, { durableSince: { term: side.state.term, version: message.version } });
    }
    for (const effect of effects) {
      runEffect(Shell.#handlers, effect, this, host);
    }
  }

  decide(...args: Parameters<Rules["decide"]>): ReturnType<Rules["decide"]> {
    return this.#rules.decide(...args);
  }

  /** Exits the engine after saving QEMU's position for the next one. */
  exitWithPosition(host: HostIndex): void {
    this.#isPositionSaved = true;
    this.post(host, { tag: "holdingKept" });
  }

  #setHost(host: HostIndex, change: Partial<Host>): void {
    const { hosts } = this.world;
    this.world.hosts = withElement(hosts, host, { ...hosts[host], ...change, text: "" });
  }

  /** A boot changes the disks. Those of the clean stop are outdated once the VM has booted elsewhere. */
  #bootFromDisks(host: HostIndex): void {
    if (this.world.hosts[host].isCleanStop === true && this.world.released.startsWith("!")) {
      throw new Violation(`${NODES[host]} boots from the clean stop, although the VM has run since`);
    }
    const { world } = this;
    const { synced } = world.hosts[host];
    if (synced !== undefined && synced?.startsWith(world.released) !== true) {
      throw new Violation(`${NODES[host]} boots from disks that may lack the commits "${world.released}"`);
    }
    this.#setHost(host, { isCleanStop: false, synced: undefined, durableSince: undefined });
    const isFirst = world.incarnationsCount === 0;
    const life = newIncarnation(world);
    const past = isFirst ? "" : `!${life}`;
    if (!isFirst) {
      world.coldBoots += 1;
      world.released = past;
    }
    this.changeGuest(host, { mode: "running", life, past, consumed: past.length });
  }

  /** Installs a new engine process. */
  putEngine(host: HostIndex, engine: Engine): void {
    this.#setHost(host, { engine });
  }

  setEngine(host: HostIndex, change: Partial<Engine>): void {
    this.#setHost(host, { engine: { ...this.#engine(host), ...change } });
  }

  setContent(host: HostIndex, content: Host["content"]): void {
    if (this.world.tracksContent === true) {
      this.#setHost(host, { content });
    }
  }

  setGuest(host: HostIndex, guest: Guest | null): void {
    this.#setHost(host, { guest });
  }

  changeGuest(host: HostIndex, change: Partial<Guest>): void {
    const { guest } = this.world.hosts[host];
    if (guest !== null) {
      this.setGuest(host, { ...guest, ...change });
    }
  }

  /** Starts a new incarnation of the guest from what a standby's QEMU holds. */
  runHeldState(host: HostIndex): void {
    const past = this.#content(host)?.past ?? "";
    if (!past.startsWith(this.world.released) && !isStoreLost(this.world)) {
      throw new Violation(`${NODES[host]} resumes at "${past}" after "${this.world.released}" was seen`);
    }
    const life = newIncarnation(this.world);
    this.#setHost(host, { synced: undefined, durableSince: undefined });
    this.setGuest(host, { mode: "running", life, past, gate: "held", consumed: past.length, holds: null });
  }

  setReplication(host: HostIndex, change: Partial<Replication>): void {
    const { replication } = this.#engine(host);
    if (replication !== null) {
      this.setEngine(host, { replication: { ...replication, ...change } });
    }
  }

  #engine(host: HostIndex): Engine {
    const { engine } = this.world.hosts[host];
    if (engine === null) {
      throw new Error("the model gave an event to a dead engine");
    }
    return engine;
  }

  /** Makes what the standby has committed durable, and sends the acknowledgements that have waited for that. */
  sync(host: HostIndex): void {
    const { delayed = [] } = this.#engine(host);
    const holds = this.#content(host);
    if (this.world.durableCommits !== undefined && holds !== null) {
      this.#setHost(host, { synced: holds.past });
      this.setEngine(host, { delayed: undefined });
      delayed.forEach(({ link, message }) => this.push(host, link, message));
    }
  }

  // Links.

  /** An epoch is acknowledged before the effect that commits it. */
  #send(host: HostIndex, { link, message }: EffectOf<"send">): void {
    const { reception, delayed = [] } = this.#engine(host);
    const { past } = reception?.staged ?? this.#content(host) ?? {};
    const isUnsynced = this.world.durableCommits === true && past !== this.world.hosts[host].synced;
    if (isUnsynced && this.#rules.afterSync.includes(message.tag)) {
      this.setEngine(host, { delayed: [...delayed, { link, message }] });
    } else {
      this.push(host, link, message);
    }
  }

  setLink(name: string, change: Partial<World["links"][number]>): void {
    this.world.links = this.world.links.map((link) => (link.name === name ? { ...link, ...change, text: "" } : link));
  }

  push(from: HostIndex, name: string, item: Item): void {
    const link = this.world.links.find((candidate) => candidate.name === name);
    const to = other(from);
    if (link?.up[from] !== true || link.closing[from] || !link.up[to]) {
      return;
    }
    const queue = link.queues[to];
    const next = item.tag === "guestDied" ? [item, ...queue] : [...queue, item];
    this.setLink(name, { queues: withElement(link.queues, to, next) });
  }

  /** Drops one end without notifying its engine, which has exited or is notified by the caller. */
  dropEnd(name: string, host: HostIndex): void {
    const link = this.world.links.find((candidate) => candidate.name === name);
    if (link?.up[host] !== true) {
      return;
    }
    const up = withElement(link.up, host, false);
    const closing = withElement(link.closing, host, false);
    const queues = withElement(link.queues, host, [] as readonly Item[]);
    this.setLink(name, { up, closing, queues });
  }

  /** Removes the engine process with its connections and state. Its undecided requests become strays. */
  dropEngine(host: HostIndex): void {
    for (const { name } of this.world.links) {
      this.dropEnd(name, host);
    }
    this.#setHost(host, { engine: null });
    if (!this.#isPositionSaved && this.world.hosts[host].guest?.mode !== "loaded") {
      this.changeGuest(host, { holds: null });
    }
    this.world.calls = this.world.calls.flatMap((call) => {
      if (call.tag === "stray" || call.host !== host) {
        return [call];
      }
      return call.tag === "ask" && call.decision === null ? [{ tag: "stray", request: call.request } as const] : [];
    });
  }

  // Output.

  /** Releases the guest's output history up to `length`. */
  release(host: HostIndex, length: number, by: "gate" | "acknowledged"): void {
    const { guest } = this.world.hosts[host];
    if (guest === null || length <= guest.consumed) {
      return;
    }
    this.changeGuest(host, { consumed: length });
    const { record, released } = this.world;
    const past = guest.past.slice(0, length);
    if (by === "gate" && this.world.storeLoss !== undefined) {
      this.#setHost(host, { unshared: past });
    }
    if (isStoreLost(this.world)) {
      return;
    }
    const isOwner = record?.owner === NODES[host];
    const isAlone = isOwner && record.peerState === "Stale";
    if (by === "gate" && !isAlone) {
      throw new Violation(`${NODES[host]} lets output ${past} pass while the record does not say that it is alone`);
    }
    if (by === "acknowledged" && !isAlone) {
      const held = this.#engine(host).replication?.heldPast;
      if (held === undefined || held === null || !held.startsWith(past)) {
        throw new Violation(`${NODES[host]} releases ${past}, which the standby never held`);
      }
      if (!isOwner && released.startsWith("!")) {
        return; // A late packet from a previous incarnation.
      }
    }
    if (isOwner && !isAlone && mayBootWithout(this.world.hosts[other(host)], past)) {
      throw new Violation(`${NODES[host]} releases ${past}, which the standby has not synced`);
    }
    if (!past.startsWith(released) && !released.startsWith(past)) {
      throw new Violation(`${NODES[host]} shows ${past} after ${released} was seen: two guests`);
    }
    if (past.length > released.length) {
      this.world.released = past;
    }
  }

  // Effects.

  /** Static, because a new shell is created for every transition. */
  static readonly #handlers: EffectHandlers<[shell: Shell, host: HostIndex]> = {
    readRecord: (_, shell, host) => {
      shell.#readRecord(host);
    },
    askQuorum: (effect, shell, host) => {
      shell.#request(host, effect);
    },
    // Any timer that is armed may fire at any time.
    startTimer: () => undefined,
    stopTimer: () => undefined,
    openLinks: ({ as }, shell, host) => {
      shell.#openLinks(host, as);
    },
    closeLink: ({ link }, shell, host) => {
      shell.#closeLink(host, link);
    },
    send: (effect, shell, host) => {
      shell.#send(host, effect);
    },
    reportRefusal: () => undefined,
    exit: (effect, shell, host) => {
      shell.#exit(host, effect);
    },
    startGuest: ({ as }, shell, host) => {
      if (as === "primary" || shell.world.hosts[host].guest?.mode !== "incoming") {
        shell.setGuest(host, null);
      }
      shell.setEngine(host, { starting: as, replication: null, reception: null, isDeathUndetected: false });
    },
    killGuest: (_, shell, host) => {
      shell.setGuest(host, null);
    },
    pauseGuest: (_, shell, host) => {
      if (shell.world.hosts[host].guest?.mode === "running") {
        shell.changeGuest(host, { mode: "paused" });
      }
    },
    resumeGuest: (_, shell, host) => {
      const { guest } = shell.world.hosts[host];
      if (guest?.mode === "loaded") {
        shell.runHeldState(host);
      } else if (guest?.mode === "prelaunch") {
        shell.#bootFromDisks(host);
      } else if (guest?.mode !== "incoming") {
        shell.changeGuest(host, { mode: "running" });
      }
    },
    // Switch forwarding is not modelled.
    announceGuest: () => undefined,
    openOutput: (_, shell, host) => {
      shell.changeGuest(host, { gate: "open", acknowledged: undefined });
      shell.release(host, shell.world.hosts[host].guest?.past.length ?? 0, "gate");
    },
    holdOutput: (_, shell, host) => {
      if (shell.world.hosts[host].guest?.gate !== "closed") {
        shell.changeGuest(host, { gate: "held" });
      }
    },
    // The lease starts from the last echoed heartbeat.
    leaseOutput: (_, shell, host) => {
      shell.changeGuest(host, { gate: "lapsed" });
    },
    releaseOutput: (effect, shell, host) => {
      shell.#releaseOutput(host, effect);
    },
    discardOutput: (_, shell, host) => {
      shell.changeGuest(host, { gate: "closed", consumed: shell.world.hosts[host].guest?.past.length ?? 0 });
    },
    beginSync: (effect, shell, host) => {
      shell.#beginSync(host, effect);
    },
    copyMemory: (_, shell, host) => {
      shell.setReplication(host, { copiesMemory: true });
    },
    startEpochs: (effect, shell, host) => {
      shell.#startEpochs(host, effect);
    },
    captureFinal: (_, shell, host) => {
      shell.setReplication(host, { isFinalRequested: true });
    },
    resumeStream: (effect, shell, host) => {
      shell.#resumeStream(host, effect);
    },
    endSession: (effect, shell, host) => {
      shell.#endSession(host, effect);
    },
    beginReceiving: (effect, shell, host) => {
      shell.#beginReceiving(host, effect);
    },
    commitEpoch: ({ epoch }, shell, host) => {
      shell.#commit(host, epoch);
    },
    discardStaged: (_, shell, host) => {
      const { reception } = shell.#engine(host);
      if (reception !== null) {
        shell.setEngine(host, { reception: { ...reception, staged: null } });
      }
    },
    keepHolding: (holding, shell, host) => {
      const holds = shell.#content(host);
      if (holds?.session !== holding.session || holds.epoch !== holding.epoch) {
        throw new Violation(
          `${NODES[host]} leaves epoch ${holding.epoch} of ${holding.session}, which it does not hold`,
        );
      }
      shell.setEngine(host, { reception: null });
    },
    checkLoad: ({ session }, shell, host) => {
      shell.setEngine(host, { loading: { kind: "check", session } });
    },
    loadState: ({ session }, shell, host) => {
      shell.sync(host);
      shell.setEngine(host, { loading: { kind: "load", session } });
    },
    activate: (effect, shell, host) => {
      shell.#activate(host, effect);
    },
  };

  /** The standby's state is unknown if it never acknowledged the copy. */
  #endSession(host: HostIndex, { session, acked }: EffectOf<"endSession">): void {
    const { replication } = this.#engine(host);
    if (replication?.session === session) {
      const isKnown = replication.phase === "epochs" && acked >= replication.first && acked > 0;
      const base = isKnown ? { session, epoch: acked, mode: replication.mode } : null;
      this.setEngine(host, { replication: null, base });
    }
  }

  #resumeStream(host: HostIndex, { session, link, from }: EffectOf<"resumeStream">): void {
    const { replication } = this.#engine(host);
    const past = this.world.hosts[host].guest?.past ?? "";
    if (replication?.session !== session) {
      return;
    }
    this.setReplication(host, { link });
    for (const { epoch, length } of replication.marks.filter((mark) => mark.epoch >= from)) {
      this.push(host, link, { tag: "epochFrames", session, epoch, past: past.slice(0, length) });
    }
  }

  #readRecord(host: HostIndex): void {
    const { calls, record } = this.world;
    const isReading = calls.some((call) => call.tag === "read" && call.host === host);
    this.world.calls = isReading
      ? calls.map((call) => (call.tag === "read" && call.host === host ? { ...call, twice: true } : call))
      : [...calls, { tag: "read", host, records: [record], twice: false }];
  }

  #request(host: HostIndex, { request }: EffectOf<"askQuorum">): void {
    const { guest, isCleanStop } = this.world.hosts[host];
    if (request.change.tag === "takeOver") {
      // Where syncs are tracked, the boot shows whether the disks are enough.
      if (guest?.holds === null && isCleanStop !== true && this.world.durableCommits === undefined) {
        throw new Violation(`${NODES[host]} asks for the guest without a complete state`);
      }
      this.sync(host);
    }
    const standby = this.world.hosts[other(host)].guest;
    const isUnloadable = standby?.unloadable === "detected" && this.#engine(host).replication?.mode === "FaultTolerant";
    if (request.change.tag === "declareInSync" && isUnloadable) {
      throw new Violation(`${NODES[host]} declares a standby in sync that cannot load its state`);
    }
    this.world.calls = [...this.world.calls, { tag: "ask", host, request, decision: null }];
  }

  #openLinks(host: HostIndex, as: "dial" | "listen"): void {
    if (this.#engine(host).opens === as) {
      return;
    }
    this.setEngine(host, { opens: as });
    for (const { name } of this.world.links) {
      this.#closeLink(host, name);
    }
  }

  #closeLink(host: HostIndex, name: string): void {
    const link = this.world.links.find((candidate) => candidate.name === name);
    if (link?.up[host] === true) {
      this.setLink(name, { closing: withElement(link.closing, host, true) });
    }
  }

  #exit(host: HostIndex, { reason }: EffectOf<"exit">): void {
    this.dropEngine(host);
    if (reason === "fenced" || reason === "ended") {
      this.setGuest(host, null); // By its agent.
    }
    if (reason === "ended" || reason === "released") {
      this.#setHost(host, { isShutDown: true });
    }
  }

  #releaseOutput(host: HostIndex, { throughEpoch }: EffectOf<"releaseOutput">): void {
    const { replication } = this.#engine(host);
    const covered = replication?.marks.filter(({ epoch }) => epoch <= throughEpoch).at(-1);
    if (replication === null || covered === undefined) {
      return;
    }
    if (this.world.durableCommits === true && this.world.hosts[host].guest?.gate === "lapsed") {
      this.changeGuest(host, { acknowledged: covered.length });
    } else {
      this.release(host, covered.length, "acknowledged");
    }
    this.setReplication(host, { marks: replication.marks.filter(({ epoch }) => epoch > throughEpoch) });
  }

  /** After a memory copy, output is buffered and writes complete immediately; the guest has no pending output. */
  #startEpochs(host: HostIndex, { first }: EffectOf<"startEpochs">): void {
    const { replication } = this.#engine(host);
    if (replication?.phase === "epochs") {
      this.changeGuest(host, { gate: "held" });
      return this.setReplication(host, { mode: "FaultTolerant", copiesMemory: false, next: first, first });
    }
    this.setReplication(host, { phase: "epochs", next: first, first });
  }

  #beginSync(host: HostIndex, { session, link, ram, disks }: EffectOf<"beginSync">): void {
    const { base } = this.#engine(host);
    for (const basis of [ram, disks]) {
      const isKnown = basis.tag === "delta" && base?.session === basis.session && base.epoch <= basis.epoch;
      if (basis.tag === "delta" && (!isKnown || (basis === ram && base.mode === "HighAvailability"))) {
        throw new Violation(`${NODES[host]} sends the difference to an epoch it does not know the difference to`);
      }
    }
    const replication: Replication = {
      session,
      link,
      phase: "copying",
      next: 0,
      first: 0,
      marks: [],
      copiesMemory: false,
      capturedLength: 0,
      mode: ram.tag === "firmware" ? "HighAvailability" : "FaultTolerant",
      isFinalRequested: false,
      stopped: false,
      heldPast: null,
    };
    this.setEngine(host, { replication, base: null });
  }

  #beginReceiving(host: HostIndex, { session, ram }: EffectOf<"beginReceiving">): void {
    const { unshared, guest } = this.world.hosts[host];
    if (guest?.mode === "loaded") {
      throw new Violation(`${NODES[host]} receives a session into a QEMU that has loaded a state`);
    }
    if (unshared !== undefined) {
      throw new Violation(`${NODES[host]} is overwritten, although only its disks have "${unshared}"`);
    }
    const holds = this.#content(host);
    if (ram.tag === "delta" && (holds?.session !== ram.session || holds.epoch !== ram.epoch)) {
      throw new Violation(`${NODES[host]} is sent the difference to an epoch that it does not hold`);
    }
    this.changeGuest(host, { holds: null });
    const synced = this.world.durableCommits === undefined ? undefined : null;
    this.#setHost(host, { isCleanStop: false, synced, durableSince: undefined });
    this.setEngine(host, { reception: { session, staged: null }, delayed: undefined });
    this.setContent(host, "Inconsistent");
  }

  #content(host: HostIndex): Content {
    return this.world.hosts[host].guest?.holds ?? null;
  }

  #commit(host: HostIndex, epoch: number): void {
    const { reception } = this.#engine(host);
    const staged = reception?.staged ?? null;
    const { guest } = this.world.hosts[host];
    if (reception === null || staged?.epoch !== epoch || guest === null) {
      return;
    }
    this.changeGuest(host, { holds: staged });
    this.setContent(host, undefined);
    this.setEngine(host, { reception: { ...reception, staged: null } });
    const { engine, unshared } = this.world.hosts[other(host)];
    // Unless the epoch is older, it continues that past, or a boot from the same disks.
    if (unshared !== undefined && (unshared === staged.past || !unshared.startsWith(staged.past))) {
      this.#setHost(other(host), { unshared: undefined });
    }
    if (engine?.replication?.session === staged.session) {
      this.setReplication(other(host), { heldPast: staged.past });
    }
  }

  #activate(host: HostIndex, { epoch, term }: EffectOf<"activate">): void {
    const { record, released } = this.world;
    const { guest } = this.world.hosts[host];
    if (guest === null) {
      return; // QEMU died, which the engine is about to detect.
    }
    const holds = this.#content(host);
    if (holds?.epoch !== epoch) {
      throw new Violation(`${NODES[host]} activates epoch ${epoch} and holds ${holds?.epoch ?? "nothing complete"}`);
    }
    this.setEngine(host, { activating: true });
    if (isStoreLost(this.world)) {
      return;
    }
    if (record?.owner !== NODES[host] || record.term !== term) {
      throw new Violation(
        `${NODES[host]} activates for term ${term}; the record is ${record?.owner}'s at ${record?.term}`,
      );
    }
    if (!holds.past.startsWith(released)) {
      throw new Violation(
        `${NODES[host]} takes over at "${holds.past}" after "${released}" was seen: output is taken back`,
      );
    }
  }
}

/** Checks the invariants that hold between steps. */
export function checkWorld(world: World): void {
  for (const host of HOSTS) {
    checkClaim(world, host);
    const { guest, content } = world.hosts[host];
    if (content !== undefined && guest?.mode === "running") {
      throw new Violation(`${NODES[host]} runs the guest on volumes that are ${content}`);
    }
  }
  if (isStoreLost(world)) {
    return;
  }
  for (const host of HOSTS) {
    checkGate(world, host);
  }
  if (HOSTS.every((host) => isOutputVisible(world, host))) {
    throw new Violation("two guests are seen");
  }
}

/** Returns true if the guest's output currently reaches clients. */
export function isOutputVisible({ hosts }: World, host: HostIndex): boolean {
  const { guest } = hosts[host];
  return guest?.mode === "running" && (guest.gate === "open" || guest.gate === "leased");
}

function checkGate({ hosts, record }: World, host: HostIndex): void {
  const { guest } = hosts[host];
  const isVisible = guest?.gate === "open" && (guest.mode === "running" || guest.mode === "paused");
  if (isVisible && (record?.owner !== NODES[host] || record.peerState !== "Stale")) {
    const message = `the record: ${record?.owner ?? "nobody"} owns, ${record?.peerState ?? ""}`;
    throw new Violation(`the output of ${NODES[host]} passes freely although the record does not say so (${message})`);
  }
}

/** Checks that a side that may take over has all of the epoch that it claims. */
function checkClaim({ hosts }: World, host: HostIndex): void {
  const { engine, guest } = hosts[host];
  const state = engine?.side.state;
  if (state === undefined || !("role" in state) || state.role !== "standby" || guest === null) {
    return;
  }
  const claims = state.tag === "holding" || state.tag === "asking" || state.tag === "activating";
  if (!claims || (guest.mode !== "incoming" && guest.mode !== "loaded")) {
    return;
  }
  if (guest.holds?.session !== state.session || guest.holds.epoch !== state.epoch) {
    throw new Violation(`${NODES[host]} claims epoch ${state.epoch} of ${state.session} and does not have it`);
  }
}
