/**
 * Planned moves without data loss: to this host, or back to the source site.
 *
 *   move       a dry run checks that QEMU launches here; then the source pauses the guest and sends its last point,
 *              and the guest starts here from that point
 *   failback   the source site incrementally syncs its disks to a point of the guest's writes here, while the guest runs;
 *              then the guest stops here, the rest is synced, and it starts there
 *
 * One field decides where the guest runs: `start` in its record. It is written when the guest is about to run here, and
 * removed when its site has all of its data. So after any interruption the same command resumes the work.
 */
import { rm } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { formatAge } from "../../../lib/age.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { FailbackOffer, GuestRunRecord } from "./guest-record.ts";
import type { GuestStarts } from "./guest-starts.ts";
import type { StoredPoint } from "../store/stored-point.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { VaultRefusal } from "./vault-refusal.ts";
import { present } from "../../../lib/assert.ts";
import { checkPoint } from "./point-check.ts";
import { assertIntact } from "./point-selection.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

export type MoveRequest = {
  readonly by: string;
  readonly reason: string;
  readonly onProgress: (message: string) => void;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal;
};
export type VaultFailbackRequest = Omit<MoveRequest, "reason"> & {
  /** Powers the guest off instead of shutting it down. */
  readonly isForced: boolean;
  readonly patienceMs: number; // The shutdown timeout, named as in the control request.
  readonly allowsDamage?: boolean | undefined;
};

export type MovedGuest = { readonly run: GuestRunRecord; readonly bytes: number; readonly durationSeconds: number };
export type VaultFailbackResult = {
  /** The bytes transferred, out of the `diskBytes` that the guest's disks have. */
  readonly readBytes: number;
  readonly diskBytes: number;
  readonly durationSeconds: number;
};

/** If the last point has not arrived by then, the move is cancelled. */
export const MOVE_MS_MAX = 15 * 60_000;
/** The validity of a host's poll for the guest's location. Hosts poll every 20 s. */
export const FAILBACK_POLL_VALID_MS = 60_000;
/** When the other side of a pair takes over the sending of points, no courier is connected for a moment. */
const COURIER_CHANGE_MS = 15_000;
const POLL_INTERVAL_MS = 500;
const PROGRESS_INTERVAL_MS = 10_000;
const MOVE_FIX = "the VM stays at its site; repeat the move when the site has sent a full copy";
const FAILBACK_FIX = "restore the layer from a backup and run verify, or repeat failback with --allow-damaged";

/** An operator reads no progress, and retries after a disconnect. */
const UNATTENDED = { onProgress: (): void => undefined, signal: new AbortController().signal };

const refuse = (subcode: string, message: string): never => {
  throw new VaultRefusal("NotAllowed", message).withSubcode(subcode);
};
const secondsSince = (ms: number): number => Math.round((Date.now() - ms) / 100) / 10;

/** Resolves when a courier of the guest is connected, or the last one has been gone for longer than a change of couriers takes. */
async function awaitCourier(guest: VaultGuest): Promise<void> {
  const untilMs = monotonicMs() + COURIER_CHANGE_MS - (Date.now() - guest.lastSeenAtMs);
  while (!guest.isConnected && guest.record.start === null && monotonicMs() < untilMs) {
    await sleep(POLL_INTERVAL_MS);
  }
}

export class PlannedMoves {
  readonly #starts: GuestStarts;
  readonly #log: Log;
  readonly #moving = new Set<VaultGuest>();
  readonly #failbacks = new Map<VaultGuest, ActiveFailback>();
  /** For guests that still run here, the ids of the points that their sites have received by now. */
  readonly #arrived = new Set<string>();
  readonly #shutdown = new AbortController();
  /** For each failback, the guest's `readBytes` when it was requested. */
  readonly #readBefore = new WeakMap<FailbackOffer, number>();

  constructor(starts: GuestStarts, log: Log) {
    this.#starts = starts;
    this.#log = log;
  }

