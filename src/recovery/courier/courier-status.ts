/**
 * Courier state that outlives a session: points, vault status and link timing. It is the source of the report to the agent.
 */
import {
  type CourierReport,
  type PointSummary,
  type VaultOutlook,
} from "../../replication/core/journal/recovery-order.ts";
import { type CutWish, type SourcePiece } from "../../replication/core/journal/source-port.ts";
import { monotonicClock } from "../../platform/telemetry/clock.ts";
import { type FromVault } from "../core/wire/vault-wire.ts";
import { type CourierFailure } from "./courier-failure.ts";
import {
  type Backlog,
  type CutView,
  findNeededMiBPerSecond,
  FIRST_PACE,
  learnPace,
  type PieceOnLine,
} from "./cut-schedule.ts";
import { type FrozenPointView } from "./frozen-points.ts";

/** Durations use the monotonic clock, and the times of points the wall clock. */
export type Now = { readonly monotonicMs: number; readonly wallMs: number };

export const readNow = (): Now => ({ monotonicMs: monotonicClock.nowMs(), wallMs: Date.now() });

type Piece = Omit<PieceOnLine, "onLineForMs"> & { readonly cutAtMs: number; readonly endedAtMs: number | undefined };

type VaultNews = Pick<Extract<FromVault, { tag: "welcome" }>, "points" | "outlook" | "nowMs">;

const TOO_SOON = "the point was taken before that could be done";
const NOTHING: Backlog = { loggedBytes: 0, markedBytes: 0 };

const isVerdict = (test: PointSummary["test"]): boolean => test !== undefined && test.isUnknown !== true;

export class CourierStatus {
  state: CourierReport["state"] = "connecting";
  /** The id of the newest point at the vault, as far as this courier knows. */
  newestPoint: string | null = null;
  /** Whether the vault may hold data of an unfinished point. */
  mayHaveParts = true;
  /** The time of the move to the vault's site that is under way; undefined while there is none. */
  move: string | undefined;
  /** The move whose last point the vault has. */
  lastKeptOf: string | undefined;
  /** The size of the next segment, as the engine reported it. */
  backlog: Backlog = NOTHING;
  comparison: CourierReport["comparison"];
  #points: readonly PointSummary[] = [];
  /** The times of the points whose memory the vault has. */
  #memoryTimes: ReadonlySet<string> = new Set();
  #outlook: VaultOutlook = {};
  #clockSkewMs: number | null = null;
  #piece: Piece | undefined;
  /** The last log that was sent during the current copy. */
  #sentLog: Piece | undefined;
  /** Undefined while nothing has to be copied from the disks. */
  #copyBytes: number | undefined;
  #cutAtMs: number | undefined;
  /** Monotonic time that gives a lower bound for the newest point's age, in case the wall clock is set back. */
  #pointSinceMs: number | undefined;
  #pace = FIRST_PACE;
  #sentBytes = 0;
  #freezeTriedAtMs = -Infinity;
  #notFrozen: CourierReport["notFrozen"];
  #notTogether: CourierReport["notTogether"];
  #failure: CourierFailure | undefined;

  whenHeard({ points, outlook = {}, nowMs }: VaultNews, now: Now): void {
    // A site's status has only "passed" and "failed". An inconclusive test must not look like a failure there.
    this.#points = points.map(({ test, ...point }) => (isVerdict(test) ? { ...point, test } : point));
    const { lastTest, ...others } = outlook;
    this.#outlook = isVerdict(lastTest) ? outlook : others;
    this.#clockSkewMs = Math.round(nowMs - now.wallMs);
    this.#pointSinceMs ??= now.monotonicMs;
    this.#failure = undefined;
  }

  /** Records whether a requested freeze and group cut succeeded. */
  whenWished(wish: CutWish, { freeze, together }: SourcePiece, { monotonicMs, wallMs }: Now): void {
    const at = new Date(wallMs).toISOString();
    if (wish.frozenWithinMs !== undefined) {
      const { isFrozen, why } = freeze ?? { isFrozen: false, why: TOO_SOON };
      this.#freezeTriedAtMs = monotonicMs;
      this.#notFrozen = isFrozen ? undefined : { at, message: why };
    }
    const isAlone = wish.togetherWithinMs !== undefined && (together?.groupSize ?? null) === null;
    this.#notTogether = isAlone ? { at, message: together?.why ?? TOO_SOON } : undefined;
  }

  /** Forgets earlier attempts to freeze, for when the order no longer asks for frozen points. */
  forgetFreeze(): void {
    this.#freezeTriedAtMs = -Infinity;
    this.#notFrozen = undefined;
  }

  readonly whenMemoryHeard = (points: readonly PointSummary[]): void => {
    this.#memoryTimes = new Set(points.map(({ at }) => at));
  };

  whenCut(bytes: number, now: Now): void {
    const writtenForMs = this.#cutAtMs === undefined ? 0 : now.monotonicMs - this.#cutAtMs;
    this.#cutAtMs = now.monotonicMs;
    this.backlog = NOTHING;
    this.#piece = { writtenForMs, cutAtMs: now.monotonicMs, endedAtMs: undefined, bytes, doneBytes: 0, sentBytes: 0 };
  }

  /** Ends the timing of a log that a copy follows. */
  whenLogSent({ monotonicMs }: Now): void {
    this.#piece &&= { ...this.#piece, endedAtMs: monotonicMs };
    this.#sentLog = this.#piece?.bytes === 0 ? this.#sentLog : this.#piece;
  }

  whenCopyBegins(bytes: number): void {
    this.#copyBytes = bytes;
  }

