/**
 * The courier's main loop: produces recovery points for as long as both connections last.
 *
 * When a point is due, the engine cuts a segment and its log is sent. If the segment also has marked blocks, they are
 * copied and the next segment is cut immediately. Otherwise the vault now has every write up to the cut, which makes a
 * point.
 *
 * Logs are also sent during a copy. Otherwise the log would overflow during every long copy, and force another one.
 */
import { randomUUID } from "node:crypto";
import type { RecoverySpec } from "../../replication/core/journal/recovery-spec.ts";
import type { CutRequest, LoggedDisk, SourceSegment } from "../../replication/core/journal/source-port.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { type CourierStatus, readNow } from "./courier-status.ts";
import type { CutAhead } from "./cut-ahead.ts";
import { decideCutWaitMs, isCutUrgent } from "./cut-schedule.ts";
import { shipDisk } from "./disk-shipping.ts";
import { DiskAddressSpace } from "./disk-space.ts";
import { decideFreezeTimeoutMs, decideGroupTimeoutMs, VSS_TIMEOUT_MS } from "./frozen-points.ts";
import { shipLog } from "./log-shipping.ts";
import { countMarks, listRuns, type LoadedMarks, loadMarks, MARK_GRANULE_BYTES } from "./marked-runs.ts";
import type { MemoryProducer } from "./memory-producer.ts";
import { PointStream } from "./point-stream.ts";
import type { ScheduledComparison } from "./scheduled-comparison.ts";
import type { SourceLink } from "./source-link.ts";
import type { VaultLink } from "./vault-link.ts";
import { watchClockStep } from "../../platform/telemetry/clock.ts";
import { CourierFailure } from "./courier-failure.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import type { FirmwareShipper } from "./firmware-shipping.ts";

export type PointProducer = {
  readonly source: SourceLink;
  readonly ahead: CutAhead;
  readonly vault: VaultLink;
  /** The disks as announced to the vault. */
  readonly disks: readonly LoggedDisk[];
  readonly firmware: FirmwareShipper;
  /** Whether the engine has tracked every block that the vault is missing. */
  readonly isKnown: boolean;
  readonly status: CourierStatus;
  /** The current recovery spec, which may change between points. */
  readonly spec: () => Pick<RecoverySpec, "objectiveSeconds" | "consistency" | "group" | "snapshotTask">;
  /** Called when the status has changed. */
  readonly onChanged: () => void;
  readonly onCommitted: () => void;
  /** Receives the memory snapshots that come with some segments. */
  readonly memory: Pick<MemoryProducer, "onSegmentSent">;
  readonly comparison: Pick<ScheduledComparison, "advance">;
};

const POLL_INTERVAL_MS = 1_000;

/** What has to be copied from the disks: marked granules, or whatever differs at the vault. */
type CopyScope = LoadedMarks | "everything";

export const openPointStream = (
  { vault, status }: Pick<PointProducer, "vault" | "status">,
  ended: AbortSignal,
): PointStream =>
  new PointStream({
    send: async (parts) => {
      ended.throwIfAborted();
      await vault.send(parts);
      status.onSent(parts.reduce((sum, part) => sum + part.byteLength, 0));
    },
  });