  /** Throws a {@link VaultRefusal} with the remedy; then the guest continues where it was. */
  async move(guest: VaultGuest, request: MoveRequest): Promise<MovedGuest> {
    await awaitCourier(guest);
    this.#assertMovable(guest);
    this.#moving.add(guest);
    try {
      request.onProgress(`${guest.name} keeps running while its launch is tested here`);
      const newest = present(guest.points[0], "a movable guest has a point");
      await this.#starts.dryRun(guest, newest);
      request.onProgress("checking the newest point against its hashes");
      await checkPoint(
        guest,
        (guest.points[0] ?? newest).number,
        AbortSignal.any([request.signal, this.#shutdown.signal]),
      );
      return await this.#executeMove(guest, request);
    } finally {
      guest.endMove();
      this.#moving.delete(guest);
    }
  }

  /**
   * Moves the guest to a cluster that reads its points from here. Resolves with the guest's generation when its last
   * point has arrived. It may be called again, for example by an operator that has restarted.
   */
  async moveToCluster(guest: VaultGuest, by: string, reason: string): Promise<number> {
    const { start } = guest.record;
    if (start?.isPlanned === true && start.run === null) {
      return start.generation;
    }
    await awaitCourier(guest);
    this.#assertMovable(guest);
    this.#moving.add(guest);
    try {
      const { point, durationSeconds } = await this.#stopAtSource(guest, { by, reason, ...UNATTENDED });
      const generation = await guest.supersede({ by, reason, run: null, isPlanned: true });
      const moved = { point: point.number, durationSeconds, bytes: point.bytes };
      await guest.history.add({ tag: "moved", at: new Date().toISOString(), by, reason, ...moved });
      return generation;
    } finally {
      guest.endMove();
      this.#moving.delete(guest);
    }
  }

  /**
   * Fails the guest back to its source site. Throws a {@link VaultRefusal} with the remedy. A client's disconnect does
   * not cancel the failback, and a repeated request attaches to it.
   */
  async failBack(guest: VaultGuest, request: VaultFailbackRequest): Promise<VaultFailbackResult> {
    const active = this.#failbacks.get(guest) ?? this.#startFailback(guest, request);
    active.listeners.add(request.onProgress);
    try {
      return await rejectOnAbort(active.done, request.signal);
    } finally {
      active.listeners.delete(request.onProgress);
    }
  }

  #startFailback(guest: VaultGuest, request: VaultFailbackRequest): ActiveFailback {
    const listeners = new Set([request.onProgress]);
    const onProgress = (message: string): void => {
      listeners.forEach((listener) => {
        listener(message);
      });
    };
    const done = this.#runFailback(guest, { ...request, onProgress }).finally(() => {
      this.#failbacks.delete(guest);
    });
    done.catch((error: unknown) => {
      guest.log.warn({ error }, "the failback did not complete");
    });
    const active = { done, listeners };
    this.#failbacks.set(guest, active);
    return active;
  }

  async #runFailback(guest: VaultGuest, request: VaultFailbackRequest): Promise<VaultFailbackResult> {
    assertCanFailBack(guest);
    if (request.allowsDamage === true) {
      await guest.updateRecord((record) => ({
        ...record,
        start: record.start && { ...record.start, returnsDamaged: true },
      }));
    }
    assertFailbackIntact(guest);
    await this.#awaitHost(guest, request);
    const readBefore = guest.readBytes;
    await this.#preCopy(guest, request);
    const known = guest.record.start?.returning;
    // The run still exists, so a point of it that was damaged since is recreated.
    const isFinal = known !== undefined && known.isAhead !== true && !guest.damagedPoints.includes(known.number);
    const offer = isFinal ? known : await this.#stopAndCommit(guest, request);
    this.#readBefore.set(offer, readBefore);
    await this.#awaitSite(guest, offer, request);
    const diskBytes = guest.record.disks.reduce((sum, { bytes }) => sum + bytes, 0);
    const durationSeconds = secondsSince(Date.parse(offer.since));
    return { readBytes: guest.readBytes - readBefore, diskBytes, durationSeconds };
  }

  /** Right after a move, the guest's hosts have not polled for it yet. */
  async #awaitHost(guest: VaultGuest, { patienceMs: timeoutMs, onProgress }: VaultFailbackRequest): Promise<void> {
    const { site } = guest.record;
    const deadlineMs = monotonicMs() + Math.min(timeoutMs, FAILBACK_POLL_VALID_MS);
    const isSitePolling = (): boolean => elapsedSince(guest.failbackPolledAtMs, Date.now()) <= FAILBACK_POLL_VALID_MS;
    if (!isSitePolling()) {
      onProgress(`waiting for a host of ${site} to poll for ${guest.name}`);
    }
    while (!isSitePolling()) {
      if (monotonicMs() >= deadlineMs) {
        const message = `no host of ${site} is polling for ${guest.name}`;
        refuse(
          "NoHost",
          `${message}: check that an agent there has this VM and can reach the vault, then repeat the command`,
        );
      }
      await sleep(POLL_INTERVAL_MS);
      this.#shutdown.signal.throwIfAborted();
    }
  }

  /** Sends most of what the guest has written here while it still runs. */
  async #preCopy(guest: VaultGuest, request: VaultFailbackRequest): Promise<void> {
    if (guest.record.start?.returning !== undefined) {
      return;
    }
    const files = await this.#starts.snapshotDisks(guest).catch((error: unknown) => {
      guest.log.warn({ error }, "cannot snapshot the disks of the running VM: all changes will be sent after it stops");
      return undefined;
    });
    const base = guest.record.start?.run?.point;
    if (files === undefined || base === undefined) {
      return;
    }
    request.onProgress(`sending the changes of ${guest.name} while it keeps running`);
    const { number, id } = await guest.commitRun({ base, files });
    const offer = { number, id, by: request.by, since: new Date().toISOString(), isAhead: true };
    await this.#offer(guest, offer, true);
    await this.#awaitSite(guest, offer, request);
  }

  /** Allows the site to sync its disks to that point. */
  async #offer(guest: VaultGuest, offer: FailbackOffer, shouldRun: boolean): Promise<void> {
    await guest.updateRecord((record) => {
      const { start } = record;
      if (start?.run?.isWanted !== shouldRun) {
        throw new VaultRefusal("NotAllowed", `${guest.name} was started or stopped here in the meantime`);
      }
      return { ...record, start: { ...start, returning: offer } };
    });
    this.#log.info({ guest: guest.name, point: offer.number }, "offered a failback point to the source site");
  }

  /** Called when the guest's site reports that its disks hold that point. */
  async confirmFailbackPoint(guest: VaultGuest, point: number): Promise<void> {
    const { start } = guest.record;
    if (start === null) {
      return; // The site is retrying because our first response was lost.
    }
    const { returning: offer, run } = start;
    const restarted = `${guest.name} is not failing back to point ${point}: it was started here again`;
    if (offer?.number !== point) {
      return refuse("Restarted", restarted);
    }
    if (offer.isAhead === true) {
      this.#arrived.add(offer.id);
      return;
    }
    guest.recordContact(); // The site boots the guest before its courier connects.
    await guest.updateRecord((record) =>
      record.start?.returning?.id === offer.id ? { ...record, start: null } : refuse("Restarted", restarted),
    );
    const readBytes = guest.readBytes - (this.#readBefore.get(offer) ?? guest.readBytes);
    await recordFailback(guest, offer, readBytes);
    if (run !== null) {
      await rm(run.directory, { recursive: true, force: true }); // The point has all of it.
    }
  }

  /** Interrupts the failbacks in progress. They resume when requested again. */
  close(): void {
    this.#shutdown.abort(
      new VaultRefusal("NotAllowed", "the vault is shutting down; repeat the command when it is running again"),
    );
  }

  #assertMovable(guest: VaultGuest): void {
    const { start } = guest.record;
    if (start !== null) {
      const isHere = this.#starts.stateOf(guest) !== undefined;
      refuse(
        "AlreadyStarted",
        isHere
          ? `${guest.name} is already running here`
          : `${guest.name} was started by ${start.by} at ${start.at}: use start`,
      );
    }
    if (this.#moving.has(guest)) {
      refuse("MoveInProgress", `${guest.name} is already being moved`);
    }
    if (!guest.isConnected) {
      const silence = formatAge(Date.now() - guest.lastSeenAtMs);
      refuse(
        "SiteSilent",
        `the site of ${guest.name} has been silent for ${silence}: fix the WAN link, or use start if the site is lost`,
      );
    }
    if (guest.points.length === 0) {
      refuse("NoPoint", `${guest.name} has no recovery point yet: wait for the first one`);
    }
    assertIntact(guest, guest.points[0]?.number, MOVE_FIX);
  }

  async #executeMove(guest: VaultGuest, request: MoveRequest): Promise<MovedGuest> {
    const { by, reason } = request;
    const { point } = await this.#stopAtSource(guest, request);
    const run = await this.#starts.start(guest, { from: point, by, reason, isForced: true, isPlanned: true });
    const durationSeconds = secondsSincePause(guest, point);
    const moved = { point: point.number, durationSeconds, bytes: point.bytes };
    await guest.history.add({ tag: "moved", at: new Date().toISOString(), by, reason, ...moved });
    return { run, bytes: point.bytes, durationSeconds };
  }

  /** Resolves with the guest's last point. Until `endMove` it is paused at its site. */
  async #stopAtSource(
    guest: VaultGuest,
    { by, reason, onProgress, signal }: MoveRequest,
  ): Promise<{ readonly point: StoredPoint; readonly durationSeconds: number }> {
    const last = guest.beginMove(by, reason);
    onProgress(`waiting for ${guest.record.site} to stop ${guest.name} and send the remaining changes`);
    guest.log.warn({ by, reason }, "planned move to this site requested");
    const point = await awaitLastPoint(last, signal);
    if (point === undefined) {
      return refuse(
        signal.aborted ? "Cancelled" : "TimedOut",
        signal.aborted
          ? "the move was cancelled; the VM continues at its site"
          : `its last point did not arrive within ${formatAge(MOVE_MS_MAX)}: the VM continues at its site; check the hosts there for the cause`,
      );
    }
    assertIntact(guest, point.number, MOVE_FIX);
    return { point, durationSeconds: secondsSincePause(guest, point) };
  }

  /** Resolves when all of the guest's writes here are in a point. */
  async #stopAndCommit(guest: VaultGuest, request: VaultFailbackRequest): Promise<FailbackOffer> {
    const { by, isForced, patienceMs: timeoutMs, onProgress } = request;
    if (this.#starts.stateOf(guest) !== undefined) {
      onProgress(`${guest.name} is ${isForced ? "powered off" : "shut down"} here`);
      await this.#starts.stop(guest, { by, isForced, patienceMs: timeoutMs, givesBack: false });
    }
    const since = new Date().toISOString();
    const { run, returning: preCopyOffer } = guest.record.start ?? {};
    if (run === undefined || run === null) {
      return refuse("AlreadyReturned", `${guest.name} was given back meanwhile`);
    }
    onProgress("creating a recovery point from its changes");
    const { point: base, disks, cuts = [] } = run;
    const { number, id } = await guest.commitRun({ base, files: [...cuts, disks], committedAs: preCopyOffer?.id });
    const offer = { number, id, by, since };
    await this.#offer(guest, offer, false);
    return offer;
  }

  /** Resolves when its site has the point. */
  async #awaitSite(guest: VaultGuest, offer: FailbackOffer, { onProgress }: VaultFailbackRequest): Promise<void> {
    const { name, record } = guest;
    const readBefore = guest.readBytes;
    let reportedAtMs = Date.now();
    onProgress(`${record.site} is syncing its disks to point ${offer.number}`);
    for (;;) {
      this.#shutdown.signal.throwIfAborted();
      const { start } = guest.record;
      if (start === null || this.#arrived.delete(offer.id)) {
        return;
      }
      if (start.returning?.id !== offer.id) {
        refuse("Restarted", `${name} was started here again: the failback is cancelled`);
      }
      if (start.returnsDamaged !== true) {
        assertIntact(guest, offer.number, "repeat failback, which creates a new point of the VM's disks");
      }
      if (elapsedSince(reportedAtMs, Date.now()) >= PROGRESS_INTERVAL_MS) {
        reportedAtMs = Date.now();
        onProgress(`${((guest.readBytes - readBefore) / 2 ** 20).toFixed(1)} MiB transferred`);
      }
      await sleep(POLL_INTERVAL_MS);
    }
  }
}

