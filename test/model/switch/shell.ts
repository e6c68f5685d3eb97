/**
 * Model of a migrator's shell: its startup, and each effect's result on markers, QEMU and the link. Every function
 * mutates the given world.
 */
import { unreachable } from "../../../src/lib/assert.ts";
import type { SourceEffect, SourceEvent, SourceStep } from "../../../src/live-protection/core/switch/source.ts";
import type { QuorumEffect, QuorumEvent } from "../../../src/live-protection/core/switch/switch.ts";
import type { TargetEffect, TargetEvent, TargetStep } from "../../../src/live-protection/core/switch/target.ts";
import { Violation } from "../search.ts";
import { checkKill, checkOutcome } from "./checks.ts";
import {
  type Action,
  hasMemory,
  type Role,
  type SourceEventTag,
  type SwitchRules,
  type SwitchWorld,
  type Target,
  type TargetEventTag,
} from "./world.ts";

type ActionsOf<Effect extends { readonly tag: string }> = Record<
  Exclude<Effect["tag"], QuorumEffect["tag"]>,
  readonly Action[]
>;

const SOURCE_ACTIONS: ActionsOf<SourceEffect> = {
  copy: ["mark begun", "dial"],
  freeze: ["mark frozen", "SIGSTOP"],
  tellGranted: ["send granted"],
  hangUp: ["hangUp"],
  restore: ["SIGCONT", "mark begun", "cancel"],
  endStayed: ["report Stayed"],
  endMoved: ["SIGKILL", "report Moved"],
};

const TARGET_ACTIONS: ActionsOf<TargetEffect> = {
  receive: ["listen"],
  tellLoaded: ["mark loaded", "send loaded"],
  runAhead: ["run ahead"],
  hangUp: ["hangUp"],
  start: ["cont"],
  endArrived: ["mark arrived", "open output", "send runs", "report Moved"],
  endDropped: ["SIGKILL", "report Stayed"],
};

const otherRole = (role: Role): Role => (role === "source" ? "target" : "source");

/** Events reach only a running migrator. Its successor must discover the state itself. */
export function notify<Event extends string>(
  side: { machine: unknown; inbox: readonly Event[] },
  event: NoInfer<Event>,
): void {
  if (side.machine !== undefined && !side.inbox.includes(event)) {
    side.inbox = [...side.inbox, event].sort();
  }
}

export function startMigrator(world: SwitchWorld, role: Role, rules: SwitchRules): void {
  const { source, target, order } = world;
  const side = world[role];
  if (side.attempt !== world.attempt) {
    resetAttempt(world, role);
  }
  side.down = undefined;
  side.outcome = undefined;
  side.migratorsCount += 1;
  const identity = { guest: "g", node: role, peer: otherRole(role), nonce: `${role}${side.migratorsCount}.` };
  if (role === "source") {
    const found = source.qemu === "none" ? "gone" : source.mark === "none" ? "untouched" : source.mark;
    applySourceStep(world, rules.startSource(identity, found));
    if (order === "sourceCalledOff") {
      notify(source, "failed");
    }
  } else {
    applyTargetStep(world, rules.startTarget(identity, target.mark, target.mark !== "none" && target.qemu !== "none"));
    if (order === "targetCalledOff" || order === "removed") {
      notify(target, "calledOff");
    }
  }
}

function resetAttempt(world: SwitchWorld, role: Role): void {
  const { source, target } = world;
  world[role].attempt = world.attempt;
  if (role === "source") {
    source.mark = source.mark === "frozen" ? "frozen" : "none";
  } else {
    target.mark = "none";
    target.qemu = "none";
  }
}

/** Ends the migrator's process. A request that it has sent stays in flight. */
export function endMigrator(world: SwitchWorld, role: Role): void {
  const side = world[role];
  abandonCall(world, role);
  hangUp(world, role);
  side.machine = undefined;
  side.actions = [];
  side.inbox = [];
}

export function abandonCall(world: SwitchWorld, role: Role): void {
  const { call } = world[role];
  if (call?.tag === "ask" && !world.strays.some(({ requestId }) => requestId === call.request.requestId)) {
    world.strays = [...world.strays, call.request];
  }
  world[role].call = undefined;
}

export function hangUp(world: SwitchWorld, role: Role): void {
  const other = world[otherRole(role)];
  other.link = other.link === "open" ? "broken" : other.link;
  world[role].link = "closed";
}

const FAILED: SourceEvent = { tag: "failed", failure: { reason: "Interrupted", message: "" } };

/** Delivers one event to the state machine. */
export function deliver(
  world: SwitchWorld,
  role: Role,
  event: QuorumEvent | SourceEventTag | TargetEventTag,
  rules: SwitchRules,
): void {
  const { source, target } = world;
  const fullEvent = event === "failed" ? FAILED : typeof event === "string" ? { tag: event } : event;
  if (role === "source" && source.machine !== undefined) {
    source.inbox = source.inbox.filter((queued) => queued !== event);
    applySourceStep(world, rules.stepSource(source.machine, fullEvent as SourceEvent));
  } else if (event === "qemuDied" && target.machine?.phase === "receiving" && target.mark === "none") {
    // No source has come yet, so the migrator ends without an outcome, and the next one gets a new QEMU.
    endMigrator(world, "target");
  } else if (role === "target" && target.machine !== undefined) {
    target.inbox = target.inbox.filter((queued) => queued !== event);
    applyTargetStep(world, rules.stepTarget(target.machine, fullEvent as TargetEvent));
  }
}

