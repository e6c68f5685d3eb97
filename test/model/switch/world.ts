/**
 * State of the model of live protection's cutover (the switch), shared by explore.ts and test/sim/switch-run.ts: two
 * nodes, each with a QEMU and a migrator, their link, the quorum and the operator. Migrators and quorum run the
 * production rules.
 *
 * A visible guest is assumed to write immediately, and a client to observe that. So the model does not count writes,
 * and only tracks which side has all of them.
 */
import { type MigrationSource, startSource, stepSource } from "../../../src/live-protection/core/switch/source.ts";
import {
  isPastMigration,
  type QuorumEffect,
  type QuorumEvent,
} from "../../../src/live-protection/core/switch/switch.ts";
import {
  type MigrationTarget,
  startTarget,
  stepTarget,
  type TargetStage,
} from "../../../src/live-protection/core/switch/target.ts";
import {
  decideQuorumRequest,
  type QuorumRecord,
  type QuorumRequest,
} from "../../../src/replication/core/quorum-record.ts";

export const productionSwitchRules = { startSource, stepSource, startTarget, stepTarget, decide: decideQuorumRequest };
export type SwitchRules = typeof productionSwitchRules;

/** The nodes are named after their roles. */
export type Role = "source" | "target";

/** An atomic action of a migrator, which can crash between any two. */
export type Action =
  | QuorumEffect
  | "hangUp"
  | `mark ${"begun" | "frozen" | "loaded" | "arrived"}`
  | `send ${"loaded" | "granted" | "runs"}`
  | `report ${"Moved" | "Stayed"}`
  | "dial"
  | "listen"
  | "SIGSTOP"
  | "SIGCONT"
  | "SIGKILL"
  | "cancel"
  | "run ahead"
  | "cont"
  | "open output";

export type SourceEventTag = "loaded" | "frozen" | "failed" | "qemuDied" | "targetRuns" | "restored";
export type TargetEventTag = "loaded" | "granted" | "linkLost" | "qemuDied" | "calledOff" | "started";

export type Request = QuorumRequest & {
  /** True if the sender believed its own QEMU to be alive. */
  readonly trustsQemu: boolean;
};

export type PendingCall =
  | { readonly tag: "ask"; readonly request: Request }
  /** The quorum has decided, and the response is in flight. */
  | { readonly tag: "answer"; readonly event: QuorumEvent };

type Side<Machine, Event> = {
  /** The component that has failed and not yet returned. */
  down: "agent" | "node" | undefined;
  attempt: number;
  /** Undefined while no migrator runs. */
  machine: Machine | undefined;
  migratorsCount: number;
  /** Run in order, before the state machine gets its next event. */
  actions: readonly Action[];
  /** Events that have not reached the state machine yet. They arrive in any order. */
  inbox: readonly Event[];
  call: PendingCall | undefined;
  /** This side's end. `broken`: nothing gets through any more, and the migrator has not noticed. */
  link: "closed" | "waiting" | "open" | "broken";
  /** Stored like a marker, so no other migrator runs in this attempt unless the node reboots. */
  outcome: "Moved" | "Stayed" | undefined;
};

export type Source = Side<MigrationSource, SourceEventTag> & {
  /** `waits`: it has stopped the guest to send the rest of its state. */
  qemu: "none" | "runs" | "waits";
  isFrozen: boolean;
  mark: "none" | "begun" | "frozen";
};

export type Target = Side<MigrationTarget, TargetEventTag> & {
  /**
   * `filling`: the last of the state is in transit. `ahead`: the guest runs with its output buffered. `held`: the same,
   * and QEMU has acknowledged the migrator's `cont`.
   */
  qemu: "none" | "empty" | "filling" | "loaded" | "ahead" | "held" | "seen";
  mark: TargetStage;
  /** True if a disk copy has finished and no other has started. */
  hasDisks: boolean;
  /** True if the engine that follows the migrator has been granted `runAlone`. */
  isAlone: boolean;
};