/** Records a completed failback in the guest's history and log. `readBytes` is its transfer size. */
export async function recordFailback(guest: VaultGuest, offer: FailbackOffer, readBytes: number): Promise<void> {
  const { number: point, by, since } = offer;
  await guest.history.add({
    tag: "returned",
    at: new Date().toISOString(),
    by,
    reason: "",
    point,
    bytes: readBytes,
    durationSeconds: secondsSince(Date.parse(since)),
  });
  guest.log.warn({ by, point, readBytes }, "failback completed");
}

type ActiveFailback = {
  readonly done: Promise<VaultFailbackResult>;
  readonly listeners: Set<(message: string) => void>;
};

/** The seconds since the guest was paused at its source. */
const secondsSincePause = (guest: VaultGuest, { at }: StoredPoint): number =>
  secondsSince(Date.parse(at) - guest.record.sourceAheadMs);

function assertCanFailBack(guest: VaultGuest): void {
  const { start, site } = guest.record;
  if (start === null) {
    return refuse("NotStarted", `${guest.name} is at its site, ${site}`);
  }
  if (start.run === null) {
    const message = `${guest.name} was started in a cluster by ${start.by}, and the vault does not have its current data`;
    refuse("StartedInCluster", `${message}: fail it back from there, with kubectl twinrun recovery failback`);
  }
}

