/**
 * Courier state that outlives a session: points, vault status and link timing. It is the source of the report to the agent.
 */
import type { CourierReport, PointSummary, VaultHealthSummary } from "../../replication/core/journal/recovery-spec.ts";
import type { CutRequest, SourceSegment } from "../../replication/core/journal/source-port.ts";
import { monotonicClock } from "../../platform/telemetry/clock.ts";
import type { FromVault } from "../core/wire/vault-wire.ts";
import type { CourierFailure } from "./courier-failure.ts";
import {
  type Backlog,
  type CutView,
  findNeededMiBPerSecond,
  INITIAL_TRANSFER_ESTIMATE,
  updateTransferEstimate,
  type InFlightSegment,
} from "./cut-schedule.ts";
import type { FrozenPointView } from "./frozen-points.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

/** Durations use the monotonic clock, and the times of points the wall clock. */
export type Now = { readonly monotonicMs: number; readonly wallMs: number };

export const readNow = (): Now => ({ monotonicMs: monotonicClock.nowMs(), wallMs: Date.now() });

type Segment = Omit<InFlightSegment, "inFlightMs"> & {
  readonly cutAtMs: number;
  readonly endedAtMs: number | undefined;
};

type VaultUpdate = Pick<Extract<FromVault, { tag: "welcome" }>, "points" | "outlook" | "nowMs">;

const TOO_SOON = "the point was taken before that could be done";
const EMPTY_BACKLOG: Backlog = { loggedBytes: 0, markedBytes: 0 };

const isConclusive = (test: PointSummary["test"]): boolean => test !== undefined && test.isUnknown !== true;

export class CourierStatus {
  state: CourierReport["state"] = "connecting";
  /** The id of the newest point at the vault, as far as this courier knows. */
  newestPoint: string | null = null;
  /** Whether the vault may hold data of an unfinished point. */
  mayHavePartialPoint = true;
  /** The time of the move to the vault's site that is under way; undefined while there is none. */
  move: string | undefined;
  /** The move whose last point the vault has. */
  committedMove: string | undefined;
  /** The size of the next segment, as the engine reported it. */
  backlog: Backlog = EMPTY_BACKLOG;
  comparison: CourierReport["comparison"];
  requestedPoint: CourierReport["requestedPoint"];
  #points: readonly PointSummary[] = [];
  /** The times of the points whose memory the vault has. */
  #memoryTimes: ReadonlySet<string> = new Set();
  #vaultHealth: VaultHealthSummary = {};
  #clockSkewMs: number | null = null;
  #segment: Segment | undefined;
  /** The last log that was sent during the current copy. */
  #sentLog: Segment | undefined;
  /** Undefined while nothing has to be copied from the disks. */
  #copyBytes: number | undefined;
  #cutAtMs: number | undefined;
  /** Monotonic time that gives a lower bound for the newest point's age, in case the wall clock is set back. */
  #pointSinceMs: number | undefined;
  #estimate = INITIAL_TRANSFER_ESTIMATE;
  #sentBytes = 0;
  #freezeTriedAtMs = -Infinity;
  #notFrozen: CourierReport["notFrozen"];
  #notTogether: CourierReport["notTogether"];
  #failure: CourierFailure | undefined;

  onVaultUpdate({ points, outlook: vaultHealth = {}, nowMs }: VaultUpdate, now: Now): void {
    // A site's status has only "passed" and "failed". An inconclusive test must not look like a failure there.
    this.#points = points.map(({ test, ...point }) => (isConclusive(test) ? { ...point, test } : point));
    const { lastTest, ...others } = vaultHealth;
    this.#vaultHealth = isConclusive(lastTest) ? vaultHealth : others;
    this.#clockSkewMs = Math.round(nowMs - now.wallMs);
    this.#pointSinceMs ??= now.monotonicMs;
    this.#failure = undefined;
  }

