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
 *   Overtaken   the guest was restarted or given back meanwhile; it is paused in the cluster until the failback is cancelled
 *
 * The operator repeats its request every few seconds, and each request runs the next step that is due. Every step is
 * one update of the guest's record, except Stopping: if this process exits then, the guest resumes in the cluster and
 * is paused again.
 */
import { writeAge } from "../../../lib/age.ts";
import { writeSize } from "../../../lib/size.ts";
import { findClusterReturn, findOpenReturn, withClusterReturn, withReturnCalledOff } from "./cluster-return-record.ts";
import { type ClusterReturn, type GuestRecord, type GuestReturn } from "./guest-record.ts";
import { awaitLastPoint, MOVE_MS_MAX, noteReturned, TAKES_BACK_MS } from "./planned-moves.ts";
import { type StoredPoint } from "../store/stored-point.ts";
import { type VaultGuest } from "./vault-guest.ts";
import { VaultRefusal } from "./vault-refusal.ts";
import { type ReturnProgress, type ReturnWanted } from "../../../replication/core/journal/recovery-order.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** With a larger backlog, the site gets another point while the guest runs. */
const LEFT_BYTES_MAX = 32 * 1024 * 1024;
/** A guest that writes faster than the WAN link can replicate would never be stopped without this limit. */
const ROUNDS_MAX = 4;

type Stop = { readonly giveUp: AbortController; readonly done: Promise<void> };

const refuse = (says: string): never => {
  throw new VaultRefusal("NotAllowed", says);
};

export class ClusterReturns {
  readonly #stops = new Map<VaultGuest, Stop>();
  /** The time at which a failback last failed to get its final point, by uid. */
  readonly #failedAtMs = new Map<string, number>();
  /** The baseline of the guest's `readBytes` for each failback, by uid. */
  readonly #readBefore = new Map<string, number>();
  /** Hosts need a while to poll a vault that has just started. */
  readonly #begunAtMs = Date.now();

  /** Starts or continues the failback. Throws a {@link VaultRefusal} with the remedy. */
  async advance(guest: VaultGuest, wanted: Omit<ReturnWanted, "tag" | "guest">): Promise<ReturnProgress> {
    if (findClusterReturn(guest.record, wanted.uid) === undefined) {
      await this.#open(guest, wanted);
    }
    const open = findOpenReturn(guest.record);
    if (open?.uid === wanted.uid && open.left === undefined && !this.#stops.has(guest)) {
      await this.#takeStep(guest, open);
    }
    return this.#describe(guest, wanted.uid);
  }

  /**
   * Resumes the guest in the cluster, unless its site already owns it. A failback that never started cannot start afterwards.
   */
  async callOff(guest: VaultGuest, uid: string, unlessOvertaken = false): Promise<ReturnProgress> {
    const wasOpen = findOpenReturn(guest.record)?.uid === uid;
    await guest.change((record) => {
      const own = findClusterReturn(record, uid) ?? { ...NEVER_BEGUN, uid, at: new Date().toISOString() };
      const isKept = own.end !== undefined || (unlessOvertaken && isOvertaken(record, uid));
      return isKept ? record : withReturnCalledOff(record, own);
    });
    if (wasOpen && findClusterReturn(guest.record, uid)?.end === "CalledOff") {
      await this.#letGoOn(guest);
      guest.log.warn({ uid }, "failback cancelled; the VM continues in its cluster");
    }
    return isOvertaken(guest.record, uid)
      ? { phase: "Overtaken", readBytes: findClusterReturn(guest.record, uid)?.readBytes ?? 0 }
      : this.#describe(guest, uid);
  }

