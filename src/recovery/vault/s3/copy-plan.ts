/**
 * Planner of a guest's S3 copies. Pure.
 *
 * A chain is a sequence of layers in the store for each disk: first a full copy in consecutive parts, then the changes
 * from one copied point to the next. Layers are immutable, so a new chain starts periodically; until that has its first
 * point, the previous one is continued.
 *
 * Copying never blocks the vault's merges for long, because no point has to stay until it is fully uploaded. If a point
 * was merged away between two parts, the next part comes from a newer point. The copied disk is then inconsistent,
 * which is corrected by copying all changes since the oldest of those points. Copying more than that is safe; copying
 * less is not.
 */
import { parseLayerFile } from "../store/layer-file.ts";
import type { PointManifest } from "../store/point-manifest.ts";
import { aName, anObject, aNumber, aString, type ParsedBy } from "../../../lib/message-parsers.ts";

export type CopyRules = {
  readonly everyMs: number;
  readonly fullCopyIntervalMs: number;
  readonly lockedForMs: number;
};

/** The fields of a point that are needed to copy and describe it. */
export type SourcePoint = Pick<PointManifest, "number" | "at" | "keptAt" | "kind" | "lockedForMs" | "disks">;

/** `chain` is the vault's number for the disk, which an enlarged one keeps, and a shrunk one does not. */
export type PointDisk = { readonly id: string; readonly bytes: number; readonly chain: number };

export type CopiedLayer = ParsedBy<typeof aCopiedLayer>;
export const aCopiedLayer = anObject({
  file: aName,
  /** The object's S3 version. Reading by version ignores anything that was written over the object. */
  versionId: aString,
  bytes: aNumber,
  sha256: aName,
});

export type DiskChain = PointDisk & {
  /** The progress of the initial full copy. */
  readonly filledBytes: number;
  /** The layers contain all changes up to this point. */
  readonly since: number;
  /** The point that the layers represent; 0 for a mix of several. */
  readonly shows: number;
  /** The disk's layers, the lowest first. */
  readonly layers: readonly CopiedLayer[];
};

export type CopyTarget = Pick<PointManifest, "number" | "at" | "keptAt" | "kind"> & {
  readonly disks: readonly PointDisk[];
};

export type CopyChain = {
  readonly id: string;
  readonly startedAtMs: number;
  /** All layers of the chain are locked until this time; milliseconds since 1970. */
  readonly lockedUntilMs: number;
  /** The point that is being copied or, while the chain is idle, the one that was copied last. */
  readonly target: CopyTarget | null;
  readonly targetAtMs: number;
  /** The number of the newest point that is completely in the store; 0: none. */
  readonly copiedPoint: number;
  readonly disks: readonly DiskChain[];
};

/** The content of one layer. */
export type CopyPart = {
  readonly disk: PointDisk;
  readonly offset: number;
  readonly bytes: number;
  /** The part holds only what has changed since this point; with null it holds all data. */
  readonly since: number | null;
};

export type CopyStep =
  | { readonly tag: "begin" }
  | { readonly tag: "copy"; readonly chain: string; readonly target: CopyTarget; readonly parts: readonly CopyPart[] }
  /** The target's data is in the store; only its manifest is missing. */
  | { readonly tag: "finish"; readonly chain: string; readonly target: CopyTarget };

const GIB = 1024 ** 3;
/** A disk is split only into parts of at least this size. A part is staged on the vault's own disk while it is sent. */
const PART_BYTES_MIN = 8 * GIB;
const PARTS_MAX = 32;
/** The most layers that a disk may have in a chain, because reading gets slow with more. */
const LAYERS_MAX = 128;
/** A running VM gets a locked point every hour. An older one is not waited for: the VM may be off, or locks disabled. */
export const LOCKED_POINT_WAIT_MS = 2 * 3_600_000;
/** S3 stores reject requests from a clock that is further off. */
const CLOCK_SKEW_MS = 15 * 60_000;

type PlanTime = { readonly nowMs: number; readonly rules: CopyRules };

