/** Transitions of the cutover model: the steps of all parties, and the faults. */
import type { QuorumEvent } from "../../../src/live-protection/core/switch/switch.ts";
import type { QuorumChange, QuorumDecision } from "../../../src/replication/core/quorum-record.ts";
import { checkBoot, checkGuests, recordDeath } from "./checks.ts";
import {
  abandonCall,
  runNextAction,
  deliver,
  endMigrator,
  hangUp,
  readRecord,
  startMigrator,
  notify,
} from "./shell.ts";
import type { Request, Role, SwitchRules, SwitchWorld } from "./world.ts";

export type SwitchMove = {
  readonly description: string;
  /** True if it eventually happens once it is enabled. */
  readonly isFair: boolean;
  readonly isFault: boolean;
  readonly change: (world: SwitchWorld, rules: SwitchRules) => void;
};

export type ScenarioOptions = {
  readonly faults: readonly SwitchFault[];
  readonly attemptsMax: number;
  /** Restricts faults to worlds that satisfy this predicate. */
  readonly when?: (world: SwitchWorld) => boolean;
  /** A failed agent, node or quorum never returns. */
  readonly isPermanent?: boolean;
  /** An administrator may force the guest back to the source while the target's node is down, if it never ran there. */
  readonly hasOverride?: boolean;
};

type Change = SwitchMove["change"];
type GuardedMove = SwitchMove & { readonly isPossible: (world: SwitchWorld, options: ScenarioOptions) => boolean };

const fair = (description: string, isPossible: GuardedMove["isPossible"], change: Change): GuardedMove => ({
  description,
  isFair: true,
  isFault: false,
  isPossible,
  change,
});

/** Need not happen, and does not count as a fault. */
const optional = (...move: Parameters<typeof fair>): GuardedMove => ({ ...fair(...move), isFair: false });

const ROLES = ["source", "target"] as const;

/** Changes `world` by the move, and checks it. Throws a Violation. */
export function applySwitchMove(world: SwitchWorld, move: SwitchMove, rules: SwitchRules): void {
  move.change(world, rules);
  world.faultsLeft -= Number(move.isFault);
  const { record, strays } = world;
  if (strays.length > 0) {
    // A request is dropped once the record has changed and the quorum would not apply it.
    world.strays = strays.filter((request) => {
      const decision = rules.decide(record, request);
      return request.expectedVersion === (record?.version ?? 0) || (decision.tag === "granted" && decision.changed);
    });
  }
  checkGuests(world);
}

export function listSwitchSteps(world: SwitchWorld, options: ScenarioOptions): SwitchMove[] {
  const moves: SwitchMove[] = STEPS.filter(({ isPossible }) => isPossible(world, options));
  for (const role of ROLES) {
    addMigratorSteps(moves, world, role);
  }
  for (const request of world.isQuorumDown ? [] : world.strays) {
    const description = `the quorum gets a late ${request.change.tag} of the ${request.by}`;
    moves.push({
      description,
      isFair: false,
      isFault: false,
      change: (after, rules) => void decide(after, request, rules),
    });
  }
  return moves;
}

export function listSwitchFaults(world: SwitchWorld, options: ScenarioOptions): SwitchMove[] {
  const { faults, when } = options;
  return world.faultsLeft === 0 || when?.(world) === false
    ? []
    : faults.map((name) => FAULTS[name]).filter(({ isPossible }) => isPossible(world, options));
}

function addMigratorSteps(moves: SwitchMove[], world: SwitchWorld, role: Role): void {
  const add = (description: string, change: Change): number =>
    moves.push({ description, isFair: true, isFault: false, change });
  const { actions, inbox, call } = world[role];
  const [action] = actions;
  if (typeof action === "string") {
    add(`${role}: ${action}`, (after) => runNextAction(after, role));
    return;
  }
  for (const event of inbox) {
    add(`the ${role} receives ${event}`, (after, rules) => deliver(after, role, event, rules));
  }
  if (call?.tag === "answer") {
    add(`the ${role} gets the quorum's response`, (after, rules) => {
      after[role].call = undefined;
      deliver(after, role, call.event, rules);
    });
  }
}

