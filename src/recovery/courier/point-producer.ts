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
import { type RecoveryOrder } from "../../replication/core/journal/recovery-order.ts";
import { type CutWish, type LoggedDisk, type SourcePiece } from "../../replication/core/journal/source-port.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { type CourierStatus, readNow } from "./courier-status.ts";
import { type CutAhead } from "./cut-ahead.ts";
import { decideCutWaitMs, isCutUrgent } from "./cut-schedule.ts";
import { shipDisk } from "./disk-shipping.ts";
import { DiskSpace } from "./disk-space.ts";
import { decideFreezePatienceMs, decideGroupPatienceMs } from "./frozen-points.ts";
import { shipLog } from "./log-shipping.ts";
import { countMarks, listRuns, type LoadedMarks, loadMarks, MARKED_BYTES } from "./marked-runs.ts";
import { type MemoryProducer } from "./memory-producer.ts";
import { PointStream } from "./point-stream.ts";
import { type ScheduledComparison } from "./scheduled-comparison.ts";
import { type SourceLink } from "./source-link.ts";
import { type VaultLink } from "./vault-link.ts";
import { watchClockStep } from "../../platform/telemetry/clock.ts";
import { CourierFailure } from "./courier-failure.ts";

export type PointProducer = {
  readonly source: SourceLink;
  readonly ahead: CutAhead;
  readonly vault: VaultLink;
  /** The disks as announced to the vault. */
  readonly disks: readonly LoggedDisk[];
  /** Whether the engine has tracked every block that the vault is missing. */
  readonly isKnown: boolean;
  readonly status: CourierStatus;
  /** The current order, which may change between points. */
  readonly order: () => Pick<RecoveryOrder, "objectiveSeconds" | "consistency" | "group">;
  /** Called when the status has changed. */
  readonly onChanged: () => void;
  readonly onKept: () => void;
  /** Receives the memory snapshots that come with some segments. */
  readonly memory: Pick<MemoryProducer, "take">;
  readonly comparison: Pick<ScheduledComparison, "advance">;
};

const LOOK_MS = 1_000;

/** What has to be copied from the disks: marked granules, or whatever differs at the vault. */
type Copied = LoadedMarks | "everything";

export const openPointStream = (
  { vault, status }: Pick<PointProducer, "vault" | "status">,
  ended: AbortSignal,
): PointStream =>
  new PointStream({
    send: async (parts) => {
      ended.throwIfAborted();
      await vault.send(parts);
      status.whenSent(parts.reduce((sum, part) => sum + part.byteLength, 0));
    },
  });

/** Runs until either connection fails, and throws that error. */
export async function makePoints(making: PointProducer): Promise<never> {
  const { source, status, onChanged } = making;
  const stream = openPointStream(making, source.ended);
  const clockStepMs = watchClockStep();
  let mustCompare = !making.isKnown;
  let isCopied = false;
  /** Asks for a freeze or a group cut only if the next segment can become a point. */
  const planNext = (): CutWish => (mustCompare || isCopied ? {} : planWish(making));
  making.ahead.planWish = (): CutWish | undefined =>
    mustCompare || isCopied || source.ended.aborted || status.state !== "current" ? undefined : planNext();
  for (;;) {
    if (!isCopied) {
      await awaitCut(making);
    }
    const { wish, piece: cutting } = making.ahead.take(planNext());
    const piece = await cutting;
    status.whenWished(wish, piece, readNow());
    // Set before anything is awaited: a segment that is cut ahead of the copy cannot complete it.
    isCopied = mustCompare || piece.marks !== null;
    status.state = mustCompare ? "comparing" : isCopied ? "copying" : "current";
    if (isCopied) {
      await catchUp(making, piece, mustCompare, stream);
      mustCompare = false;
    } else {
      await sendLog(making, piece, stream);
      await endPoint(making, piece, stream);
      if (clockStepMs() !== 0) {
        // The vault computes the age of points from the clock reading in the hello.
        throw new CourierFailure({ code: "SourceGone" }, "the clock of this node was set; reconnecting to the vault");
      }
    }
    onChanged();
  }
}

async function sendLog(
  { disks, status, onChanged }: PointProducer,
  { log }: SourcePiece,
  stream: PointStream,
): Promise<void> {
  status.whenCut(log?.bytes ?? 0, readNow());
  onChanged();
  if (log !== null) {
    await shipLog({ log, space: new DiskSpace(disks), stream, onDone: status.whenDone });
  }
}

/**
 * Sends a segment that needs a copy, and those that are cut meanwhile. Afterwards the vault is missing only the next segment.
 */