  /** Called when the guest's site reports that its disks hold that point. */
  async takeBack(guest: VaultGuest, point: number): Promise<void> {
    const offered = guest.record.start?.returning;
    await guest.change((record) => {
      const [open, { start }] = [findOpenReturn(record), record];
      const returning = start?.returning;
      if (open === undefined || start === null || returning?.number !== point) {
        return refuse(`${guest.name} is no longer failing back to point ${point}`);
      }
      const own = { ...open, readBytes: this.#countRead(guest, open) };
      if (returning.isAhead !== true) {
        return withClusterReturn({ ...record, start: null }, { ...own, heldPoints: [], end: "Returned" });
      }
      return withClusterReturn(record, { ...own, heldPoints: [returning.id], arrivedPoint: point });
    });
    if (offered !== undefined && offered.isAhead !== true) {
      const returned = guest.record.clusterReturns?.findLast(({ end }) => end === "Returned");
      await noteReturned(guest, offered, returned?.readBytes ?? 0);
    }
  }

  /** Resumes the guests that are paused for their last point. */
  async close(): Promise<void> {
    await Promise.all([...this.#stops.keys()].map((guest) => this.#endStop(guest)));
  }

  async #open(guest: VaultGuest, wanted: Omit<ReturnWanted, "tag" | "guest">): Promise<void> {
    const { uid, site, generation, by, disks } = wanted;
    await guest.change((record) => {
      if (findClusterReturn(record, uid) !== undefined) {
        return record;
      }
      assertInCluster(record, wanted);
      // The cluster may have abandoned an earlier failback of the same start while this vault was unreachable.
      const earlier = findOpenReturn(record);
      const newest = guest.points.slice(0, 1);
      const [at, afterPoint, heldPoints] = [
        new Date().toISOString(),
        newest[0]?.number ?? 0,
        newest.map(({ id }) => id),
      ];
      const own = { uid, site, generation, by, at, disks, afterPoint, heldPoints, roundsCount: 0, readBytes: 0 };
      return withClusterReturn(earlier === undefined ? record : withReturnCalledOff(record, earlier), own);
    });
    this.#readBefore.set(uid, guest.readBytes);
    await this.#letGoOn(guest);
    guest.log.warn({ by, uid }, "failback from a cluster to the source site requested");
  }

  async #letGoOn(guest: VaultGuest): Promise<void> {
    await this.#endStop(guest);
    await guest.dismissCourier(new VaultRefusal("NotAllowed", `the failback of ${guest.name} was cancelled`));
  }

  async #endStop(guest: VaultGuest): Promise<void> {
    const stop = this.#stops.get(guest);
    stop?.giveUp.abort();
    await stop?.done;
  }

  async #takeStep(guest: VaultGuest, open: ClusterReturn): Promise<void> {
    const offered = findIntactOffer(guest);
    // An unreachable site is not offered a point, so that `--give-back` remains possible.
    if (!isSiteAsking(guest) || (offered !== undefined && open.arrivedPoint !== offered.number)) {
      return;
    }
    const newer = guest.points.filter(
      ({ number, damage }) => damage === undefined && number > (offered?.number ?? open.afterPoint),
    );
    const isMuchLeft = newer.reduce((sum, { bytes }) => sum + bytes, 0) > LEFT_BYTES_MAX;
    if (offered === undefined || (isMuchLeft && open.roundsCount < ROUNDS_MAX)) {
      return offerAhead(guest, open, newer[0]);
    }
    this.#beginStop(guest, open);
  }

  #beginStop(guest: VaultGuest, open: ClusterReturn): void {
    if (!guest.isConnected || this.#isResting(open)) {
      return;
    }
    const giveUp = new AbortController();
    const done = this.#stop(guest, open, giveUp.signal)
      .catch((error: unknown) => {
        this.#failedAtMs.set(open.uid, Date.now());
        guest.log.warn({ error }, "the VM continues in its cluster for now");
      })
      .finally(() => {
        guest.endMove(open.uid);
        this.#stops.delete(guest);
      });
    this.#stops.set(guest, { giveUp, done });
  }

  async #stop(guest: VaultGuest, { uid, by }: ClusterReturn, signal: AbortSignal): Promise<void> {
    const last = guest.beginMove(by, `it is failing back to ${guest.record.site}`);
    const left = guest.findOtherSite(uid) ?? undefined;
    const point = await awaitLastPoint(last, signal);
    if (point === undefined) {
      return refuse("its last point did not arrive");
    }
    const returning = { number: point.number, id: point.id, by, since: left?.at ?? point.at };
    await guest.change((record) => {
      const open = findOpenReturn(record);
      return open?.uid === uid ? withOffer(record, { ...open, left }, returning) : record;
    });
  }

  /** After a failed stop, the guest runs for as long as it was paused. */
  #isResting({ uid }: ClusterReturn): boolean {
    return elapsedSince(this.#failedAtMs.get(uid) ?? -Infinity, Date.now()) < MOVE_MS_MAX;
  }

  #countRead(guest: VaultGuest, { uid, readBytes }: ClusterReturn): number {
    // The guest's counter starts with this process, whereas the failback's stored counter survives restarts.
    const before = this.#readBefore.get(uid) ?? -readBytes;
    this.#readBefore.set(uid, before);
    return guest.readBytes - before;
  }

  #describe(guest: VaultGuest, uid: string): ReturnProgress {
    const own = findClusterReturn(guest.record, uid);
    if (own === undefined || own.end !== undefined) {
      return { phase: own?.end ?? "CalledOff", readBytes: own?.readBytes ?? 0 };
    }
    if (isOvertaken(guest.record, uid)) {
      return refuse(`${sayOvertaken(guest.record)}, so this failback has ended: cancel it to run the VM here as well`);
    }
    const phase = this.#findPhase(guest, own);
    return { phase, readBytes: this.#countRead(guest, own), obstacle: this.#findObstacle(guest, own, phase) };
  }

  #findPhase(guest: VaultGuest, { left, afterPoint }: ClusterReturn): ReturnProgress["phase"] {
    if (left !== undefined) {
      return "Finishing";
    }
    if (this.#stops.has(guest)) {
      return "Stopping";
    }
    return guest.points.some(({ number }) => number > afterPoint) ? "Copying" : "Sending";
  }

  #findObstacle(guest: VaultGuest, own: ClusterReturn, phase: ReturnProgress["phase"]): string | undefined {
    const { site } = guest.record;
    if (phase === "Sending" || phase === "Stopping") {
      return undefined;
    }
    if (phase === "Finishing" && findIntactOffer(guest) === undefined) {
      return "the VM's last point is damaged on the vault's disk: cancel the failback and start it again";
    }
    if (this.#isResting(own)) {
      return (
        `the VM's last point did not arrive, so it keeps running for ${writeAge(MOVE_MS_MAX)} before it is stopped again: ` +
        "check that its nodes can reach the quorum and the vault"
      );
    }
    if (!isSiteAsking(guest) && elapsedSince(this.#begunAtMs, Date.now()) > TAKES_BACK_MS) {
      return (
        `no host of ${site} is polling for ${guest.name}: check that an agent there has this VM and can reach the vault, and ` +
        "that its whenSuperseded is Stop"
      );
    }
    return own.arrivedPoint === undefined ? sayOtherDisks(guest, own) : undefined;
  }
}