// The quorum.

function decide(world: SwitchWorld, request: Request, rules: SwitchRules): QuorumDecision {
  const decision = rules.decide(world.record, request);
  if (decision.tag === "granted" && decision.changed) {
    world.record = decision.record;
    // A source that has not detected its QEMU's death yet legitimately takes the guest back.
    world.mayBoot ||=
      request.change.tag === "runAlone" && request.trustsQemu && world[request.by as Role].qemu === "none";
  }
  return decision;
}

/** Applies a change by an engine or an administrator. Its faults are covered by the pair's model. */
function changeRecord(world: SwitchWorld, by: Role, change: QuorumChange, rules: SwitchRules): void {
  const expectedVersion = world.record?.version ?? 0;
  decide(
    world,
    { guest: "g", by, requestId: `other-${expectedVersion}`, expectedVersion, change, trustsQemu: false },
    rules,
  );
}

function serveRequest(world: SwitchWorld, role: Role, rules: SwitchRules): void {
  const { call } = world[role];
  if (call?.tag === "ask") {
    world[role].call = {
      tag: "answer",
      event: { tag: "answered", response: decide(world, call.request, rules) },
    };
  }
}

const isUnserved = (world: SwitchWorld, role: Role): boolean => world[role].call?.tag === "ask";

function findReading(world: SwitchWorld, role: Role): Extract<QuorumEvent, { readonly tag: "recordRead" }> | undefined {
  const { call } = world[role];
  return call?.tag === "answer" && call.event.tag === "recordRead" ? call.event : undefined;
}

function isReadingOld(world: SwitchWorld, role: Role): boolean {
  const reading = findReading(world, role);
  return reading !== undefined && reading.record !== world.record;
}

function failAsUnreachable(world: SwitchWorld, role: Role): void {
  const event: QuorumEvent = isUnserved(world, role)
    ? { tag: "answered", response: { tag: "unreachable" } }
    : { tag: "recordUnread" };
  world[role].call = { tag: "answer", event };
}

function awaitsDecision(world: SwitchWorld, role: Role): boolean {
  const { call } = world[role];
  return (
    call?.tag === "ask" || (call?.tag === "answer" && call.event.tag === "answered" && "record" in call.event.response)
  );
}

function timeOut(world: SwitchWorld, role: Role): void {
  abandonCall(world, role);
  world[role].call = { tag: "answer", event: { tag: "answered", response: { tag: "unknown" } } };
}

// The nodes.

function isMigratorDue(world: SwitchWorld, role: Role, isPermanent = false): boolean {
  const { machine, outcome, attempt, down } = world[role];
  const isNeeded =
    (outcome === undefined || attempt !== world.attempt) && (role === "target" || world.order !== "removed");
  return machine === undefined && isNeeded && (down === undefined || !isPermanent);
}

function notifyLinkLost({ source, target }: SwitchWorld, role: Role): void {
  if (role === "source") {
    notify(source, "failed");
  } else {
    notify(target, "linkLost");
  }
}

function loseAgent(world: SwitchWorld, role: Role): void {
  endMigrator(world, role);
  world[role].down = "agent";
}

function loseQemu(world: SwitchWorld, role: Role): void {
  recordDeath(world, role);
  world[role].qemu = "none";
  world.source.isFrozen &&= role !== "source";
  notify<string>(world[role], "qemuDied");
}

function loseNode(world: SwitchWorld, role: Role): void {
  loseQemu(world, role);
  loseAgent(world, role);
  world[role].down = "node";
  world[role].mark = "none";
  world[role].outcome = undefined;
  world.target.isAlone &&= role !== "target";
}

function resumeSource({ source }: SwitchWorld): void {
  source.qemu = "runs";
  notify(source, "failed");
}

