/**
 * Makes one recovery point after the other, for as long as both connections last.
 *
 * A piece of the engine's is cut when the next point is due. Its log is sent. Where it leaves something to copy, that is copied and
 * the next piece cut at once; where it does not, the vault has all that the guest had written when the piece was cut: a point.
 */
import { randomUUID } from "node:crypto";
import { type RecoveryOrder } from "../../replication/core/journal/recovery-order.ts";
import {
  type CutWish,
  type LoggedDisk,
  type MarksFile,
  type SourcePiece,
} from "../../replication/core/journal/source-port.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { type CourierStatus, type Now } from "./courier-status.ts";
import { type CutAhead } from "./cut-ahead.ts";
import { decideCutWaitMs } from "./cut-schedule.ts";
import { shipDisk } from "./disk-shipping.ts";
import { DiskSpace } from "./disk-space.ts";
import { decideFreezePatienceMs, decideGroupPatienceMs } from "./frozen-points.ts";
import { shipLog } from "./log-shipping.ts";
import { countMarks, MARKED_BYTES, readMarks } from "./marked-runs.ts";
import { type MemoryProducer } from "./memory-producer.ts";
import { PointStream } from "./point-stream.ts";
import { type SourceLink } from "./source-link.ts";
import { type VaultLink } from "./vault-link.ts";

export type PointProducer = {
  readonly source: SourceLink;
  readonly ahead: CutAhead;
  readonly vault: VaultLink;
  /** The disks as announced to the vault. */
  readonly disks: readonly LoggedDisk[];
  /** Whether the engine knows all that the vault lacks. */
  readonly isKnown: boolean;
  readonly status: CourierStatus;
  /** The current order, which may change between points. */
  readonly order: () => Pick<RecoveryOrder, "objectiveSeconds" | "consistency" | "group">;
  /** Called when the status has changed. */
  readonly onChanged: () => void;
  readonly onKept: () => void;
  /** Takes the memory that comes with some pieces. */
  readonly memory: Pick<MemoryProducer, "take">;
};

const LOOK_MS = 1_000;

export const readNow = (): Now => ({ monotonicMs: monotonicMs(), wallMs: Date.now() });

/** What has to be copied from the disks: marked granules, or whatever differs at the vault. */
type Copied = MarksFile | "everything" | null;

/** Ends by throwing what ended either connection. */
export async function makePoints(making: PointProducer): Promise<never> {
  const { source, vault, disks, status, onChanged } = making;
  const space = new DiskSpace(disks);
  const stream = new PointStream({
    send: async (parts) => {
      source.ended.throwIfAborted();
      await vault.send(parts);
      status.whenSent(parts.reduce((sum, part) => sum + part.byteLength, 0));
    },
  });
  let mustCompare = !making.isKnown;
  let isCopied = false;
  /** Asks for a freeze or a group cut only if the next piece can become a point. */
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
    const copied = mustCompare ? "everything" : piece.marks;
    status.whenCut((piece.log?.bytes ?? 0) + (await countBytes(making, copied)), readNow());
    status.state = mustCompare ? "comparing" : copied === null ? "current" : "copying";
    onChanged();
    if (piece.log !== null) {
      await shipLog({ log: piece.log, space, stream, onDone: status.whenDone });
    }
    if (copied === null) {
      await endPoint(making, piece, stream);
    } else {
      making.memory.take(piece, undefined);
      await copyDisks(making, copied, stream);
      mustCompare = false;
    }
    isCopied = copied !== null;
    onChanged();
  }
}

async function awaitCut(making: PointProducer): Promise<void> {
  const { ahead, source, vault, status, order } = making;
  const ended = AbortSignal.any([source.ended, vault.ended]);
  for (;;) {
    ended.throwIfAborted();
    const dueMs = decideCutWaitMs(status.viewCut(order().objectiveSeconds, readNow()));
    const waitMs = status.isLastKept ? LOOK_MS : dueMs;
    if (waitMs === 0 || ahead.isCut || findFreezePatience(making) !== undefined) {
      return;
    }
    await sleep(Math.min(waitMs, LOOK_MS), ended);
  }
}

/** A guest that moves to another site stands still: it can neither be frozen nor cut with others any more. */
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

async function countBytes({ disks }: PointProducer, copied: Copied): Promise<number> {
  if (copied === "everything") {
    return disks.reduce((sum, { bytes }) => sum + bytes, 0);
  }
  return copied === null ? 0 : (await countMarks(copied)) * MARKED_BYTES;
}

async function copyDisks(
  { vault, disks, status }: PointProducer,
  copied: MarksFile | "everything",
  stream: PointStream,
): Promise<void> {
  const mayHaveSome = copied === "everything" || status.mayHaveParts;
  for (const [disk, source] of disks.entries()) {
    const all = { first: 0, count: Math.ceil(source.bytes / MARKED_BYTES) };
    await shipDisk({
      disk,
      source,
      runs: copied === "everything" ? [all] : readMarks(copied, disk),
      stream,
      askHashes: mayHaveSome ? (run) => vault.askHashes(disk, run) : undefined,
      onDone: status.whenDone,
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