async function catchUp(
  making: PointProducer,
  first: SourcePiece,
  mustCompare: boolean,
  stream: PointStream,
): Promise<void> {
  const { source, status, memory } = making;
  /** What the next pass has to copy. */
  const pending: LoadedMarks[] = [];
  const sendPiece = async (piece: SourcePiece): Promise<void> => {
    memory.take(piece, undefined);
    await sendLog(making, piece, stream);
    status.whenLogSent(readNow());
    source.releaseLog(piece.number);
    if (piece.marks !== null) {
      pending.push(await loadMarks(piece.marks, pending.pop()));
    }
  };
  const drainLog = async (): Promise<void> => {
    if (isCutUrgent(status.backlog)) {
      await stream.flush(); // The log is newer than what was read, so it has to arrive later.
      await sendPiece(await source.cut());
    }
  };
  status.whenCopyBegins(status.backlog.markedBytes);
  await sendPiece(mustCompare ? { ...first, marks: null } : first);
  if (mustCompare) {
    await shipDisks(making, "everything", stream, drainLog);
  }
  for (let marks = pending.pop(); marks !== undefined; marks = pending.pop()) {
    await shipDisks(making, marks, stream, drainLog);
  }
}

async function awaitCut(making: PointProducer): Promise<void> {
  const { ahead, source, vault, status, order } = making;
  const ended = AbortSignal.any([source.ended, vault.ended]);
  for (;;) {
    ended.throwIfAborted();
    if (status.state === "current" && status.move === undefined) {
      await making.comparison.advance();
    }
    const dueMs = decideCutWaitMs(status.viewCut(order().objectiveSeconds, readNow()));
    const waitMs = status.isLastKept ? LOOK_MS : dueMs;
    if (waitMs === 0 || ahead.isCut || findFreezePatience(making) !== undefined) {
      return;
    }
    await sleep(Math.min(waitMs, LOOK_MS), ended);
  }
}

/** During a planned move the guest is paused, so it cannot be frozen or cut with its group. */
function planWish(making: PointProducer): CutWish {
  const { objectiveSeconds, group } = making.order();
  if (making.status.move !== undefined) {
    return {};
  }
  return {
    frozenWithinMs: findFreezePatience(making),
    togetherWithinMs: group === undefined ? undefined : decideGroupPatienceMs(objectiveSeconds),
  };
}

/**
 * Returns how long the next cut may wait for a freeze, or undefined if none is wanted. None is wanted when blocks have
 * to be copied first, because that takes longer than a guest may be frozen.
 */
function findFreezePatience({ status, order }: PointProducer): number | undefined {
  const { objectiveSeconds, consistency = "Crash" } = order();
  const mustCopy = status.backlog.markedBytes > 0 || status.newestPoint === null;
  return mustCopy || status.move !== undefined
    ? undefined
    : decideFreezePatienceMs({ ...status.viewFreeze(readNow()), consistency, objectiveSeconds });
}

export async function shipDisks(
  { vault, disks, status }: Pick<PointProducer, "vault" | "disks" | "status">,
  copied: Copied,
  stream: PointStream,
  betweenReads?: () => Promise<void>,
): Promise<void> {
  status.whenCopyBegins(
    copied === "everything" ? disks.reduce((sum, { bytes }) => sum + bytes, 0) : countMarks(copied) * MARKED_BYTES,
  );
  const mayHaveSome = copied === "everything" || status.mayHaveParts;
  for (const [disk, source] of disks.entries()) {
    const all = { first: 0, count: Math.ceil(source.bytes / MARKED_BYTES) };
    await shipDisk({
      disk,
      source,
      runs: copied === "everything" ? [all] : listRuns(copied[disk] ?? new Uint8Array(), 0),
      stream,
      askHashes: mayHaveSome ? (run) => vault.askHashes(disk, run) : undefined,
      onDone: status.whenCopied,
      betweenReads,
    });
  }
}

async function endPoint(
  { source, vault, status, order, onKept, memory }: PointProducer,
  piece: SourcePiece,
  stream: PointStream,
): Promise<void> {
  const { number, atMs, epoch, freeze, together, lastOf } = piece;
  const id = randomUUID();
  const kind = freeze?.isFrozen === true ? "Application" : "Crash";
  const [name, size] = [order().group, together?.groupSize ?? null];
  const group = name === undefined || size === null ? undefined : { name, size };
  source.offer(number, id);
  const kept = await vault.endPoint({
    tag: "pointEnd",
    id,
    atMs,
    epoch,
    kind,
    lastOf,
    ...(group === undefined ? {} : { group }),
    ...stream.takeTotals(),
  });
  source.tellKept(number, id);
  const now = readNow();
  status.whenHeard(kept, now);
  status.whenKept(id, now);
  status.lastKeptOf = lastOf;
  onKept();
  memory.take(piece, id);
}