/** Runs until either connection fails, and throws that error. */
export async function producePoints(producer: PointProducer): Promise<never> {
  const { source, status, onChanged } = producer;
  const stream = openPointStream(producer, source.ended);
  const clockStepMs = watchClockStep();
  let mustCompare = !producer.isKnown;
  let isCopied = false;
  /** Asks for a freeze or a group cut only if the next segment can become a point. */
  const planNext = (): CutRequest => (mustCompare || isCopied ? {} : planCutRequest(producer));
  producer.ahead.planRequest = (): CutRequest | undefined =>
    mustCompare || isCopied || source.ended.aborted || status.state !== "current" ? undefined : planNext();
  for (;;) {
    if (!isCopied) {
      await awaitCut(producer);
    }
    const task = findTaskOfNextCut(producer);
    const { request, segment: cutting } = producer.ahead.take(planNext());
    const segment = await cutting;
    status.onCutResult(request, segment, readNow());
    // Set before anything is awaited: a segment that is cut ahead of the copy cannot complete it.
    isCopied = mustCompare || segment.marks !== null;
    status.state = mustCompare ? "comparing" : isCopied ? "copying" : "current";
    if (isCopied) {
      await catchUp(producer, segment, mustCompare, stream);
      mustCompare = false;
    } else {
      await sendLog(producer, segment, stream);
      await producer.firmware.ship(segment.firmware, stream);
      await commitPoint(producer, segment, stream);
      recordRequestedPoint(status, task, segment);
      if (clockStepMs() !== 0) {
        // The vault computes the age of points from the clock reading in the hello.
        throw new CourierFailure({ code: "SourceGone" }, "the clock of this node was set; reconnecting to the vault");
      }
    }
    onChanged();
  }
}

/** The task of a snapshot that still needs its point. */
function findSnapshotTask({ spec, status }: PointProducer): string | undefined {
  const task = spec().snapshotTask;
  return task?.action === "Take" && task.id !== status.requestedPoint?.task && status.move === undefined
    ? task.id
    : undefined;
}

/** A cut that was made ahead may be older than the task. */
const findTaskOfNextCut = (producer: PointProducer): string | undefined =>
  producer.ahead.isCut ? undefined : findSnapshotTask(producer);

const isCutRequested = (producer: PointProducer): boolean =>
  findSnapshotTask(producer) !== undefined || findFreezeTimeout(producer) !== undefined;

/** While a slow freeze is pending, the snapshot waits for the point that follows it. */
function recordRequestedPoint(status: CourierStatus, task: string | undefined, { freeze }: SourceSegment): void {
  if (task !== undefined && status.newestPoint !== null && freeze?.isPending !== true) {
    status.requestedPoint = { task, id: status.newestPoint };
  }
}

async function sendLog(
  { disks, status, onChanged }: PointProducer,
  { log }: SourceSegment,
  stream: PointStream,
): Promise<void> {
  status.onCut(log?.bytes ?? 0, readNow());
  onChanged();
  if (log !== null) {
    await shipLog({ log, space: new DiskAddressSpace(disks), stream, onDone: status.onLogProgress });
  }
}

/**
 * Sends a segment that needs a copy, and those that are cut meanwhile. Afterwards the vault is missing only the next segment.
 */
async function catchUp(
  producer: PointProducer,
  first: SourceSegment,
  mustCompare: boolean,
  stream: PointStream,
): Promise<void> {
  const { source, status, memory } = producer;
  /** What the next pass has to copy. */
  const pending: LoadedMarks[] = [];
  const sendSegment = async (segment: SourceSegment): Promise<void> => {
    memory.onSegmentSent(segment, undefined);
    await sendLog(producer, segment, stream);
    status.onLogSent(readNow());
    source.releaseLog(segment.number);
    if (segment.marks !== null) {
      pending.push(await loadMarks(segment.marks, pending.pop()));
    }
  };
  const drainLog = async (): Promise<void> => {
    if (isCutUrgent(status.backlog)) {
      await stream.flush(); // The log is newer than what was read, so it has to arrive later.
      await sendSegment(await source.cut());
    }
  };
  status.onCopyStart(status.backlog.markedBytes);
  await sendSegment(mustCompare ? { ...first, marks: null } : first);
  if (mustCompare) {
    await shipDisks(producer, "everything", stream, drainLog);
  }
  for (let marks = pending.pop(); marks !== undefined; marks = pending.pop()) {
    await shipDisks(producer, marks, stream, drainLog);
  }
}

