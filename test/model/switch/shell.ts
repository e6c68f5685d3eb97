/**
 * Model of a migrator's shell: its startup, and each effect's result on markers, QEMU and the link. Every function
 * mutates the given world.
 */
import { unreachable } from "../../../src/lib/assert.ts";
import {
  type SourceEffect,
  type SourceEvent,
  type SourceStep,
} from "../../../src/live-protection/core/switch/source.ts";
import { type QuorumEffect, type QuorumEvent } from "../../../src/live-protection/core/switch/switch.ts";
import {
  type TargetEffect,
  type TargetEvent,
  type TargetStep,
} from "../../../src/live-protection/core/switch/target.ts";
import { Violation } from "../search.ts";
import { checkKill, checkOutcome } from "./checks.ts";
import {
  type Act,
  hasMemory,
  type Role,
  type SourceNews,
  type SwitchRules,
  type SwitchWorld,
  type Target,
  type TargetNews,
} from "./world.ts";

type ActsOf<Effect extends { readonly tag: string }> = Record<
  Exclude<Effect["tag"], QuorumEffect["tag"]>,
  readonly Act[]
>;

const SOURCE_ACTS: ActsOf<SourceEffect> = {
  copy: ["mark begun", "dial"],
  freeze: ["mark frozen", "SIGSTOP"],
  tellGranted: ["send granted"],
  hangUp: ["hangUp"],
  restore: ["SIGCONT", "mark begun", "cancel"],
  endStayed: ["report Stayed"],
  endMoved: ["SIGKILL", "report Moved"],
};