export type SwitchWorld = {
  readonly source: Source;
  readonly target: Target;
  record: QuorumRecord | undefined;
  /** Abandoned requests. They may be applied at any time, or never. */
  strays: readonly Request[];
  isQuorumDown: boolean;
  attempt: number;
  /** The migration spec. `targetCalledOff` breaks the operator's rule by cancelling before the source has an outcome. */
  order: "stands" | "sourceCalledOff" | "targetCalledOff" | "removed";
  /** The source's outcome of this attempt, as the operator has it. */
  outcome: "Moved" | "Stayed" | undefined;
  faultsLeft: number;

  // Only the checks read the rest.
  /** The side with every write that a client has seen. */
  latest: Role | "both";
  /** True if the target has ever decided to keep the guest. */
  hasArrived: boolean;
  /** True if a fault has destroyed the only copy of the memory that was allowed to run. */
  mayBoot: boolean;
  hasBooted: boolean;
};

export function createSwitchWorld(faultsLeft: number): SwitchWorld {
  const side = {
    down: undefined,
    attempt: 1,
    machine: undefined,
    migratorsCount: 0,
    actions: [],
    inbox: [],
    call: undefined,
    link: "closed",
    outcome: undefined,
  } as const;
  return {
    source: { ...side, qemu: "runs", isFrozen: false, mark: "none" },
    target: { ...side, qemu: "none", mark: "none", hasDisks: false, isAlone: false },
    record: undefined,
    strays: [],
    isQuorumDown: false,
    attempt: 1,
    order: "stands",
    outcome: undefined,
    faultsLeft,
    latest: "source",
    hasArrived: false,
    mayBoot: false,
    hasBooted: false,
  };
}

export const copyWorld = (world: SwitchWorld): SwitchWorld => ({
  ...world,
  source: { ...world.source },
  target: { ...world.target },
});

export const isSeenAtSource = ({ source }: SwitchWorld): boolean => source.qemu === "runs" && !source.isFrozen;

export const awaitsStart = ({ qemu }: Target): boolean => qemu === "loaded" || qemu === "ahead";

export const hasMemory = (target: Target): boolean =>
  awaitsStart(target) || target.qemu === "held" || target.qemu === "seen";

export type GuestOutcome = `${"resumes" | "boots"} at the ${Role}` | "is paused" | "is down";

/** Returns the guest's state as its clients see it. */
export function guestOutcomeOf(world: SwitchWorld): GuestOutcome {
  if (isSeenAtSource(world)) {
    return world.hasBooted ? "boots at the source" : "resumes at the source";
  }
  if (world.target.qemu === "seen") {
    return world.hasBooted ? "boots at the target" : "resumes at the target";
  }
  return world.source.qemu === "none" ? "is down" : "is paused";
}

/** The guest runs on the side that the source has reported, both migrators have ended, and no other QEMU is left. */
export function isSettled(world: SwitchWorld): boolean {
  const { source, target, order, outcome } = world;
  const haveEnded = order === "removed" && source.machine === undefined && target.outcome === outcome;
  return (
    haveEnded &&
    (outcome === "Moved"
      ? target.qemu === "seen" && target.isAlone && source.qemu === "none"
      : isSeenAtSource(world) && target.qemu === "none")
  );
}

/** A target that is cancelled too early may leave the source frozen, so termination is not guaranteed. */
export const isTerminationWaived = ({ order, outcome }: SwitchWorld): boolean =>
  order === "targetCalledOff" && outcome === undefined;

/** Formats a world as one line. */
export function formatSwitch({ record, source, target }: SwitchWorld): string {
  const quorum = record === undefined ? "no record" : `v${record.version} ${record.owner} ${record.peerState}`;
  const formatSide = ({ machine, outcome, down, qemu }: Source | Target): string =>
    `${machine?.phase ?? outcome ?? (down === undefined ? "new" : `${down} away`)}, QEMU ${qemu}`;
  return `${quorum}; source ${formatSide(source)}${source.isFrozen ? " frozen" : ""}; target ${formatSide(target)}`;
}