async function awaitCut(producer: PointProducer): Promise<void> {
  const { ahead, source, vault, status, spec } = producer;
  const ended = AbortSignal.any([source.ended, vault.ended]);
  for (;;) {
    ended.throwIfAborted();
    if (status.state === "current" && status.move === undefined) {
      await producer.comparison.advance();
    }
    const dueMs = decideCutWaitMs(status.viewCut(spec().objectiveSeconds, readNow()));
    const waitMs = status.isFinalPointCommitted ? POLL_INTERVAL_MS : dueMs;
    if (waitMs === 0 || ahead.isCut || isCutRequested(producer)) {
      return;
    }
    await sleep(Math.min(waitMs, POLL_INTERVAL_MS), ended);
  }
}

/** During a planned move the guest is paused, so it cannot be frozen or cut with its group. */
function planCutRequest(producer: PointProducer): CutRequest {
  const { objectiveSeconds, group } = producer.spec();
  if (producer.status.move !== undefined) {
    return {};
  }
  return {
    frozenWithinMs: findFreezeTimeout(producer),
    freezeTotalMs: VSS_TIMEOUT_MS,
    togetherWithinMs: group === undefined ? undefined : decideGroupTimeoutMs(objectiveSeconds),
  };
}

/**
 * Returns how long the next cut may wait for a freeze, or undefined if none is wanted. None is wanted when blocks have
 * to be copied first, because that takes longer than a guest may be frozen.
 */
function findFreezeTimeout(producer: PointProducer): number | undefined {
  const { status, spec } = producer;
  // A snapshot is frozen however recent the last freeze is.
  const due = findSnapshotTask(producer) === undefined ? {} : { points: [], sinceAttemptMs: Infinity };
  const { objectiveSeconds, consistency = "Crash" } = spec();
  const mustCopy = status.backlog.markedBytes > 0 || status.newestPoint === null;
  return mustCopy || status.move !== undefined
    ? undefined
    : decideFreezeTimeoutMs({ ...status.viewFreeze(readNow()), ...due, consistency, objectiveSeconds });
}

export async function shipDisks(
  { vault, disks, status }: Pick<PointProducer, "vault" | "disks" | "status">,
  scope: CopyScope,
  stream: PointStream,
  betweenReads?: () => Promise<void>,
): Promise<void> {
  status.onCopyStart(
    scope === "everything" ? disks.reduce((sum, { bytes }) => sum + bytes, 0) : countMarks(scope) * MARK_GRANULE_BYTES,
  );
  const mayHaveSome = scope === "everything" || status.mayHavePartialPoint;
  for (const [disk, source] of disks.entries()) {
    const all = { first: 0, count: Math.ceil(source.bytes / MARK_GRANULE_BYTES) };
    await shipDisk({
      disk,
      source,
      runs: scope === "everything" ? [all] : listRuns(scope[disk] ?? new Uint8Array(), 0),
      stream,
      requestHashes: mayHaveSome ? (run) => vault.requestHashes(disk, run) : undefined,
      onDone: status.onCopied,
      betweenReads,
    });
  }
}

async function commitPoint(
  { source, vault, status, spec, onCommitted, memory }: PointProducer,
  segment: SourceSegment,
  stream: PointStream,
): Promise<void> {
  const { number, atMs, epoch, freeze, together, lastOf } = segment;
  const id = randomUUID();
  const kind = freeze?.isFrozen === true ? "Application" : "Crash";
  const [name, size] = [spec().group, together?.groupSize ?? null];
  const group = name === undefined || size === null ? undefined : { name, size };
  source.offer(number, id);
  const committed = await vault.commitPoint({
    tag: "pointEnd",
    id,
    atMs,
    epoch,
    kind,
    lastOf,
    ...omitUndefined({ group }),
    ...stream.takeTotals(),
  });
  source.confirmPoint(number, id);
  const now = readNow();
  status.onVaultUpdate(committed, now);
  status.onCommitted(id, now);
  status.committedMove = lastOf;
  onCommitted();
  memory.onSegmentSent(segment, id);
}
