/**
 * Guests that were recovered in a cluster, and go back to their site. The cluster's courier adds points to the very series that the
 * guest came from, so the layers know what has changed, and the site takes them as it takes those of a guest that ran here
 * (planned-moves.ts).
 *
 *   Sending     the courier compares the cluster's disks with the newest point, and sends what differs
 *   Copying     the site brings its disks to the newest point while the guest runs on; again if much was written meanwhile
 *   Stopping    the guest stands still in the cluster, and its last point is on its way
 *   Finishing   the site brings its disks to that point
 *   Returned    the site has said that it has it: the guest is its own again, and stands still in the cluster for good
 *   Overtaken   the guest was started anew or given back meanwhile, and stands still in the cluster until the return is called off
 *
 * The operator repeats its request every few seconds, and each request takes the next step that is due. Every step is one change of
 * the guest's record, except Stopping: if this process ends then, the guest goes on in the cluster and is stopped once more.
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

/** With more than this left to cross the line, the site gets another point while the guest runs. */
const LEFT_BYTES_MAX = 32 * 1024 * 1024;
/** A guest that writes faster than the line carries would never be stopped without this limit. */
const ROUNDS_MAX = 4;

type Stop = { readonly giveUp: AbortController; readonly done: Promise<void> };

const refuse = (says: string): never => {
  throw new VaultRefusal("NotAllowed", says);
};

export class ClusterReturns {
  readonly #stops = new Map<VaultGuest, Stop>();
  /** When the last point of a return has last failed to come, by the return's uid. */
  readonly #failedAtMs = new Map<string, number>();
  /** What to take from the guest's `readBytes` to get those of a return, by its uid. */
  readonly #readBefore = new Map<string, number>();
  /** Hosts need a while to ask a vault that has just started. */
  readonly #begunAtMs = Date.now();

  /** Begins the return or goes on with it. Throws a {@link VaultRefusal} with the remedy. */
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

  /** The guest goes on in the cluster, unless its site has it already. A return that never began cannot begin afterwards. */
  async callOff(guest: VaultGuest, uid: string, unlessOvertaken = false): Promise<ReturnProgress> {
    const wasOpen = findOpenReturn(guest.record)?.uid === uid;
    await guest.change((record) => {
      const own = findClusterReturn(record, uid) ?? { ...NEVER_BEGUN, uid, at: new Date().toISOString() };
      const isKept = own.end !== undefined || (unlessOvertaken && isOvertaken(record, uid));
      return isKept ? record : withReturnCalledOff(record, own);
    });
    if (wasOpen && findClusterReturn(guest.record, uid)?.end === "CalledOff") {
      await this.#letGoOn(guest);
      guest.log.warn({ uid }, "the guest's return is called off; it goes on in its cluster");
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
        return refuse(`${guest.name} does not return to point ${point} any more`);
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

  /** Guests that stand still for their last point go on. */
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
      // An earlier return of the same start was given up by the cluster while this vault did not answer.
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
    guest.log.warn({ by, uid }, "the guest is to return from a cluster to its site");
  }

  async #letGoOn(guest: VaultGuest): Promise<void> {
    await this.#endStop(guest);
    await guest.dismissCourier(new VaultRefusal("NotAllowed", `the return of ${guest.name} was called off`));
  }

  async #endStop(guest: VaultGuest): Promise<void> {
    const stop = this.#stops.get(guest);
    stop?.giveUp.abort();
    await stop?.done;
  }

  async #takeStep(guest: VaultGuest, open: ClusterReturn): Promise<void> {
    const offered = findIntactOffer(guest);
    // A site that is not there gets no point offered, so that it can still be given the guest back as it was.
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
        guest.log.warn({ error }, "the guest goes on in its cluster for now");
      })
      .finally(() => {
        guest.endMove(open.uid);
        this.#stops.delete(guest);
      });
    this.#stops.set(guest, { giveUp, done });
  }

  async #stop(guest: VaultGuest, { uid, by }: ClusterReturn, signal: AbortSignal): Promise<void> {
    const last = guest.beginMove(by, `it returns to ${guest.record.site}`);
    const left = guest.findOtherSite(uid) ?? undefined;
    const point = await awaitLastPoint(last, signal);
    if (point === undefined) {
      return refuse("its last point has not come");
    }
    const returning = { number: point.number, id: point.id, by, since: left?.at ?? point.at };
    await guest.change((record) => {
      const open = findOpenReturn(record);
      return open?.uid === uid ? withOffer(record, { ...open, left }, returning) : record;
    });
  }

  /** After a stop that came to nothing the guest runs for as long as it stood. */
  #isResting({ uid }: ClusterReturn): boolean {
    return elapsedSince(this.#failedAtMs.get(uid) ?? -Infinity, Date.now()) < MOVE_MS_MAX;
  }

  #countRead(guest: VaultGuest, { uid, readBytes }: ClusterReturn): number {
    // The guest's count begins with this process, and the return's count in the record goes on from the one before.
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
      return refuse(
        `${sayOvertaken(guest.record)}, so this return has ended: call it off to run the guest here as well`,
      );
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
      return "the guest's last point is damaged on the vault's disk: call the return off, and start it again";
    }
    if (this.#isResting(own)) {
      return (
        `the guest's last point has not come, so it runs on for ${writeAge(MOVE_MS_MAX)} before it is stopped again: ` +
        "see that its nodes reach the quorum and the vault"
      );
    }
    if (!isSiteAsking(guest) && elapsedSince(this.#begunAtMs, Date.now()) > TAKES_BACK_MS) {
      return (
        `no host of ${site} asks for ${guest.name}: see that an agent runs there with this guest and reaches the vault, and ` +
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

/** Only the cluster that has started the guest last has what it has written. */
function assertInCluster(record: GuestRecord, { uid, generation }: Pick<ReturnWanted, "uid" | "generation">): void {
  if (uid === record.guest.uid) {
    throw new VaultRefusal("BadRequest", "a return needs a uid of its own, and not that of the guest");
  }
  if (record.start?.generation !== generation || record.start.run !== null) {
    refuse(
      `${sayOvertaken(record)}: to send this copy there all the same, give it a DRPolicy to a vault there and move it`,
    );
  }
}

const sayOvertaken = ({ start, site, guest }: GuestRecord): string =>
  start === null
    ? `${guest.name} is at its site, ${site}`
    : `${start.by} has started ${guest.name} anew at ${start.at}`;

/** The site cannot tell the vault why it takes no point, so the usual reason is named: a disk that it has no room for. */
function sayOtherDisks({ points, record: { site } }: VaultGuest, { heldPoints }: ClusterReturn): string | undefined {
  const before = points.find(({ id }) => heldPoints.includes(id))?.disks;
  const other = points[0]?.disks.find(({ id, bytes }) => bytes > (before?.find((disk) => disk.id === id)?.bytes ?? 0));
  return before === undefined || other === undefined
    ? undefined
    : `disk ${other.id} is new or has grown: ${site} takes the guest once it has such a disk of ${other.bytes} bytes ` +
        `(${writeSize(other.bytes)}) or more`;
}
