/**
 * The world in which the switch of live protection is explored (explore.ts) and simulated (test/sim/switch-life.ts): two nodes,
 * each with a QEMU and a migrator, their link, the quorum and the operator. The product's code decides what migrators and quorum do.
 *
 * A guest that can be seen is taken to write at once, and a client to see that. So the world counts no writes, and only knows which
 * side has all of them.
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

/** What a migrator does in one go. It can die between any two of these. */
export type Act =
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

export type SourceNews = "loaded" | "frozen" | "failed" | "qemuDied" | "targetRuns" | "restored";
export type TargetNews = "loaded" | "granted" | "linkLost" | "qemuDied" | "calledOff" | "started";

export type Request = QuorumRequest & {
  /** Whether its sender took its own QEMU to be alive. */
  readonly trustsQemu: boolean;
};

export type Question =
  | { readonly tag: "ask"; readonly request: Request }
  /** The quorum has done its part, and the answer is on its way. */
  | { readonly tag: "answer"; readonly event: QuorumEvent };

type Side<Machine, News> = {
  /** What has died and not yet returned. */
  away: "agent" | "node" | undefined;
  attempt: number;
  /** Undefined while no migrator runs. */
  machine: Machine | undefined;
  migratorsCount: number;
  /** Carried out in their order, and before the machine gets its next event. */
  acts: readonly Act[];
  /** What has happened or was sent, and has not reached the machine yet. It arrives in any order. */
  news: readonly News[];
  question: Question | undefined;
  /** This side's end. `broken`: nothing gets through any more, and the migrator has not noticed. */
  link: "closed" | "waiting" | "open" | "broken";
  /** Kept like a mark, so no other migrator runs in this attempt unless the node is booted. */
  outcome: "Moved" | "Stayed" | undefined;
};

export type Source = Side<MigrationSource, SourceNews> & {
  /** `waits`: it has stopped the guest to send the rest of its state. */
  qemu: "none" | "runs" | "waits";
  isFrozen: boolean;
  mark: "none" | "begun" | "frozen";
};

export type Target = Side<MigrationTarget, TargetNews> & {
  /**
   * `filling`: the last of the state is on its way. `ahead`: the guest runs, and nobody sees it. `held`: the same, and QEMU has
   * answered the migrator's `cont`.
   */
  qemu: "none" | "empty" | "filling" | "loaded" | "ahead" | "held" | "seen";
  mark: TargetStage;
  /** Whether a copy of the disks was finished, and no other begun. */
  hasDisks: boolean;
  /** Whether the engine that follows the migrator has been granted `runAlone`. */
  isAlone: boolean;
};

export type SwitchWorld = {
  readonly source: Source;
  readonly target: Target;
  record: QuorumRecord | undefined;
  /** Requests for whose answer nobody waits. They may be carried out at any time, or never. */
  strays: readonly Request[];
  isQuorumAway: boolean;
  attempt: number;
  /** `targetCalledOff` is against the operator's rule: the source has no outcome yet. `removed` follows the rule. */
  order: "stands" | "sourceCalledOff" | "targetCalledOff" | "removed";
  /** The source's outcome of this attempt, as the operator has it. */
  outcome: "Moved" | "Stayed" | undefined;
  faultsLeft: number;

  // Only the checks read the rest.
  /** Which side has every write that a client has seen. */
  latest: Role | "both";
  /** Whether the target has ever decided to keep the guest. */
  hasArrived: boolean;
  /** Whether a fault has taken the only copy of the memory that was allowed to run. */
  mayBoot: boolean;
  hasBooted: boolean;
};