  /** Records whether a requested freeze and group cut succeeded. */
  onCutResult(request: CutRequest, { freeze, together }: SourceSegment, { monotonicMs, wallMs }: Now): void {
    const at = new Date(wallMs).toISOString();
    if (request.frozenWithinMs !== undefined && freeze?.isPending !== true) {
      const { isFrozen, why } = freeze ?? { isFrozen: false, why: TOO_SOON };
      this.#freezeTriedAtMs = monotonicMs;
      this.#notFrozen = isFrozen ? undefined : { at, message: why };
    }
    this.#onGroupResult(request, together, at);
  }

  #onGroupResult(request: CutRequest, together: SourceSegment["together"], at: string): void {
    const isAlone = request.togetherWithinMs !== undefined && (together?.groupSize ?? null) === null;
    this.#notTogether = isAlone ? { at, message: together?.why ?? TOO_SOON } : undefined;
  }

  /** Resets the freeze state when the spec no longer requests application-consistent points. */
  resetFreeze(): void {
    this.#freezeTriedAtMs = -Infinity;
    this.#notFrozen = undefined;
  }

  readonly onMemoryPoints = (points: readonly PointSummary[]): void => {
    this.#memoryTimes = new Set(points.map(({ at }) => at));
  };

  onCut(bytes: number, now: Now): void {
    const writtenForMs = this.#cutAtMs === undefined ? 0 : now.monotonicMs - this.#cutAtMs;
    this.#cutAtMs = now.monotonicMs;
    this.backlog = EMPTY_BACKLOG;
    this.#segment = { writtenForMs, cutAtMs: now.monotonicMs, endedAtMs: undefined, bytes, doneBytes: 0, sentBytes: 0 };
  }

  /** Ends the timing of a log that a copy follows. */
  onLogSent({ monotonicMs }: Now): void {
    this.#segment &&= { ...this.#segment, endedAtMs: monotonicMs };
    this.#sentLog = this.#segment?.bytes === 0 ? this.#sentLog : this.#segment;
  }

  onCopyStart(bytes: number): void {
    this.#copyBytes = bytes;
  }

  readonly onCopied = (bytes: number): void => {
    this.#copyBytes = Math.max(0, (this.#copyBytes ?? 0) - bytes);
  };

  /** Counts bytes of the log that were sent or skipped. */
  readonly onLogProgress = (bytes: number): void => {
    if (this.#segment !== undefined) {
      this.#segment = { ...this.#segment, doneBytes: this.#segment.doneBytes + bytes };
    }
  };

  onSent(bytes: number): void {
    this.#sentBytes += bytes;
    if (this.#segment?.endedAtMs === undefined && this.#segment !== undefined) {
      this.#segment = { ...this.#segment, sentBytes: this.#segment.sentBytes + bytes };
    }
  }

  onCommitted(point: string, now: Now): void {
    this.newestPoint = point;
    this.mayHavePartialPoint = false;
    this.#copyBytes = undefined;
    this.#sentLog = undefined;
    if (this.#segment !== undefined) {
      const { cutAtMs, bytes } = this.#segment;
      this.#segment = { ...this.#segment, endedAtMs: now.monotonicMs };
      this.#pointSinceMs = cutAtMs;
      this.#estimate = updateTransferEstimate(this.#estimate, { tookMs: now.monotonicMs - cutAtMs, bytes });
    }
  }

  /** Ends the session. The segment in flight will be sent again, and its timing is discarded. */
  onFailure(failure: CourierFailure): void {
    this.#failure = failure;
    this.mayHavePartialPoint ||= this.isSending;
    this.#segment = undefined;
    this.#copyBytes = undefined;
    this.#sentLog = undefined;
    this.#cutAtMs = undefined;
    this.move = undefined;
    this.state = failure.detail.code === "Superseded" ? "standsStill" : "connecting";
  }

  /** Whether a segment is in flight. */
  get isSending(): boolean {
    return this.#copyBytes !== undefined || (this.#segment !== undefined && this.#segment.endedAtMs === undefined);
  }

  /** Whether the vault has the final point of a planned move. */
  get isFinalPointCommitted(): boolean {
    return this.move !== undefined && this.move === this.committedMove;
  }

  viewCut(objectiveSeconds: number, now: Now): CutView {
    return {
      // During a move points are cut at once, so that the guest can start at the vault's site sooner.
      rpoMs: this.move === undefined ? objectiveSeconds * 1000 : 0,
      sinceCutMs: now.monotonicMs - (this.#cutAtMs ?? -Infinity),
      ageMs: this.#ageMs(now) ?? Infinity,
      backlog: this.backlog,
      estimate: this.#estimate,
    };
  }

  viewFreeze({ monotonicMs, wallMs }: Now): Pick<FrozenPointView, "points" | "sinceAttemptMs" | "nowMs"> {
    return { points: this.#points, sinceAttemptMs: monotonicMs - this.#freezeTriedAtMs, nowMs: wallMs };
  }

  report(objectiveSeconds: number, now: Now): CourierReport {
    const ageMs = this.#ageMs(now);
    const needed = this.#findRequiredBandwidth(objectiveSeconds, now);
    return {
      state: this.move === undefined ? this.state : "standsStill",
      points: this.#points.map((point) => (this.#memoryTimes.has(point.at) ? { ...point, hasMemory: true } : point)),
      ageSeconds: ageMs === null ? null : Math.round(ageMs / 100) / 10,
      backlogBytes: this.backlog.loggedBytes + this.backlog.markedBytes + this.#unsentBytes,
      sentBytes: this.#sentBytes,
      ...omitUndefined({ neededMiBPerSecond: needed, notFrozen: this.#notFrozen, notTogether: this.#notTogether }),
      ...this.#vaultHealth,
      ...omitUndefined({ comparison: this.comparison, requestedPoint: this.requestedPoint }),
      clockSkewMs: this.#clockSkewMs,
      ...this.#encodeProblem(needed),
    };
  }

  get #unsentBytes(): number {
    const { bytes = 0, doneBytes = 0 } = this.#segment ?? {};
    return Math.max(0, bytes - doneBytes) + (this.#copyBytes ?? 0);
  }

  #ageMs({ wallMs, monotonicMs }: Now): number | null {
    const [newest] = this.#points;
    return newest === undefined
      ? null
      : Math.max(wallMs - Date.parse(newest.at), monotonicMs - (this.#pointSinceMs ?? monotonicMs));
  }

  #findRequiredBandwidth(objectiveSeconds: number, now: Now): number | undefined {
    const segment = this.#sentLog ?? this.#segment;
    if (segment === undefined) {
      return undefined;
    }
    const objectiveMs = objectiveSeconds * 1000;
    // A log that is sent during a copy makes no point, however soon it arrives.
    const isLate = this.#sentLog !== undefined && (this.#ageMs(now) ?? Infinity) > objectiveMs;
    const inFlightMs = (segment.endedAtMs ?? now.monotonicMs) - segment.cutAtMs;
    return findNeededMiBPerSecond({ ...segment, inFlightMs }, isLate ? 0 : objectiveMs);
  }

  #encodeProblem(needed: number | undefined): Pick<CourierReport, "trouble"> {
    const { detail, message = "" } = this.#failure ?? {};
    if (detail !== undefined) {
      return detail.code === "SourceGone" ? {} : { trouble: { reason: detail.code, message } };
    }
    if (needed === undefined) {
      return {};
    }
    const advice =
      `the VM writes faster than the WAN link can replicate: ${needed} MiB/s is needed; ` +
      "points are sent as fast as possible; increase the link's or the policy's bandwidth, or raise the RPO";
    return { trouble: { reason: "LinkTooSlow", message: advice } };
  }
}