function assertFailbackIntact(guest: VaultGuest): void {
  const { start } = guest.record;
  if (start?.returnsDamaged !== true) {
    assertIntact(guest, start?.run?.point, FAILBACK_FIX);
  }
}

/** Rejects when the client disconnects. */
async function rejectOnAbort<Result>(done: Promise<Result>, signal: AbortSignal): Promise<Result> {
  const { promise, reject } = Promise.withResolvers<never>();
  const onAbort = (): void => reject(signal.reason as Error);
  signal.addEventListener("abort", onAbort);
  try {
    return await Promise.race([done, promise]);
  } finally {
    signal.removeEventListener("abort", onAbort);
  }
}

/** Undefined after a timeout, or when the client disconnects. */
export async function awaitLastPoint(
  last: Promise<StoredPoint>,
  signal: AbortSignal,
): Promise<StoredPoint | undefined> {
  const deadline = AbortSignal.any([signal, AbortSignal.timeout(MOVE_MS_MAX)]);
  const { promise, resolve } = Promise.withResolvers<undefined>();
  const onAbort = (): void => resolve(undefined);
  deadline.addEventListener("abort", onAbort);
  try {
    return deadline.aborted ? undefined : await Promise.race([last, promise]);
  } finally {
    deadline.removeEventListener("abort", onAbort);
  }
}