export function createSwitchWorld(faultsLeft: number): SwitchWorld {
  const side = {
    away: undefined,
    attempt: 1,
    machine: undefined,
    migratorsCount: 0,
    acts: [],
    news: [],
    question: undefined,
    link: "closed",
    outcome: undefined,
  } as const;
  return {
    source: { ...side, qemu: "runs", isFrozen: false, mark: "none" },
    target: { ...side, qemu: "none", mark: "none", hasDisks: false, isAlone: false },
    record: undefined,
    strays: [],
    isQuorumAway: false,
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

export type Fate = `${"goes on" | "boots"} at the ${Role}` | "stands still" | "is down";

/** What has become of the guest, as its clients see it. */
export function tellFate(world: SwitchWorld): Fate {
  if (isSeenAtSource(world)) {
    return world.hasBooted ? "boots at the source" : "goes on at the source";
  }
  if (world.target.qemu === "seen") {
    return world.hasBooted ? "boots at the target" : "goes on at the target";
  }
  return world.source.qemu === "none" ? "is down" : "stands still";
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

/** A target that is called off too early may leave a frozen source behind, so no end is promised then. */
export const isEndForfeited = ({ order, outcome }: SwitchWorld): boolean =>
  order === "targetCalledOff" && outcome === undefined;

/** A world in a line. */
export function describeSwitch({ record, source, target }: SwitchWorld): string {
  const quorum = record === undefined ? "no record" : `v${record.version} ${record.owner} ${record.peerState}`;
  const tell = ({ machine, outcome, away, qemu }: Source | Target): string =>
    `${machine?.phase ?? outcome ?? (away === undefined ? "new" : `${away} away`)}, QEMU ${qemu}`;
  return `${quorum}; source ${tell(source)}${source.isFrozen ? " frozen" : ""}; target ${tell(target)}`;
}

/**
 * The same text for worlds from which the same can follow. The rules compare versions and nonces only for equality, so a version is
 * written as the present one, the one before or an older one, and a nonce as that of a living migrator or not. That leaves a finite
 * number of worlds, however many faults there are.
 */
export function encodeSwitch(world: SwitchWorld): string {
  const { source, target, record, strays } = world;
  const last = record === undefined ? "" : writeRequestId(world, record.lastRequestId);
  // Of equal requests of dead migrators only one can be carried out.
  const late = [...new Set(strays.map((request) => writeRequest(world, request)))].sort();
  const flags = [source.isFrozen, target.hasDisks, target.isAlone, world.isQuorumAway];
  const known = [world.hasArrived, world.mayBoot, world.hasBooted];
  const operator = `${world.attempt}${world.order}${world.outcome ?? ""}${world.faultsLeft}`;
  const quorum = `${writeRecord(world, record)}${last}${late.join()}`;
  return `${writeSide(world, source)}#${writeSide(world, target)}#${quorum}#${operator}${world.latest}${writeFlags(flags)}${writeFlags(known)}`;
}

const writeFlags = (flags: readonly boolean[]): number => flags.reduce((bits, flag) => bits * 2 + Number(flag), 1);

const writeAge = ({ record }: SwitchWorld, version: number): number => Math.min((record?.version ?? 0) - version, 2);

const writeRecord = (world: SwitchWorld, record: QuorumRecord | undefined): string =>
  record === undefined
    ? "-"
    : `${writeAge(world, record.version)}${record.owner[0] ?? ""}${record.peerState[0] ?? ""}${isPastMigration(record) ? "e" : ""}`;

function writeRequestId({ source, target }: SwitchWorld, requestId: string): string {
  const isOf = ({ machine }: Source | Target): boolean =>
    machine !== undefined && requestId.includes(machine.identity.nonce);
  return isOf(source) || isOf(target) ? requestId.slice(requestId.lastIndexOf("-")) : "";
}

const writeRequest = (world: SwitchWorld, { by, change, expectedVersion, requestId, trustsQemu }: Request): string =>
  `${by}${change.tag}${writeAge(world, expectedVersion)}${writeRequestId(world, requestId)}${trustsQemu ? "q" : ""}`;

function writeQuestion(world: SwitchWorld, question: Question | undefined): string {
  if (question?.tag !== "answer") {
    return question === undefined ? "" : writeRequest(world, question.request);
  }
  const told = question.event.tag === "answered" ? question.event.answer : question.event;
  return `${told.tag}${"record" in told ? writeRecord(world, told.record) : ""}`;
}

/** Goes through all fields, so that one which a machine gains is not missed. Why a guest stays decides nothing. */
function writeMachine(world: SwitchWorld, machine: MigrationSource | MigrationTarget | undefined): string {
  let text = "";
  for (const name in machine) {
    const value = (machine as Record<string, string | boolean | object | undefined>)[name];
    if (name === "record") {
      text += writeRecord(world, value as QuorumRecord | undefined);
    } else {
      text += typeof value === "string" ? value : value === undefined || value === false ? "0" : "1";
    }
  }
  return text;
}

function writeAct(world: SwitchWorld, act: Act): string {
  if (typeof act === "string") {
    return act;
  }
  return act.tag === "ask" ? writeRequest(world, { ...act.request, trustsQemu: false }) : "read";
}

function writeSide(world: SwitchWorld, side: Source | Target): string {
  const { away, attempt, machine, acts, news, question, link, outcome, qemu, mark } = side;
  const doing = `${acts.map((act) => writeAct(world, act)).join()}|${news.join()}|${writeQuestion(world, question)}`;
  return `${away ?? ""}${attempt}${writeMachine(world, machine)}|${doing}|${link}${outcome ?? ""}${qemu}${mark}`;
}
