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
import type { QuorumChange, QuorumOutcome, QuorumRecord } from "../../../replication/core/quorum-record.ts";
import type { MigrationAbort } from "../../../replication/core/migration-spec.ts";
import {
  requestRecordChange,
  findHandOverChange,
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
  readonly failure: MigrationAbort | undefined;
};

export type SourceEvent =
  | QuorumEvent
  /** The target has the guest's complete state, and the guest is paused here. */
  | { readonly tag: "loaded" }
  /** QEMU is frozen, and has not run since the target got its state. */
  | { readonly tag: "frozen" }
  /** The copy has failed, the link to the target is lost, or the migration is cancelled. */
  | { readonly tag: "failed"; readonly failure: MigrationAbort }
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
  | { readonly tag: "endStayed"; readonly failure: MigrationAbort }
  /** Kills the source's QEMU, and ends. */
  | { readonly tag: "endMoved" };

export type SourceStep = { readonly source: MigrationSource; readonly effects: readonly SourceEffect[] };

const INTERRUPTED: MigrationAbort = { reason: "Interrupted", message: "the agent of the VM's node was restarted" };
const UNDECIDED: MigrationAbort = {
  reason: "Interrupted",
  message: "the quorum did not give the VM to the other node",
};
const HANDED_BACK: MigrationAbort = {
  reason: "TargetLost",
  message: "the QEMU of the other node ended before it ran the VM",
};
const GONE: MigrationAbort = { reason: "SourceNotFound", message: "the VMI has no QEMU on its node" };

export function startSource(identity: SwitchIdentity, found: FoundSource): SourceStep {
  const source = {
    identity,
    phase: "claiming",
    record: undefined,
    hasQemu: found !== "gone",
    failure: undefined,
  } as const;
  if (found === "untouched") {
    return { source, effects: [READ_NOW] };
  }
  const interrupted = { ...source, failure: found === "gone" ? GONE : INTERRUPTED };
  return found === "begun" ? restore(interrupted) : transition(interrupted, "settling", READ_NOW);
}

export function stepSource(before: MigrationSource, event: SourceEvent): SourceStep {
  const source = recordFailure(before, event);
  switch (source.phase) {
    case "claiming":
      return whileClaiming(source, event);
    case "copying":
    case "freezing":
      return whileCopying(source, event);
    case "declaring":
      return event.tag === "answered" ? onDeclared(source, event.response) : unchanged(source);
    case "handingOver":
    case "settling":
      return event.tag === "targetRuns" ? transition(source, "ended", { tag: "endMoved" }) : whileFrozen(source, event);
    case "restoring":
      return event.tag === "restored" ? endStayed(source) : unchanged(source);
    case "ended":
      return unchanged(source);
    default:
      return unreachable(source.phase);
  }
}

function recordFailure(source: MigrationSource, event: SourceEvent): MigrationSource {
  if (event.tag === "qemuDied") {
    return { ...source, hasQemu: false, failure: GONE };
  }
  return event.tag === "failed" ? { ...source, failure: source.failure ?? event.failure } : source;
}

const unchanged = (source: MigrationSource): SourceStep => ({ source, effects: [] });

const transition = (source: MigrationSource, phase: SourcePhase, ...effects: readonly SourceEffect[]): SourceStep => ({
  source: { ...source, phase },
  effects,
});

const restore = (source: MigrationSource): SourceStep =>
  transition(source, "restoring", { tag: "hangUp" }, { tag: "restore" });

const endStayed = (source: MigrationSource): SourceStep =>
  transition(source, "ended", { tag: "endStayed", failure: source.failure ?? UNDECIDED });

/** The change by which an owner invalidates all earlier requests. */
const findRetainChange = ({ identity: { peer } }: MigrationSource, record: QuorumRecord): QuorumChange =>
  record.peer === peer ? { tag: "runAlone" } : { tag: "replacePeer", peer };

