/**
 * Source state machine of a live migration; switch.ts has the rules.
 *
 *   claiming --record is ours--> copying --loaded--> freezing --frozen--> declaring --InSync--> handingOver
 *       |                           |                   |                  |     |                   |
 *       |                           +------ failed -----+-- not delivered -+     +-----> settling <--+
 *       |                           v                                                     |     |
 *       +--------------------> ended(stayed) <-- restoring <----- runAlone is granted ----+     +--target keeps it--> ended(moved)
 *
 * A migrator that finds the source frozen, or gone, begins in `settling`. One that finds a copy begun restores the source.
 */
import { unreachable } from "../../../lib/assert.ts";
import { type QuorumChange, type QuorumOutcome, type QuorumRecord } from "../../../replication/core/quorum-record.ts";
import { type Stay } from "../../../replication/core/migration-order.ts";
import {
  askOn,
  findGivingChange,
  isPastMigration,
  type QuorumEffect,
  type QuorumEvent,
  READ_LATER,
  READ_NOW,
  type SwitchIdentity,
} from "./switch.ts";

/** `begun`: an earlier migrator has touched QEMU in this attempt. `frozen`: it may have frozen QEMU, in whatever attempt. */
export type FoundSource = "untouched" | "begun" | "frozen" | "gone";

export type SourcePhase =
  "claiming" | "copying" | "freezing" | "declaring" | "handingOver" | "settling" | "restoring" | "ended";

export type MigrationSource = {
  readonly identity: SwitchIdentity;
  readonly phase: SourcePhase;
  /** The newest record that was granted to this machine. */
  readonly record: QuorumRecord | undefined;
  readonly hasQemu: boolean;
  /** The first failure. */
  readonly stay: Stay | undefined;
};

export type SourceEvent =
  | QuorumEvent
  /** The target has the guest's complete state, and the guest is paused here. */
  | { readonly tag: "loaded" }
  /** QEMU is frozen, and has not run since the target got its state. */
  | { readonly tag: "frozen" }
  /** The copy has failed, the link to the target is lost, or the migration is cancelled. */
  | { readonly tag: "failed"; readonly stay: Stay }
  | { readonly tag: "qemuDied" }
  /** The target reports that the guest runs and its output is open. */
  | { readonly tag: "targetRuns" }
  | { readonly tag: "restored" };

export type SourceEffect =
  | QuorumEffect
  /** Copies disks and memory; answered by `loaded` or `failed`. */
  | { readonly tag: "copy" }
  /** Answered by `frozen` or `failed`. */
  | { readonly tag: "freeze" }
  /** Tells the target that the record names it. */
  | { readonly tag: "tellGranted" }
  /** Closes the link, so that the target reads the record itself. */
  | { readonly tag: "hangUp" }
  /** Resumes the guest and rolls back the migration in its QEMU; answered by `restored`. */
  | { readonly tag: "restore" }
  | { readonly tag: "endStayed"; readonly stay: Stay }
  /** Kills the source's QEMU, and ends. */
  | { readonly tag: "endMoved" };

export type SourceStep = { readonly source: MigrationSource; readonly effects: readonly SourceEffect[] };

const INTERRUPTED: Stay = { reason: "Interrupted", message: "the agent of the VM's node was restarted" };
const UNDECIDED: Stay = { reason: "Interrupted", message: "the quorum did not give the VM to the other node" };
const HANDED_BACK: Stay = { reason: "TargetLost", message: "the QEMU of the other node ended before it ran the VM" };
const GONE: Stay = { reason: "SourceNotFound", message: "the VMI has no QEMU on its node" };

export function startSource(identity: SwitchIdentity, found: FoundSource): SourceStep {
  const source = {
    identity,
    phase: "claiming",
    record: undefined,
    hasQemu: found !== "gone",
    stay: undefined,
  } as const;
  if (found === "untouched") {
    return { source, effects: [READ_NOW] };
  }
  const noted = { ...source, stay: found === "gone" ? GONE : INTERRUPTED };
  return found === "begun" ? restore(noted) : go(noted, "settling", READ_NOW);
}

export function stepSource(before: MigrationSource, event: SourceEvent): SourceStep {
  const source = noteTrouble(before, event);
  switch (source.phase) {
    case "claiming":
      return whileClaiming(source, event);
    case "copying":
    case "freezing":
      return whileCopying(source, event);
    case "declaring":
      return event.tag === "answered" ? whenDeclared(source, event.answer) : rest(source);
    case "handingOver":
    case "settling":
      return event.tag === "targetRuns" ? go(source, "ended", { tag: "endMoved" }) : whileFrozen(source, event);
    case "restoring":
      return event.tag === "restored" ? endStayed(source) : rest(source);
    case "ended":
      return rest(source);
    default:
      return unreachable(source.phase);
  }
}

