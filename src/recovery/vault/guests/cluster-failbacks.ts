/**
 * Failback of guests that were recovered in a cluster. The cluster's courier appends points to the guest's original
 * series, so the layers record the changes, and the source site reads them as for a guest that ran here
 * (planned-moves.ts).
 *
 *   Sending     the courier compares the cluster's disks with the latest point, and sends the differences
 *   Copying     the site syncs its disks to the latest point while the guest runs; repeated if much was written meanwhile
 *   Stopping    the guest is paused in the cluster, and its last point is in transit
 *   Finishing   the site syncs its disks to that point
 *   Returned    the site has confirmed the point and owns the guest again; it stays paused in the cluster permanently
 *   Overtaken   the guest was restarted or given back meanwhile; it stays paused in the cluster permanently
 *
 * The operator repeats its request every few seconds, and each request runs the next step that is due. Every step is
 * one update of the guest's record, except Stopping: if this process exits then, the guest resumes in the cluster and
 * is paused again.
 */
import { formatAge } from "../../../lib/age.ts";
import { formatSize } from "../../../lib/size.ts";
import {
  findClusterFailback,
  findActiveFailback,
  withClusterFailback,
  withFailbackCancelled,
} from "./cluster-failback-record.ts";
import type { ClusterFailback, GuestRecord, FailbackOffer } from "./guest-record.ts";
import { awaitLastPoint, MOVE_MS_MAX, recordFailback, FAILBACK_POLL_VALID_MS } from "./planned-moves.ts";
import type { StoredPoint } from "../store/stored-point.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { VaultRefusal } from "./vault-refusal.ts";
import type { FailbackProgress, ClusterFailbackRequest } from "../../../replication/core/journal/recovery-spec.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { isFirmwareDisk } from "../../../lib/firmware-image.ts";

/** With a larger backlog, the site gets another point while the guest runs. */
const BACKLOG_BYTES_MAX = 32 * 1024 * 1024;
/** A guest that writes faster than the WAN link can replicate would never be stopped without this limit. */
const ROUNDS_MAX = 4;

type Stop = { readonly controller: AbortController; readonly done: Promise<void> };

const refuse = (message: string): never => {
  throw new VaultRefusal("NotAllowed", message);
};

export class ClusterFailbacks {
  readonly #stops = new Map<VaultGuest, Stop>();
  /** The time at which a failback last failed to get its final point, by uid. */
  readonly #failedAtMs = new Map<string, number>();
  /** The baseline of the guest's `readBytes` for each failback, by uid. */
  readonly #readBefore = new Map<string, number>();
  /** Hosts need a while to poll a vault that has just started. */
  readonly #startedAtMs = Date.now();

  /** Starts or continues the failback. Throws a {@link VaultRefusal} with the remedy. */
  async advance(guest: VaultGuest, request: Omit<ClusterFailbackRequest, "tag" | "guest">): Promise<FailbackProgress> {
    if (findClusterFailback(guest.record, request.uid) === undefined) {
      await this.#begin(guest, request);
    }
    const active = findActiveFailback(guest.record);
    if (active?.uid === request.uid && active.left === undefined && !this.#stops.has(guest)) {
      await this.#runStep(guest, active);
    }
    return this.#getProgress(guest, request.uid);
  }

  /**
   * Resumes the guest in the cluster, unless its site already owns it or it was started elsewhere. A failback that never started
   * cannot start afterwards.
   */
  async cancel(guest: VaultGuest, uid: string): Promise<FailbackProgress> {
    const wasActive = findActiveFailback(guest.record)?.uid === uid;
    await guest.updateRecord((record) => {
      const failback = findClusterFailback(record, uid) ?? { ...NEVER_STARTED, uid, at: new Date().toISOString() };
      const isUnchanged = failback.end !== undefined || isOvertaken(record, uid);
      return isUnchanged ? record : withFailbackCancelled(record, failback);
    });
    if (wasActive && findClusterFailback(guest.record, uid)?.end === "CalledOff") {
      await this.#resumeInCluster(guest);
      guest.log.warn({ uid }, "failback cancelled; the VM continues in its cluster");
    }
    return this.#getProgress(guest, uid);
  }