/**
 * Encodes a world canonically. The rules compare versions and nonces only for equality, so a version is encoded as
 * current, previous or older, and a nonce as live or not. That keeps the state space finite for any number of faults.
 */
export function encodeSwitch(world: SwitchWorld): string {
  const { source, target, record, strays } = world;
  const last = record === undefined ? "" : encodeRequestId(world, record.lastRequestId);
  // Of equal requests of dead migrators only one can be applied.
  const late = [...new Set(strays.map((request) => encodeRequest(world, request)))].sort();
  const flags = [source.isFrozen, target.hasDisks, target.isAlone, world.isQuorumDown];
  const known = [world.hasArrived, world.mayBoot, world.hasBooted];
  const operator = `${world.attempt}${world.order}${world.outcome ?? ""}${world.faultsLeft}`;
  const quorum = `${encodeRecord(world, record)}${last}${late.join()}`;
  return `${encodeSide(world, source)}#${encodeSide(world, target)}#${quorum}#${operator}${world.latest}${encodeFlags(flags)}${encodeFlags(known)}`;
}

const encodeFlags = (flags: readonly boolean[]): number => flags.reduce((bits, flag) => bits * 2 + Number(flag), 1);

const encodeAge = ({ record }: SwitchWorld, version: number): number => Math.min((record?.version ?? 0) - version, 2);

const encodeRecord = (world: SwitchWorld, record: QuorumRecord | undefined): string =>
  record === undefined
    ? "-"
    : `${encodeAge(world, record.version)}${record.owner[0] ?? ""}${record.peerState[0] ?? ""}${isPastMigration(record) ? "e" : ""}`;

function encodeRequestId({ source, target }: SwitchWorld, requestId: string): string {
  const isOf = ({ machine }: Source | Target): boolean =>
    machine !== undefined && requestId.includes(machine.identity.nonce);
  return isOf(source) || isOf(target) ? requestId.slice(requestId.lastIndexOf("-")) : "";
}

const encodeRequest = (world: SwitchWorld, { by, change, expectedVersion, requestId, trustsQemu }: Request): string =>
  `${by}${change.tag}${encodeAge(world, expectedVersion)}${encodeRequestId(world, requestId)}${trustsQemu ? "q" : ""}`;

function encodeCall(world: SwitchWorld, call: PendingCall | undefined): string {
  if (call?.tag !== "answer") {
    return call === undefined ? "" : encodeRequest(world, call.request);
  }
  const response = call.event.tag === "answered" ? call.event.response : call.event;
  return `${response.tag}${"record" in response ? encodeRecord(world, response.record) : ""}`;
}

/** Iterates over all fields, so that new ones are not missed. The abort reason does not affect behaviour. */
function encodeMachine(world: SwitchWorld, machine: MigrationSource | MigrationTarget | undefined): string {
  let text = "";
  for (const name in machine) {
    const value = (machine as Record<string, string | boolean | object | undefined>)[name];
    if (name === "record") {
      text += encodeRecord(world, value as QuorumRecord | undefined);
    } else {
      text += typeof value === "string" ? value : value === undefined || value === false ? "0" : "1";
    }
  }
  return text;
}

function encodeAction(world: SwitchWorld, action: Action): string {
  if (typeof action === "string") {
    return action;
  }
  return action.tag === "ask" ? encodeRequest(world, { ...action.request, trustsQemu: false }) : "read";
}

function encodeSide(world: SwitchWorld, side: Source | Target): string {
  const { down, attempt, machine, actions, inbox, call, link, outcome, qemu, mark } = side;
  const pending = `${actions.map((action) => encodeAction(world, action)).join()}|${inbox.join()}|${encodeCall(world, call)}`;
  return `${down ?? ""}${attempt}${encodeMachine(world, machine)}|${pending}|${link}${outcome ?? ""}${qemu}${mark}`;
}