/** Returns the next step, or undefined if there is nothing to do now. `points` are the vault's undamaged ones, the oldest first. */
export function planCopy(
  chains: readonly CopyChain[],
  points: readonly SourcePoint[],
  time: PlanTime,
): CopyStep | undefined {
  // A locked point is preferred: it is still there when it is sent, and users find it in the vault's list.
  const isPreferred = ({ lockedForMs, keptAt }: SourcePoint): boolean =>
    lockedForMs > 0 && !hasElapsed(Date.parse(keptAt), LOCKED_POINT_WAIT_MS, time.nowMs);
  const newest = points.findLast(isPreferred) ?? points.at(-1);
  if (newest === undefined || areChainsIdle(chains, time.nowMs, time.rules)) {
    return undefined;
  }
  const usable = chains.filter((chain) => canContinue(chain, points) && !isAhead(chain, points));
  const current = usable.findLast((chain) => chain.copiedPoint > 0);
  const seeding = usable.find((chain) => chain.copiedPoint === 0);
  if (seeding === undefined && isNewChainDue(current, newest, time)) {
    return { tag: "begin" };
  }
  const next = current !== undefined && isPointDue(current, newest, time) ? current : seeding;
  return next === undefined ? undefined : planPoint(next, points, newest);
}

function isNewChainDue(current: CopyChain | undefined, newest: SourcePoint, { nowMs, rules }: PlanTime): boolean {
  if (current === undefined) {
    return true;
  }
  const isOld =
    !hasCapacity(current, nowMs + rules.lockedForMs) ||
    hasElapsed(current.startedAtMs, rules.fullCopyIntervalMs, nowMs);
  return isNew(newest, current) ? isOld : isRenewalDue(current, { nowMs, rules });
}

/**
 * A VM without new points is copied again when half of its lock has passed. Extending the lock would not be enough, because a
 * bucket's lifecycle rules go by the age of an object.
 */
function isRenewalDue({ targetAtMs, lockedUntilMs }: CopyChain, { nowMs, rules }: PlanTime): boolean {
  const lockEndsMs = Math.min(targetAtMs + rules.lockedForMs, lockedUntilMs);
  return nowMs >= lockEndsMs - rules.lockedForMs / 2 && hasElapsed(targetAtMs, rules.everyMs, nowMs);
}

/**
 * True if a chain must not be continued: its lock expired during an outage, it was begun while the clock was ahead, or the point
 * that it is copying is damaged.
 */
export const isChainUnusable = (chain: CopyChain, damagedPoints: readonly number[], nowMs: number): boolean =>
  chain.lockedUntilMs <= nowMs ||
  chain.startedAtMs > nowMs + CLOCK_SKEW_MS ||
  (isInProgress(chain) && damagedPoints.includes(chain.target?.number ?? 0));

function isPointDue(current: CopyChain, newest: SourcePoint, { nowMs, rules }: PlanTime): boolean {
  const isDue =
    isInProgress(current) || (isNew(newest, current) && hasElapsed(current.targetAtMs, rules.everyMs, nowMs));
  return isDue && hasCapacity(current, nowMs + rules.lockedForMs);
}

/** True if there is nothing to do, whatever points the vault has. */
export function areChainsIdle(chains: readonly CopyChain[], nowMs: number, rules: CopyRules): boolean {
  const [current, ...others] = chains;
  return (
    current !== undefined &&
    others.length === 0 &&
    current.copiedPoint > 0 &&
    !isInProgress(current) &&
    !hasElapsed(current.targetAtMs, rules.everyMs, nowMs) &&
    !hasElapsed(current.startedAtMs, rules.fullCopyIntervalMs, nowMs)
  );
}

/** Its layers are locked for as long as points may be added, and then for the whole time of the last one. */
export const createCopyChain = (id: string, nowMs: number, rules: CopyRules): CopyChain => ({
  id,
  startedAtMs: nowMs,
  lockedUntilMs: nowMs + 2 * rules.fullCopyIntervalMs + rules.lockedForMs,
  target: null,
  targetAtMs: nowMs,
  copiedPoint: 0,
  disks: [],
});

/** `layer` is undefined where nothing had changed. */
export function addPart(chain: CopyChain, part: CopyPart, point: number, layer: CopiedLayer | undefined): CopyChain {
  const { id, bytes, chain: number } = part.disk;
  const old = findChainDisk(chain, part.disk);
  const layers = [...(old?.layers ?? []), ...(layer === undefined ? [] : [layer])];
  const isFirst = old === undefined;
  const next: DiskChain =
    part.since === null
      ? {
          id,
          bytes,
          chain: number,
          layers,
          filledBytes: part.offset + part.bytes,
          since: isFirst ? point : Math.min(old.since, point),
          shows: isFirst || old.shows === point ? point : 0,
        }
      : { id, bytes, chain: number, layers, filledBytes: bytes, since: point, shows: point };
  return { ...chain, disks: [...chain.disks.filter((disk) => disk !== old), next] };
}