function whileClaiming(source: MigrationSource, event: SourceEvent): SourceStep {
  if (source.failure !== undefined) {
    return endStayed(source);
  }
  if (event.tag === "recordRead") {
    return claim(source, event.record);
  }
  if (event.tag === "answered" && event.response.tag === "granted") {
    return transition({ ...source, record: event.response.record }, "copying", { tag: "copy" });
  }
  return event.tag === "answered" || event.tag === "recordUnread"
    ? transition(source, "claiming", READ_LATER)
    : unchanged(source);
}

function claim(source: MigrationSource, record: QuorumRecord | undefined): SourceStep {
  const { identity } = source;
  if (record !== undefined && record.owner !== identity.node) {
    const message = `the quorum's record gives the VM to ${record.owner}`;
    return endStayed({ ...source, failure: { reason: "OwnedElsewhere", message } });
  }
  const change: QuorumChange =
    record === undefined ? { tag: "create", peer: identity.peer } : findRetainChange(source, record);
  return transition(source, "claiming", requestRecordChange(identity, record, change));
}

function whileCopying(source: MigrationSource, event: SourceEvent): SourceStep {
  if (source.failure !== undefined) {
    return restore(source);
  }
  if (event.tag === "loaded" && source.phase === "copying") {
    return transition(source, "freezing", { tag: "freeze" });
  }
  return event.tag === "frozen" && source.phase === "freezing"
    ? transition(
        source,
        "declaring",
        requestRecordChange(source.identity, source.record, { tag: "declareInSync", epoch: 0 }),
      )
    : unchanged(source);
}

function onDeclared(source: MigrationSource, response: QuorumOutcome): SourceStep {
  if (response.tag === "unreachable") {
    return restore(source);
  }
  if (response.tag !== "granted" || source.failure !== undefined) {
    return transition(source, "settling", { tag: "hangUp" }, READ_NOW);
  }
  const { record } = response;
  return transition(
    { ...source, record },
    "handingOver",
    requestRecordChange(source.identity, record, findHandOverChange(record)),
  );
}

function whileFrozen(source: MigrationSource, event: SourceEvent): SourceStep {
  switch (event.tag) {
    case "answered":
      return source.phase === "handingOver" ? onHandedOver(source, event.response) : onSettled(source, event.response);
    case "recordRead":
      return settle(source, event.record);
    case "recordUnread":
      return transition(source, "settling", READ_LATER);
    default:
      return unchanged(source);
  }
}

function onHandedOver(source: MigrationSource, response: QuorumOutcome): SourceStep {
  return response.tag === "granted"
    ? transition(
        { ...source, record: response.record, failure: HANDED_BACK },
        "settling",
        { tag: "tellGranted" },
        READ_LATER,
      )
    : transition(source, "settling", { tag: "hangUp" }, READ_NOW);
}

function onSettled(source: MigrationSource, response: QuorumOutcome): SourceStep {
  const isStillOwner = response.tag === "granted" && response.record.owner === source.identity.node;
  return isStillOwner ? restore(source) : transition(source, "settling", READ_LATER);
}

function settle(source: MigrationSource, record: QuorumRecord | undefined): SourceStep {
  const { identity, hasQemu } = source;
  if (record === undefined) {
    // A record that was lost may have named the target, so a frozen guest waits for an override.
    return hasQemu ? transition(source, "settling", READ_LATER) : endStayed(source);
  }
  if (record.owner !== identity.node) {
    return isPastMigration(record)
      ? transition(source, "ended", { tag: "endMoved" })
      : transition(source, "settling", READ_LATER);
  }
  // With the source's QEMU gone, only the target still has the guest's memory.
  const prefersTarget = !hasQemu && record.peerState === "InSync";
  const change = prefersTarget ? findHandOverChange(record) : findRetainChange(source, record);
  return transition(source, "settling", requestRecordChange(identity, record, change));
}