  readonly whenCopied = (bytes: number): void => {
    this.#copyBytes = Math.max(0, (this.#copyBytes ?? 0) - bytes);
  };

  /** Counts bytes of the log that were sent or skipped. */
  readonly whenDone = (bytes: number): void => {
    if (this.#piece !== undefined) {
      this.#piece = { ...this.#piece, doneBytes: this.#piece.doneBytes + bytes };
    }
  };

  whenSent(bytes: number): void {
    this.#sentBytes += bytes;
    if (this.#piece?.endedAtMs === undefined && this.#piece !== undefined) {
      this.#piece = { ...this.#piece, sentBytes: this.#piece.sentBytes + bytes };
    }
  }

  whenKept(point: string, now: Now): void {
    this.newestPoint = point;
    this.mayHaveParts = false;
    this.#copyBytes = undefined;
    this.#sentLog = undefined;
    if (this.#piece !== undefined) {
      const { cutAtMs, bytes } = this.#piece;
      this.#piece = { ...this.#piece, endedAtMs: now.monotonicMs };
      this.#pointSinceMs = cutAtMs;
      this.#pace = learnPace(this.#pace, { tookMs: now.monotonicMs - cutAtMs, bytes });
    }
  }

  /** Ends the session. The segment in flight will be sent again, and its timing is discarded. */
  whenFailed(failure: CourierFailure): void {
    this.#failure = failure;
    this.mayHaveParts ||= this.isSending;
    this.#piece = undefined;
    this.#copyBytes = undefined;
    this.#sentLog = undefined;
    this.#cutAtMs = undefined;
    this.move = undefined;
    this.state = failure.detail.code === "Superseded" ? "standsStill" : "connecting";
  }

  /** Whether a segment is in flight. */
  get isSending(): boolean {
    return this.#copyBytes !== undefined || (this.#piece !== undefined && this.#piece.endedAtMs === undefined);
  }

  /** Whether the vault has the final point of a planned move. */
  get isLastKept(): boolean {
    return this.move !== undefined && this.move === this.lastKeptOf;
  }

  viewCut(objectiveSeconds: number, now: Now): CutView {
    return {
      // During a move points are cut at once, so that the guest can start at the vault's site sooner.
      objectiveMs: this.move === undefined ? objectiveSeconds * 1000 : 0,
      sinceCutMs: now.monotonicMs - (this.#cutAtMs ?? -Infinity),
      ageMs: this.#ageMs(now) ?? Infinity,
      backlog: this.backlog,
      pace: this.#pace,
    };
  }

  viewFreeze({ monotonicMs, wallMs }: Now): Pick<FrozenPointView, "points" | "triedForMs" | "nowMs"> {
    return { points: this.#points, triedForMs: monotonicMs - this.#freezeTriedAtMs, nowMs: wallMs };
  }

  report(objectiveSeconds: number, now: Now): CourierReport {
    const ageMs = this.#ageMs(now);
    const needed = this.#findNeeded(objectiveSeconds, now);
    return {
      state: this.move === undefined ? this.state : "standsStill",
      points: this.#points.map((point) => (this.#memoryTimes.has(point.at) ? { ...point, hasMemory: true } : point)),
      ageSeconds: ageMs === null ? null : Math.round(ageMs / 100) / 10,
      backlogBytes: this.backlog.loggedBytes + this.backlog.markedBytes + this.#unsentBytes,
      sentBytes: this.#sentBytes,
      ...(needed === undefined ? {} : { neededMiBPerSecond: needed }),
      ...(this.#notFrozen === undefined ? {} : { notFrozen: this.#notFrozen }),
      ...(this.#notTogether === undefined ? {} : { notTogether: this.#notTogether }),
      ...this.#outlook,
      ...(this.comparison === undefined ? {} : { comparison: this.comparison }),
      clockSkewMs: this.#clockSkewMs,
      ...this.#encodeTrouble(needed),
    };
  }

  get #unsentBytes(): number {
    const { bytes = 0, doneBytes = 0 } = this.#piece ?? {};
    return Math.max(0, bytes - doneBytes) + (this.#copyBytes ?? 0);
  }

  #ageMs({ wallMs, monotonicMs }: Now): number | null {
    const [newest] = this.#points;
    return newest === undefined
      ? null
      : Math.max(wallMs - Date.parse(newest.at), monotonicMs - (this.#pointSinceMs ?? monotonicMs));
  }

  #findNeeded(objectiveSeconds: number, now: Now): number | undefined {
    const piece = this.#sentLog ?? this.#piece;
    if (piece === undefined) {
      return undefined;
    }
    const objectiveMs = objectiveSeconds * 1000;
    // A log that is sent during a copy makes no point, however soon it arrives.
    const isLate = this.#sentLog !== undefined && (this.#ageMs(now) ?? Infinity) > objectiveMs;
    const onLineForMs = (piece.endedAtMs ?? now.monotonicMs) - piece.cutAtMs;
    return findNeededMiBPerSecond({ ...piece, onLineForMs }, isLate ? 0 : objectiveMs);
  }

  #encodeTrouble(needed: number | undefined): Pick<CourierReport, "trouble"> {
    const { detail, message = "" } = this.#failure ?? {};
    if (detail !== undefined) {
      return detail.code === "SourceGone" ? {} : { trouble: { reason: detail.code, message } };
    }
    if (needed === undefined) {
      return {};
    }
    const says =
      `the VM writes faster than the WAN link can replicate: ${needed} MiB/s is needed; ` +
      "points are sent as fast as possible; increase the link's or the policy's bandwidth, or raise the RPO";
    return { trouble: { reason: "LinkTooSlow", message: says } };
  }
}