  /** Called when the guest's site reports that its disks hold that point. */
  async confirmFailbackPoint(guest: VaultGuest, point: number): Promise<void> {
    const offered = guest.record.start?.returning;
    guest.recordContact(); // The site boots the guest before its courier connects.
    await guest.updateRecord((record) => {
      const [active, { start }] = [findActiveFailback(record), record];
      const offer = start?.returning;
      if (active === undefined || start === null || offer?.number !== point) {
        return refuse(`${guest.name} is no longer failing back to point ${point}`);
      }
      const failback = { ...active, readBytes: this.#countRead(guest, active) };
      if (offer.isAhead !== true) {
        return withClusterFailback({ ...record, start: null }, { ...failback, heldPoints: [], end: "Returned" });
      }
      return withClusterFailback(record, { ...failback, heldPoints: [offer.id], arrivedPoint: point });
    });
    if (offered !== undefined && offered.isAhead !== true) {
      const returned = guest.record.clusterReturns?.findLast(({ end }) => end === "Returned");
      await recordFailback(guest, offered, returned?.readBytes ?? 0);
    }
  }

  /** Resumes the guests that are paused for their last point. */
  async close(): Promise<void> {
    await Promise.all([...this.#stops.keys()].map((guest) => this.#abortStop(guest)));
  }

  async #begin(guest: VaultGuest, request: Omit<ClusterFailbackRequest, "tag" | "guest">): Promise<void> {
    const { uid, site, generation, by, disks } = request;
    await guest.updateRecord((record) => {
      if (findClusterFailback(record, uid) !== undefined) {
        return record;
      }
      assertInCluster(record, request);
      // The cluster may have abandoned an earlier failback of the same start while this vault was unreachable.
      const earlier = findActiveFailback(record);
      const newest = guest.points.slice(0, 1);
      const [at, afterPoint, heldPoints] = [
        new Date().toISOString(),
        newest[0]?.number ?? 0,
        newest.map(({ id }) => id),
      ];
      const failback = { uid, site, generation, by, at, disks, afterPoint, heldPoints, roundsCount: 0, readBytes: 0 };
      return withClusterFailback(earlier === undefined ? record : withFailbackCancelled(record, earlier), failback);
    });
    this.#readBefore.set(uid, guest.readBytes);
    await this.#resumeInCluster(guest);
    guest.log.warn({ by, uid }, "failback from a cluster to the source site requested");
  }

  async #resumeInCluster(guest: VaultGuest): Promise<void> {
    await this.#abortStop(guest);
    await guest.disconnectCourier(new VaultRefusal("NotAllowed", `the failback of ${guest.name} was cancelled`));
  }

  async #abortStop(guest: VaultGuest): Promise<void> {
    const stop = this.#stops.get(guest);
    stop?.controller.abort();
    await stop?.done;
  }

  async #runStep(guest: VaultGuest, active: ClusterFailback): Promise<void> {
    const offered = findIntactOffer(guest);
    // An unreachable site is not offered a point, so that `--give-back` remains possible.
    if (!isSitePolling(guest) || (offered !== undefined && active.arrivedPoint !== offered.number)) {
      return;
    }
    const newer = guest.points.filter(
      ({ number, damage }) => damage === undefined && number > (offered?.number ?? active.afterPoint),
    );
    const isBacklogLarge = newer.reduce((sum, { bytes }) => sum + bytes, 0) > BACKLOG_BYTES_MAX;
    if (offered === undefined || (isBacklogLarge && active.roundsCount < ROUNDS_MAX)) {
      return offerPreCopy(guest, active, newer[0]);
    }
    this.#beginStop(guest, active);
  }

  #beginStop(guest: VaultGuest, active: ClusterFailback): void {
    if (!guest.isConnected || this.#isBackingOff(active)) {
      return;
    }
    const controller = new AbortController();
    const done = this.#stop(guest, active, controller.signal)
      .catch((error: unknown) => {
        this.#failedAtMs.set(active.uid, Date.now());
        guest.log.warn({ error }, "the VM continues in its cluster for now");
      })
      .finally(() => {
        guest.endMove(active.uid);
        this.#stops.delete(guest);
      });
    this.#stops.set(guest, { controller, done });
  }

  async #stop(guest: VaultGuest, { uid, by }: ClusterFailback, signal: AbortSignal): Promise<void> {
    const last = guest.beginMove(by, `it is failing back to ${guest.record.site}`);
    const location = guest.findLocation(uid) ?? undefined;
    const point = await awaitLastPoint(last, signal);
    if (point === undefined) {
      return refuse("its last point did not arrive");
    }
    const offer = { number: point.number, id: point.id, by, since: location?.at ?? point.at };
    await guest.updateRecord((record) => {
      const active = findActiveFailback(record);
      return active?.uid === uid ? withOffer(record, { ...active, left: location }, offer) : record;
    });
  }

  /** After a failed stop, the guest runs for as long as it was paused. */
  #isBackingOff({ uid }: ClusterFailback): boolean {
    return elapsedSince(this.#failedAtMs.get(uid) ?? -Infinity, Date.now()) < MOVE_MS_MAX;
  }

  #countRead(guest: VaultGuest, { uid, readBytes }: ClusterFailback): number {
    // The guest's counter starts with this process, whereas the failback's stored counter survives restarts.
    const before = this.#readBefore.get(uid) ?? -readBytes;
    this.#readBefore.set(uid, before);
    return guest.readBytes - before;
  }

  #getProgress(guest: VaultGuest, uid: string): FailbackProgress {
    const failback = findClusterFailback(guest.record, uid);
    if (failback === undefined || failback.end !== undefined) {
      return { phase: failback?.end ?? "CalledOff", readBytes: failback?.readBytes ?? 0 };
    }
    if (isOvertaken(guest.record, uid)) {
      return { phase: "Overtaken", readBytes: failback.readBytes };
    }
    const phase = this.#findPhase(guest, failback);
    return { phase, readBytes: this.#countRead(guest, failback), obstacle: this.#findBlocker(guest, failback, phase) };
  }

  #findPhase(guest: VaultGuest, { left: location, afterPoint }: ClusterFailback): FailbackProgress["phase"] {
    if (location !== undefined) {
      return "Finishing";
    }
    if (this.#stops.has(guest)) {
      return "Stopping";
    }
    return guest.points.some(({ number }) => number > afterPoint) ? "Copying" : "Sending";
  }

  #findBlocker(guest: VaultGuest, failback: ClusterFailback, phase: FailbackProgress["phase"]): string | undefined {
    const { site } = guest.record;
    if (phase === "Sending" || phase === "Stopping") {
      return undefined;
    }
    if (phase === "Finishing" && findIntactOffer(guest) === undefined) {
      return "the VM's last point is damaged on the vault's disk: cancel the failback and start it again";
    }
    if (this.#isBackingOff(failback)) {
      return (
        `the VM's last point did not arrive, so it keeps running for ${formatAge(MOVE_MS_MAX)} before it is stopped again: ` +
        "check that its nodes can reach the quorum and the vault"
      );
    }
    if (!isSitePolling(guest) && elapsedSince(this.#startedAtMs, Date.now()) > FAILBACK_POLL_VALID_MS) {
      return (
        `no host of ${site} is polling for ${guest.name}: check that an agent there has this VM and can reach the vault, and ` +
        "that its whenSuperseded is Stop"
      );
    }
    return failback.arrivedPoint === undefined ? formatDiskMismatch(guest, failback) : undefined;
  }
}

