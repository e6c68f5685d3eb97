/** The migration of a guest out of its ordinary instance, as the pair's notes and the agents' reports show it. */
import { type SideLiveProtection } from "../../../api/live-protection.ts";
import { isFinal, type Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { type MigrationNote, type Setback } from "../../../cluster/core/objects/migration-notes.ts";
import { isLost, type PairSide, type PairView } from "../../../cluster/core/guest/pair-view.ts";

export type Migration = {
  readonly view: PairView;
  readonly note: MigrationNote;
  readonly source: PairSide;
  readonly target: PairSide;
  /** What each side has reported about this attempt. */
  readonly ofSource: SideLiveProtection | undefined;
  readonly ofTarget: SideLiveProtection | undefined;
  /** The ordinary instance; undefined once it has ended. */
  readonly instance: Vmi | undefined;
};

/** Undefined for a guest that has arrived long ago, or never migrated. */
export function viewMigration(view: PairView): Migration | undefined {
  const note = view.notes.migration ?? guessNote(view);
  if (note === undefined) {
    return undefined;
  }
  const [source, target] = view.sides;
  const [ofSource, ofTarget] = view.sides.map(({ report }) =>
    report?.liveProtection?.attempt === note.attempt ? report.liveProtection : undefined,
  );
  const { vmi } = source;
  const isRunning = vmi?.metadata.uid === note.instanceUid && !isFinal(vmi);
  return { view, note, source, target, ofSource, ofTarget, instance: isRunning ? vmi : undefined };
}

const NOTES_DAMAGED: Setback = {
  reason: "Interrupted",
  message: "the notes of its GuestPair were damaged",
  sequel: "beginAnew",
};

/** An attempt whose note is gone is called off, and its outcome is waited for like any other. */
function guessNote({ pair: { spec, metadata }, sides: [source] }: PairView): MigrationNote | undefined {
  if (spec.liveProtection === undefined) {
    return undefined;
  }
  const { attempt, maxPauseMs } = spec.liveProtection;
  const [since = "", instanceUid = "unknown"] = [metadata.creationTimestamp, source.vmi?.metadata.uid];
  return { attempt, number: 1, since, instanceUid, generation: 0, maxPauseMs, callOff: NOTES_DAMAGED };
}

/**
 * Whether the guest is the target's. The source's word counts first: a person may have given the guest back to it after the target,
 * which is silent now, had reported.
 */
export function hasMoved(migration: Migration): boolean {
  const { view, note, target, ofSource, ofTarget } = migration;
  const isKept = ofSource?.phase === "Stayed" && !isOwnedElsewhere(migration);
  const isThere = ofSource?.phase === "Moved" || ofTarget?.phase === "Moved" || view.primary === target;
  return isThere && !isKept && note.end === undefined;
}

/**
 * Whether the pair is one like any other from now on. That takes an engine that has read the record, because a pair without a term is
 * taken for a new guest, and a source that needs its migrator no more.
 */
export function hasArrived(migration: Migration): boolean {
  const { view, source, target, ofSource } = migration;
  const hasRun = view.primary === target || view.hasEnded;
  const isSourceDone = ofSource?.phase === "Moved" || (hasRun && (isAway(source) || isOwnedElsewhere(migration)));
  const isTakenUp = [view.primary !== undefined, view.hasEnded, isAway(target)].includes(true);
  return hasMoved(migration) && view.term > 0 && isSourceDone && isTakenUp;
}

/** The source has given up because the record names the target. Then the target may have the newest copy of the guest. */
export const isOwnedElsewhere = ({ ofSource }: Migration): boolean =>
  ofSource?.phase === "Stayed" && ofSource.reason === "OwnedElsewhere";

export const isAway = ({ state }: PairSide): boolean => state.awaySinceMs !== undefined;

/** An agent of an earlier release starts an engine in place of a migrator. */
export const knowsMigrations = ({ report }: PairSide): boolean =>
  report?.liveProtection !== undefined || report?.state === "migrating";

/** Whether it is certain that the source is not frozen, and that the target will never run the guest. */
export function hasStayed(migration: Migration, nowMs: number): boolean {
  const { view, note, source, target, ofSource, instance } = migration;
  if (ofSource?.phase === "Stayed") {
    return !isOwnedElsewhere(migration);
  }
  if (note.callOff === undefined) {
    return false;
  }
  const hadNoTarget = view.notes.running?.description === undefined && target.vmi === undefined;
  if (hadNoTarget) {
    return !knowsMigrations(source) || isLost(source, nowMs);
  }
  return instance === undefined && isLost(source, nowMs) && lacksGuest(migration);
}

/** A target whose source is gone gives up when the attempt is called off. */
const lacksGuest = ({ ofTarget }: Migration): boolean => ofTarget?.phase === "Stayed";

/** The source is away, and the target says that it has all of the guest. Then a person can let it run. */
export const isTargetHolding = ({ source, ofTarget }: Migration): boolean =>
  isAway(source) && ofTarget?.phase === "Switch";