function noteTrouble(source: MigrationSource, event: SourceEvent): MigrationSource {
  if (event.tag === "qemuDied") {
    return { ...source, hasQemu: false, stay: GONE };
  }
  return event.tag === "failed" ? { ...source, stay: source.stay ?? event.stay } : source;
}

const rest = (source: MigrationSource): SourceStep => ({ source, effects: [] });

const go = (source: MigrationSource, phase: SourcePhase, ...effects: readonly SourceEffect[]): SourceStep => ({
  source: { ...source, phase },
  effects,
});

const restore = (source: MigrationSource): SourceStep => go(source, "restoring", { tag: "hangUp" }, { tag: "restore" });

const endStayed = (source: MigrationSource): SourceStep =>
  go(source, "ended", { tag: "endStayed", stay: source.stay ?? UNDECIDED });

/** The change by which an owner invalidates all earlier requests. */
const findKeepingChange = ({ identity: { peer } }: MigrationSource, record: QuorumRecord): QuorumChange =>
  record.peer === peer ? { tag: "runAlone" } : { tag: "replacePeer", peer };

function whileClaiming(source: MigrationSource, event: SourceEvent): SourceStep {
  if (source.stay !== undefined) {
    return endStayed(source);
  }
  if (event.tag === "recordRead") {
    return claim(source, event.record);
  }
  if (event.tag === "answered" && event.answer.tag === "granted") {
    return go({ ...source, record: event.answer.record }, "copying", { tag: "copy" });
  }
  return event.tag === "answered" || event.tag === "recordUnread" ? go(source, "claiming", READ_LATER) : rest(source);
}

function claim(source: MigrationSource, record: QuorumRecord | undefined): SourceStep {
  const { identity } = source;
  if (record !== undefined && record.owner !== identity.node) {
    const message = `the quorum's record gives the VM to ${record.owner}`;
    return endStayed({ ...source, stay: { reason: "OwnedElsewhere", message } });
  }
  const change: QuorumChange =
    record === undefined ? { tag: "create", peer: identity.peer } : findKeepingChange(source, record);
  return go(source, "claiming", askOn(identity, record, change));
}

function whileCopying(source: MigrationSource, event: SourceEvent): SourceStep {
  if (source.stay !== undefined) {
    return restore(source);
  }
  if (event.tag === "loaded" && source.phase === "copying") {
    return go(source, "freezing", { tag: "freeze" });
  }
  return event.tag === "frozen" && source.phase === "freezing"
    ? go(source, "declaring", askOn(source.identity, source.record, { tag: "declareInSync", epoch: 0 }))
    : rest(source);
}

function whenDeclared(source: MigrationSource, answer: QuorumOutcome): SourceStep {
  if (answer.tag === "unreachable") {
    return restore(source);
  }
  if (answer.tag !== "granted" || source.stay !== undefined) {
    return go(source, "settling", { tag: "hangUp" }, READ_NOW);
  }
  const { record } = answer;
  return go({ ...source, record }, "handingOver", askOn(source.identity, record, findGivingChange(record)));
}

function whileFrozen(source: MigrationSource, event: SourceEvent): SourceStep {
  switch (event.tag) {
    case "answered":
      return source.phase === "handingOver" ? whenHandedOver(source, event.answer) : whenSettled(source, event.answer);
    case "recordRead":
      return settle(source, event.record);
    case "recordUnread":
      return go(source, "settling", READ_LATER);
    default:
      return rest(source);
  }
}

function whenHandedOver(source: MigrationSource, answer: QuorumOutcome): SourceStep {
  return answer.tag === "granted"
    ? go({ ...source, record: answer.record, stay: HANDED_BACK }, "settling", { tag: "tellGranted" }, READ_LATER)
    : go(source, "settling", { tag: "hangUp" }, READ_NOW);
}

function whenSettled(source: MigrationSource, answer: QuorumOutcome): SourceStep {
  const isKept = answer.tag === "granted" && answer.record.owner === source.identity.node;
  return isKept ? restore(source) : go(source, "settling", READ_LATER);
}

function settle(source: MigrationSource, record: QuorumRecord | undefined): SourceStep {
  const { identity, hasQemu } = source;
  if (record === undefined) {
    // A record that was lost may have named the target, so a frozen guest waits for an override.
    return hasQemu ? go(source, "settling", READ_LATER) : endStayed(source);
  }
  if (record.owner !== identity.node) {
    return isPastMigration(record) ? go(source, "ended", { tag: "endMoved" }) : go(source, "settling", READ_LATER);
  }
  // With the source's QEMU gone, only the target still has the guest's memory.
  const isBetterThere = !hasQemu && record.peerState === "InSync";
  const change = isBetterThere ? findGivingChange(record) : findKeepingChange(source, record);
  return go(source, "settling", askOn(identity, record, change));
}