const NEVER_BEGUN = {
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
  const own = findClusterReturn(record, uid);
  return own !== undefined && own.end === undefined && findOpenReturn(record) !== own;
}

/** The site cannot read a damaged point, so the next intact one is offered in its place. */
function findIntactOffer({ record, damagedPoints }: VaultGuest): GuestReturn | undefined {
  const offered = record.start?.returning;
  return offered !== undefined && damagedPoints.includes(offered.number) ? undefined : offered;
}

const isSiteAsking = ({ takesBackAtMs }: VaultGuest): boolean =>
  elapsedSince(takesBackAtMs, Date.now()) <= TAKES_BACK_MS;

function withOffer(record: GuestRecord, own: ClusterReturn, returning: GuestReturn): GuestRecord {
  const { start } = record;
  return withClusterReturn({ ...record, start: start && { ...start, returning } }, own);
}

async function offerAhead(guest: VaultGuest, open: ClusterReturn, point: StoredPoint | undefined): Promise<void> {
  if (point === undefined) {
    return;
  }
  const returning = { number: point.number, id: point.id, by: open.by, since: new Date().toISOString(), isAhead: true };
  await guest.change((record) =>
    findOpenReturn(record) === open
      ? withOffer(record, { ...open, roundsCount: open.roundsCount + 1 }, returning)
      : record,
  );
}

/** Only the cluster that started the guest last has its current data. */
function assertInCluster(record: GuestRecord, { uid, generation }: Pick<ReturnWanted, "uid" | "generation">): void {
  if (uid === record.guest.uid) {
    throw new VaultRefusal("BadRequest", "a failback needs its own uid, not that of the VM");
  }
  if (record.start?.generation !== generation || record.start.run !== null) {
    refuse(`${sayOvertaken(record)}: to send this copy there anyway, give it a DRPolicy to a vault there and move it`);
  }
}

const sayOvertaken = ({ start, site, guest }: GuestRecord): string =>
  start === null ? `${guest.name} is at its site, ${site}` : `${start.by} started ${guest.name} again at ${start.at}`;

/** The site cannot report why it accepts no point, so this names the usual cause: a missing or undersized disk. */
function sayOtherDisks({ points, record: { site } }: VaultGuest, { heldPoints }: ClusterReturn): string | undefined {
  const before = points.find(({ id }) => heldPoints.includes(id))?.disks;
  const other = points[0]?.disks.find(({ id, bytes }) => bytes > (before?.find((disk) => disk.id === id)?.bytes ?? 0));
  return before === undefined || other === undefined
    ? undefined
    : `disk ${other.id} is new or has grown: ${site} can accept the VM once it has such a disk of ${other.bytes} bytes ` +
        `(${writeSize(other.bytes)}) or more`;
}