function boot(world: SwitchWorld, role: Role): void {
  checkBoot(world, role);
  world.hasBooted = true;
  if (role === "source") {
    world.source.qemu = "runs";
    world.source.down = undefined;
  } else {
    world.target.qemu = "seen";
  }
}

/** Events that arrive over the link, as opposed to local ones. */
const MESSAGES = { source: ["loaded", "targetRuns"], target: ["granted"] };

const listSideSteps = (role: Role): readonly GuardedMove[] => [
  fair(
    `the ${role}'s migrator starts`,
    (world, { isPermanent }) => isMigratorDue(world, role, isPermanent),
    (world, rules) => startMigrator(world, role, rules),
  ),
  fair(
    `the quorum serves the ${role}`,
    (world) => isUnserved(world, role) && !world.isQuorumDown,
    (world, rules) => serveRequest(world, role, rules),
  ),
  optional(
    `the ${role}'s read reaches the quorum only now`,
    (world) => isReadingOld(world, role),
    (world) => readRecord(world, role),
  ),
  fair(
    `the ${role} finds the quorum down`,
    (world) => isUnserved(world, role) && world.isQuorumDown,
    (world) => failAsUnreachable(world, role),
  ),
  fair(
    `the ${role} notices that the link is broken`,
    (world) => world[role].link === "broken",
    (world) => {
      hangUp(world, role);
      notifyLinkLost(world, role);
    },
  ),
  optional(
    `what was on the link to the ${role} is lost`,
    (world) => world[role].link === "broken" && world[role].inbox.some((event) => MESSAGES[role].includes(event)),
    (world) => {
      const side: { inbox: readonly string[] } = world[role];
      side.inbox = side.inbox.filter((event) => !MESSAGES[role].includes(event));
    },
  ),
];

const COPY_STEPS: readonly GuardedMove[] = [
  fair(
    "the link comes up, and the copy begins",
    ({ source, target }) => source.link === "waiting" && target.link === "waiting" && source.attempt === target.attempt,
    ({ source, target }) => {
      source.link = "open";
      target.link = "open";
      target.mark = "receiving";
      target.hasDisks = false;
    },
  ),
  fair(
    "the source's QEMU stops the guest and sends the rest",
    ({ source, target }) =>
      source.link === "open" && source.qemu === "runs" && !source.isFrozen && target.qemu === "empty",
    (world) => {
      world.source.qemu = "waits";
      world.target.qemu = "filling";
      world.latest = "both";
    },
  ),
  fair(
    "the target's QEMU has loaded the state",
    ({ target }) => target.qemu === "filling" && target.link !== "closed",
    ({ target }) => {
      target.qemu = "loaded";
      target.hasDisks = true;
      notify(target, "loaded");
    },
  ),
  fair(
    "the source's QEMU resumes by itself",
    ({ source }) => source.qemu === "waits" && !source.isFrozen && source.link !== "open",
    resumeSource,
  ),
];

const OVERRIDE = { who: "admin", why: "fire", at: "2026-01-31T08:30:00Z" };