const isQuorumEffect = (effect: SourceEffect | TargetEffect): effect is QuorumEffect =>
  effect.tag === "ask" || effect.tag === "readRecord";

function applySourceStep(world: SwitchWorld, { source, effects }: SourceStep): void {
  world.source.machine = source;
  world.source.actions = effects.flatMap((effect) => (isQuorumEffect(effect) ? effect : SOURCE_ACTIONS[effect.tag]));
  runImmediateActions(world, "source");
}

function applyTargetStep(world: SwitchWorld, { target, effects }: TargetStep): void {
  world.target.machine = target;
  world.target.actions = effects.flatMap((effect) => (isQuorumEffect(effect) ? effect : TARGET_ACTIONS[effect.tag]));
  runImmediateActions(world, "target");
}

/**
 * Quorum calls and disconnects need no separate move: a crash before them equals a crash after them with a lost request.
 */
function runImmediateActions(world: SwitchWorld, role: Role): void {
  const [next] = world[role].actions;
  if (next === "hangUp" || typeof next === "object") {
    runNextAction(world, role);
  }
}

export function runNextAction(world: SwitchWorld, role: Role): void {
  const [action, ...rest] = world[role].actions;
  world[role].actions = rest;
  if (typeof action === "object") {
    callQuorum(world, role, action);
  } else if (action !== undefined) {
    runAction(world, role, action);
  }
  runImmediateActions(world, role);
}

function callQuorum(world: SwitchWorld, role: Role, effect: QuorumEffect): void {
  const side = world[role];
  if (side.call !== undefined) {
    throw new Violation(`the ${role} has two quorum calls in flight`);
  }
  if (effect.tag === "ask") {
    side.call = { tag: "ask", request: { ...effect.request, trustsQemu: side.machine?.hasQemu === true } };
  } else {
    readRecord(world, role);
  }
}

/** A read is served immediately. A delayed one is modelled by serving it again before its response arrives. */
export function readRecord(world: SwitchWorld, role: Role): void {
  const { record, isQuorumDown: isQuorumAway, target } = world;
  world[role].call = {
    tag: "answer",
    event: isQuorumAway ? { tag: "recordUnread" } : { tag: "recordRead", record },
  };
  // A target without a mark that finds the guest given to it when it starts cannot know that nobody has seen the guest there.
  const isInitialRead = role === "target" && target.machine?.phase === "looking";
  world.mayBoot ||= isInitialRead && record?.owner === "target" && record.peerState === "Stale";
}

function runAction(world: SwitchWorld, role: Role, action: Exclude<Action, QuorumEffect>): void {
  const { source, target } = world;
  switch (action) {
    case "hangUp":
      return hangUp(world, role);
    case "mark begun":
    case "mark frozen":
      source.mark = action === "mark begun" ? "begun" : "frozen";
      return;
    case "mark loaded":
      target.mark = "loaded";
      return;
    case "mark arrived":
      target.mark = "arrived";
      world.hasArrived = true;
      return;
    case "send loaded":
    case "send runs":
    case "send granted":
      return send(world, action);
    case "report Moved":
    case "report Stayed":
      return report(world, role, action === "report Moved" ? "Moved" : "Stayed");
    case "dial":
      source.link = "waiting";
      return;
    case "listen":
      // The migrator watches only the QEMU that it gets now, and not one that its predecessor has left.
      target.inbox = target.inbox.filter((queued) => queued !== "qemuDied");
      target.qemu = "empty";
      target.link = "waiting";
      return;
    case "SIGSTOP":
      source.isFrozen = source.qemu !== "none";
      return notify(source, source.qemu === "waits" ? "frozen" : "failed");
    case "SIGCONT":
      source.isFrozen = false;
      return;
    case "SIGKILL":
      return kill(world, role);
    case "cancel":
      source.qemu = source.qemu === "waits" ? "runs" : source.qemu;
      return notify(source, "restored");
    case "run ahead":
      return moveTarget(world, ["loaded"], "ahead");
    case "cont":
      return resumeTarget(world);
    case "open output":
      return moveTarget(world, ["ahead", "held"], "seen");
    default:
      return unreachable(action);
  }
}

function send({ source, target }: SwitchWorld, action: Extract<Action, `send ${string}`>): void {
  if (source.link !== "open") {
    return;
  }
  if (action === "send granted") {
    notify(target, "granted");
  } else {
    notify(source, action === "send runs" ? "targetRuns" : "loaded");
  }
}

function kill(world: SwitchWorld, role: Role): void {
  checkKill(world, role);
  world[role].qemu = "none";
  world.source.isFrozen &&= role !== "source";
}

function moveTarget({ target }: SwitchWorld, from: readonly Target["qemu"][], to: Target["qemu"]): void {
  target.qemu = from.includes(target.qemu) ? to : target.qemu;
}

function resumeTarget({ target }: SwitchWorld): void {
  if (hasMemory(target)) {
    target.qemu = target.qemu === "seen" ? "seen" : "held";
    notify(target, "started");
  } else if (target.qemu !== "none") {
    throw new Violation("the target starts a QEMU that does not have the guest");
  }
}

function report(world: SwitchWorld, role: Role, outcome: "Moved" | "Stayed"): void {
  endMigrator(world, role);
  world[role].outcome = outcome;
  if (role === "source" && world.source.attempt === world.attempt) {
    checkOutcome(world, outcome);
    world.outcome = outcome;
  }
}