const TARGET_ACTS: ActsOf<TargetEffect> = {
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
export function tell<News extends string>(
  side: { machine: unknown; news: readonly News[] },
  news: NoInfer<News>,
): void {
  if (side.machine !== undefined && !side.news.includes(news)) {
    side.news = [...side.news, news].sort();
  }
}

export function startMigrator(world: SwitchWorld, role: Role, rules: SwitchRules): void {
  const { source, target, order } = world;
  const side = world[role];
  if (side.attempt !== world.attempt) {
    forgetAttempt(world, role);
  }
  side.away = undefined;
  side.outcome = undefined;
  side.migratorsCount += 1;
  const identity = { guest: "g", node: role, peer: otherRole(role), nonce: `${role}${side.migratorsCount}.` };
  if (role === "source") {
    const found = source.qemu === "none" ? "gone" : source.mark === "none" ? "untouched" : source.mark;
    followSource(world, rules.startSource(identity, found));
    if (order === "sourceCalledOff") {
      tell(source, "failed");
    }
  } else {
    followTarget(world, rules.startTarget(identity, target.mark, target.mark !== "none" && target.qemu !== "none"));
    if (order === "targetCalledOff" || order === "removed") {
      tell(target, "calledOff");
    }
  }
}

function forgetAttempt(world: SwitchWorld, role: Role): void {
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
  abandonQuestion(world, role);
  hangUp(world, role);
  side.machine = undefined;
  side.acts = [];
  side.news = [];
}

export function abandonQuestion(world: SwitchWorld, role: Role): void {
  const { question } = world[role];
  if (question?.tag === "ask" && !world.strays.some(({ requestId }) => requestId === question.request.requestId)) {
    world.strays = [...world.strays, question.request];
  }
  world[role].question = undefined;
}

export function hangUp(world: SwitchWorld, role: Role): void {
  const other = world[otherRole(role)];
  other.link = other.link === "open" ? "broken" : other.link;
  world[role].link = "closed";
}

const FAILED: SourceEvent = { tag: "failed", stay: { reason: "Interrupted", message: "" } };

/** Delivers one event to the state machine. */
export function deliver(
  world: SwitchWorld,
  role: Role,
  event: QuorumEvent | SourceNews | TargetNews,
  rules: SwitchRules,
): void {
  const { source, target } = world;
  const whole = event === "failed" ? FAILED : typeof event === "string" ? { tag: event } : event;
  if (role === "source" && source.machine !== undefined) {
    source.news = source.news.filter((news) => news !== event);
    followSource(world, rules.stepSource(source.machine, whole as SourceEvent));
  } else if (event === "qemuDied" && target.machine?.phase === "receiving" && target.mark === "none") {
    // No source has come yet, so the migrator ends without an outcome, and the next one gets a new QEMU.
    endMigrator(world, "target");
  } else if (role === "target" && target.machine !== undefined) {
    target.news = target.news.filter((news) => news !== event);
    followTarget(world, rules.stepTarget(target.machine, whole as TargetEvent));
  }
}

const isQuestion = (effect: SourceEffect | TargetEffect): effect is QuorumEffect =>
  effect.tag === "ask" || effect.tag === "readRecord";

function followSource(world: SwitchWorld, { source, effects }: SourceStep): void {
  world.source.machine = source;
  world.source.acts = effects.flatMap((effect) => (isQuestion(effect) ? effect : SOURCE_ACTS[effect.tag]));
  hurry(world, "source");
}

function followTarget(world: SwitchWorld, { target, effects }: TargetStep): void {
  world.target.machine = target;
  world.target.acts = effects.flatMap((effect) => (isQuestion(effect) ? effect : TARGET_ACTS[effect.tag]));
  hurry(world, "target");
}

/**
 * Quorum calls and disconnects need no separate move: a crash before them equals a crash after them with a lost request.
 */
function hurry(world: SwitchWorld, role: Role): void {
  const [next] = world[role].acts;
  if (next === "hangUp" || typeof next === "object") {
    carryOutAct(world, role);
  }
}

export function carryOutAct(world: SwitchWorld, role: Role): void {
  const [act, ...rest] = world[role].acts;
  world[role].acts = rest;
  if (typeof act === "object") {
    putQuestion(world, role, act);
  } else if (act !== undefined) {
    carryOut(world, role, act);
  }
  hurry(world, role);
}

function putQuestion(world: SwitchWorld, role: Role, effect: QuorumEffect): void {
  const side = world[role];
  if (side.question !== undefined) {
    throw new Violation(`the ${role} has two quorum calls in flight`);
  }
  if (effect.tag === "ask") {
    side.question = { tag: "ask", request: { ...effect.request, trustsQemu: side.machine?.hasQemu === true } };
  } else {
    readRecord(world, role);
  }
}

/** A read is served immediately. A delayed one is modelled by serving it again before its response arrives. */
export function readRecord(world: SwitchWorld, role: Role): void {
  const { record, isQuorumAway, target } = world;
  world[role].question = {
    tag: "answer",
    event: isQuorumAway ? { tag: "recordUnread" } : { tag: "recordRead", record },
  };
  // A target without a mark that finds the guest given to it when it starts cannot know that nobody has seen the guest there.
  const isLooking = role === "target" && target.machine?.phase === "looking";
  world.mayBoot ||= isLooking && record?.owner === "target" && record.peerState === "Stale";
}

function carryOut(world: SwitchWorld, role: Role, act: Exclude<Act, QuorumEffect>): void {
  const { source, target } = world;
  switch (act) {
    case "hangUp":
      return hangUp(world, role);
    case "mark begun":
    case "mark frozen":
      source.mark = act === "mark begun" ? "begun" : "frozen";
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
      return send(world, act);
    case "report Moved":
    case "report Stayed":
      return report(world, role, act === "report Moved" ? "Moved" : "Stayed");
    case "dial":
      source.link = "waiting";
      return;
    case "listen":
      // The migrator watches only the QEMU that it gets now, and not one that its predecessor has left.
      target.news = target.news.filter((news) => news !== "qemuDied");
      target.qemu = "empty";
      target.link = "waiting";
      return;
    case "SIGSTOP":
      source.isFrozen = source.qemu !== "none";
      return tell(source, source.qemu === "waits" ? "frozen" : "failed");
    case "SIGCONT":
      source.isFrozen = false;
      return;
    case "SIGKILL":
      return kill(world, role);
    case "cancel":
      source.qemu = source.qemu === "waits" ? "runs" : source.qemu;
      return tell(source, "restored");
    case "run ahead":
      return moveTarget(world, ["loaded"], "ahead");
    case "cont":
      return resumeTarget(world);
    case "open output":
      return moveTarget(world, ["ahead", "held"], "seen");
    default:
      return unreachable(act);
  }
}

function send({ source, target }: SwitchWorld, act: Extract<Act, `send ${string}`>): void {
  if (source.link !== "open") {
    return;
  }
  if (act === "send granted") {
    tell(target, "granted");
  } else {
    tell(source, act === "send runs" ? "targetRuns" : "loaded");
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
    tell(target, "started");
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