export const findChainDisk = (chain: CopyChain, { id, chain: number }: PointDisk): DiskChain | undefined =>
  chain.disks.find((disk) => disk.id === id && disk.chain === number);

const isNew = ({ number }: SourcePoint, { copiedPoint }: CopyChain): boolean => number > copiedPoint;
const isInProgress = ({ target, copiedPoint }: CopyChain): boolean => target !== null && target.number > copiedPoint;
/** Also true if the clock was set back. */
const hasElapsed = (fromMs: number, durationMs: number, nowMs: number): boolean =>
  nowMs < fromMs || nowMs - fromMs >= durationMs;
const hasCapacity = ({ disks, lockedUntilMs }: CopyChain, untilMs: number): boolean =>
  untilMs <= lockedUntilMs && disks.every(({ layers }) => layers.length < LAYERS_MAX);

/** Layers cannot go back to an older point, which is all that is left if the newer ones are damaged. */
const isAhead = (chain: CopyChain, points: readonly SourcePoint[]): boolean =>
  isInProgress(chain) && points.every(({ number }) => number < (chain.target?.number ?? 0));

/** The changes since a point are known only while the vault has that point, or an earlier one. */
const canContinue = ({ disks }: CopyChain, points: readonly SourcePoint[]): boolean =>
  disks.every(
    (disk) => !points.some((point) => listDisks(point).some(isSame(disk))) || findBase(disk, points) !== undefined,
  );

function findBase(disk: DiskChain, points: readonly SourcePoint[]): SourcePoint | undefined {
  return points.findLast((point) => point.number <= disk.since && listDisks(point).some(isSame(disk)));
}

const isSame =
  (a: PointDisk) =>
  (b: PointDisk): boolean =>
    a.id === b.id && a.chain === b.chain;

const listDisks = ({ disks }: SourcePoint): readonly PointDisk[] =>
  disks.map(({ id, bytes, layer }) => ({ id, bytes, chain: parseLayerFile(layer)?.chain ?? 0 }));

function planPoint(chain: CopyChain, points: readonly SourcePoint[], newest: SourcePoint): CopyStep {
  const isComplete = (disk: PointDisk, point: number): boolean => {
    const copy = findChainDisk(chain, disk);
    return copy !== undefined && copy.filledBytes >= disk.bytes && copy.shows === point;
  };
  if (
    isInProgress(chain) &&
    chain.target?.disks.every((disk) => isComplete(disk, chain.target?.number ?? 0)) === true
  ) {
    return { tag: "finish", chain: chain.id, target: chain.target };
  }
  const target = describeTarget(choosePoint(chain, points, newest));
  const step = { tag: "copy", chain: chain.id, target } as const;
  const unfilled = target.disks.find((disk) => (findChainDisk(chain, disk)?.filledBytes ?? 0) < disk.bytes);
  if (unfilled !== undefined) {
    const offset = findChainDisk(chain, unfilled)?.filledBytes ?? 0;
    const bytes = Math.min(unfilled.bytes - offset, partBytesOf(unfilled));
    return { ...step, parts: [{ disk: unfilled, offset, bytes, since: null }] };
  }
  // All disks are copied in one step, because the point may be gone by the time the first layer was sent.
  const parts = target.disks.flatMap((disk): readonly CopyPart[] => {
    const copy = findChainDisk(chain, disk);
    const base = copy === undefined || copy.shows === target.number ? undefined : findBase(copy, points);
    return base === undefined ? [] : [{ disk, offset: 0, bytes: disk.bytes, since: base.number }];
  });
  return parts.length === 0 ? { tag: "finish", chain: chain.id, target } : { ...step, parts };
}

/**
 * Stays with the point that is being copied while the vault has it, and never chooses an older one, because what the
 * layers hold cannot be undone.
 */
function choosePoint(chain: CopyChain, points: readonly SourcePoint[], newest: SourcePoint): SourcePoint {
  const targetNumber = chain.target?.number ?? 0;
  const pending = isInProgress(chain) ? points.find(({ number }) => number === targetNumber) : undefined;
  return pending ?? (newest.number > targetNumber ? newest : (points.at(-1) ?? newest));
}

const describeTarget = (point: SourcePoint): CopyTarget => {
  const { number, at, keptAt, kind } = point;
  return { number, at, keptAt, kind, disks: listDisks(point) };
};

const MIB = 1024 ** 2;
const partBytesOf = ({ bytes }: PointDisk): number =>
  Math.max(PART_BYTES_MIN, Math.ceil(bytes / PARTS_MAX / MIB) * MIB);