const NEVER_STARTED = {
  site: "",
  generation: 0,
  by: "",
  disks: [],
  afterPoint: 0,
  heldPoints: [],
  roundsCount: 0,
  readBytes: 0,
};

function isOvertaken(record: GuestRecord, uid: string): boolean {
  const failback = findClusterFailback(record, uid);
  return failback !== undefined && failback.end === undefined && findActiveFailback(record) !== failback;
}

/** The site cannot read a damaged point, so the next intact one is offered in its place. */
function findIntactOffer({ record, damagedPoints }: VaultGuest): FailbackOffer | undefined {
  const offered = record.start?.returning;
  return offered !== undefined && damagedPoints.includes(offered.number) ? undefined : offered;
}

const isSitePolling = ({ failbackPolledAtMs }: VaultGuest): boolean =>
  elapsedSince(failbackPolledAtMs, Date.now()) <= FAILBACK_POLL_VALID_MS;

function withOffer(record: GuestRecord, failback: ClusterFailback, offer: FailbackOffer): GuestRecord {
  const { start } = record;
  return withClusterFailback({ ...record, start: start && { ...start, returning: offer } }, failback);
}

async function offerPreCopy(guest: VaultGuest, active: ClusterFailback, point: StoredPoint | undefined): Promise<void> {
  if (point === undefined) {
    return;
  }
  const offer = { number: point.number, id: point.id, by: active.by, since: new Date().toISOString(), isAhead: true };
  await guest.updateRecord((record) =>
    findActiveFailback(record) === active
      ? withOffer(record, { ...active, roundsCount: active.roundsCount + 1 }, offer)
      : record,
  );
}

/** Only the cluster that started the guest last has its current data. */
function assertInCluster(
  record: GuestRecord,
  { uid, generation }: Pick<ClusterFailbackRequest, "uid" | "generation">,
): void {
  if (uid === record.guest.uid) {
    throw new VaultRefusal("BadRequest", "a failback needs its own uid, not that of the VM");
  }
  if (record.start?.generation !== generation || record.start.run !== null) {
    refuse(
      `${formatOvertaken(record)}: to send this copy there anyway, give it a DRPolicy to a vault there and move it`,
    );
  }
}

const formatOvertaken = ({ start, site, guest }: GuestRecord): string =>
  start === null ? `${guest.name} is at its site, ${site}` : `${start.by} started ${guest.name} again at ${start.at}`;

/** The site cannot report why it accepts no point, so this names the usual cause: a missing or undersized disk. */
function formatDiskMismatch(
  { points, record: { site } }: VaultGuest,
  { heldPoints }: ClusterFailback,
): string | undefined {
  const before = points.find(({ id }) => heldPoints.includes(id))?.disks;
  const mismatched = points[0]?.disks.find(
    ({ id, bytes }) => !isFirmwareDisk(id) && bytes > (before?.find((disk) => disk.id === id)?.bytes ?? 0),
  );
  return before === undefined || mismatched === undefined
    ? undefined
    : `disk ${mismatched.id} is new or has grown: ${site} can accept the VM once it has such a disk of ${mismatched.bytes} bytes ` +
        `(${formatSize(mismatched.bytes)}) or more; a cluster extends an image if its volume has the space`;
}