const POST_MIGRATION_STEPS: readonly GuardedMove[] = [
  fair(
    "the target's engine runs alone",
    ({ target, record, isQuorumDown: isQuorumAway }) =>
      target.outcome === "Moved" && !target.isAlone && record?.owner === "target" && !isQuorumAway,
    (world, rules) => {
      changeRecord(world, "target", { tag: "runAlone" }, rules);
      world.target.isAlone = true;
    },
  ),
  fair(
    "the target's engine boots the guest",
    ({ target }) => target.isAlone && (target.qemu === "none" || target.qemu === "empty"),
    (world) => boot(world, "target"),
  ),
  fair(
    "the operator removes the migration spec",
    ({ outcome, order }) => outcome !== undefined && order !== "removed",
    (world) => {
      world.order = "removed";
      notify(world.target, "calledOff");
    },
  ),
  optional(
    "the operator begins another attempt",
    ({ outcome, order, attempt }, { attemptsMax }) =>
      outcome === "Stayed" && order !== "removed" && attempt < attemptsMax,
    (world) => {
      world.attempt += 1;
      world.outcome = undefined;
      world.order = "stands";
      notify(world.target, "calledOff");
    },
  ),
  fair(
    "the guest is booted where it stayed",
    ({ source, order, outcome }) =>
      order === "removed" && outcome === "Stayed" && source.qemu === "none" && source.machine === undefined,
    (world) => boot(world, "source"),
  ),
  fair(
    "an override gives the guest to the source",
    ({ source, target, record, hasArrived, isQuorumDown: isQuorumAway }, { hasOverride = false }) =>
      hasOverride &&
      target.down === "node" &&
      record?.owner === "target" &&
      source.isFrozen &&
      !hasArrived &&
      !isQuorumAway,
    (world, rules) =>
      changeRecord(world, "source", { tag: "force", peer: "target", term: 0, override: OVERRIDE }, rules),
  ),
  fair(
    "the quorum returns",
    ({ isQuorumDown: isQuorumAway }, { isPermanent = false }) => isQuorumAway && !isPermanent,
    (world) => (world.isQuorumDown = false),
  ),
];

const STEPS = [...ROLES.flatMap(listSideSteps), ...COPY_STEPS, ...POST_MIGRATION_STEPS];

// The faults.

type Fault = readonly [isPossible: GuardedMove["isPossible"], change: Change];

const listSideFaults = <Name extends Role>(role: Name) =>
  [
    [`the ${role}'s agent dies`, (world) => world[role].machine !== undefined, (world) => loseAgent(world, role)],
    [`the ${role}'s QEMU dies`, (world) => world[role].qemu !== "none", (world) => loseQemu(world, role)],
    [`the ${role}'s node dies`, (world) => world[role].down !== "node", (world) => loseNode(world, role)],
    [
      `the ${role}'s call is not delivered`,
      (world) => isUnserved(world, role) || findReading(world, role) !== undefined,
      (world) => failAsUnreachable(world, role),
    ],
    [`the ${role}'s request times out`, (world) => awaitsDecision(world, role), (world) => timeOut(world, role)],
    [
      `the ${role} considers the link lost`,
      (world) => world[role].link === "open",
      (world) => notifyLinkLost(world, role),
    ],
  ] as const satisfies readonly (readonly [string, ...Fault])[];

const FAULT_ROWS = [
  ...listSideFaults("source"),
  ...listSideFaults("target"),
  [
    "the link breaks",
    ({ source }) => source.link === "open",
    ({ source, target }) => {
      source.link = "broken";
      target.link = "broken";
    },
  ],
  ["the quorum goes down", ({ isQuorumDown: isQuorumAway }) => !isQuorumAway, (world) => (world.isQuorumDown = true)],
  ["somebody cancels the migration in QEMU", ({ source }) => source.qemu === "waits" && !source.isFrozen, resumeSource],
  [
    "the operator cancels the source",
    ({ order, outcome }) => order === "stands" && outcome === undefined,
    (world) => {
      world.order = "sourceCalledOff";
      notify(world.source, "failed");
    },
  ],
  [
    "the operator cancels the target too early",
    ({ order, outcome }) => order !== "targetCalledOff" && outcome === undefined,
    (world) => {
      world.order = "targetCalledOff";
      // The target may then kill the QEMU on which the source counts.
      world.mayBoot = true;
      notify(world.target, "calledOff");
    },
  ],
] as const satisfies readonly (readonly [string, ...Fault])[];

export type SwitchFault = (typeof FAULT_ROWS)[number][0];

export const SWITCH_FAULTS: readonly SwitchFault[] = FAULT_ROWS.map(([description]) => description);

const FAULTS = Object.fromEntries(
  FAULT_ROWS.map(([description, isPossible, change]) => [
    description,
    { ...optional(description, isPossible, change), isFault: true },
  ]),
) as Record<SwitchFault, GuardedMove>;
