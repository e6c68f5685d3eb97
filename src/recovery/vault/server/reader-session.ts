/** Server side of the session with a reader that recovers guests elsewhere (recovery/core/wire/vault-wire.ts). */
import {
  encodeVaultMessage,
  type FromVault,
  type ToVault,
  VAULT_PAYLOAD_BYTES_MAX,
  type VaultFrameParts,
  SHORT_LIST_POINTS_MAX,
} from "../../core/wire/vault-wire.ts";
import { streamPart } from "../guests/point-stream.ts";
import { streamDifference, streamHashes } from "./failback-session.ts";
import { summarizeStoredGuest } from "../guests/guest-summary.ts";
import type { VaultGuest } from "../guests/vault-guest.ts";
import { VaultRefusal } from "../guests/vault-refusal.ts";
import {
  type ClusterTest,
  FULL_LIST_POINTS_MAX,
  type StoredGuest,
  type FailbackProgress,
  type ClusterFailbackRequest,
  type StartRef,
} from "../../../replication/core/journal/recovery-spec.ts";
import { assertIntact } from "../guests/point-selection.ts";
import { assertStartNotPending } from "../guests/start-confirmation.ts";
import type { PointReader } from "../store/point-reader.ts";
import type { SiteSnapshotRequest } from "./snapshot-session.ts";

/** The vault's services for a reader, restricted to its permissions. */
export interface ReaderHost {
  /** Lists the guests of the reader's own site, or all guests for an operator. */
  listGuests(): readonly VaultGuest[];
  /** The uid by which this reader knows the guest. */
  uidOf(guest: VaultGuest): string;
  /** True if the user has agreed that this reader gets damaged data. */
  allowsDamage(guest: VaultGuest): boolean;
  /**
   * True if the reader may see the guest's machine and its list of points, or with `point` read that one. An operator
   * always may; a site only the point of a failback or of a restore.
   */
  mayRead(guest: VaultGuest, point?: number): boolean;
  /** Only for an operator; throws a {@link VaultRefusal} otherwise. Resolves with the guest's new generation. */
  recordRemoteStart(guest: VaultGuest, request: RemoteStartRequest): Promise<number>;
  /** Protects a point from retention for a while. Only for an operator; throws a {@link VaultRefusal} otherwise. */
  pin(guest: VaultGuest, point: number): Promise<void>;
  /** Records a test that a cluster has made. Only for an operator; throws a {@link VaultRefusal} otherwise. */
  recordTest(guest: VaultGuest, test: ClusterTest): Promise<void>;
  /** Reports that the disks at the guest's site hold that point. Throws a {@link VaultRefusal} for other readers. */
  confirmFailbackPoint(guest: VaultGuest, point: number): Promise<void>;
  /** Advances or cancels a failback from a cluster. Only for an operator; throws a {@link VaultRefusal} otherwise. */
  advanceFailback(
    guest: VaultGuest,
    request: ClusterFailbackRequest | FailbackCancelRequest,
  ): Promise<FailbackProgress>;
  /** Only for the guest's own site; throws a {@link VaultRefusal} otherwise. */
  serveSnapshots(guest: VaultGuest, request: SiteSnapshotRequest): Promise<FromVault>;
  /** Reports that the vault once released the guest's site from that start. */
  recordRelease(guest: VaultGuest, released: StartRef): Promise<void>;
  /** The guest that the reader's cluster fails back under this uid. The reader may only query its location. */
  findFailback(uid: string): VaultGuest | undefined;
}

export type RemoteStartRequest = Extract<ToVault, { readonly tag: "startWanted" }>;
type FailbackCancelRequest = Extract<ToVault, { readonly tag: "returnCalledOff" }>;
type GuestsRequest = Extract<ToVault, { readonly tag: "guestsWanted" }>;
type LocationRequest = Extract<ToVault, { readonly tag: "siteWanted" }>;
type ReadRequest = Extract<ToVault, { readonly tag: "readWanted" }>;
type OpenPoint = {
  readonly guest: string;
  readonly point: number;
  readonly reader: PointReader;
  readonly release: () => void;
};

/** The most guests that a list on the wire may have. */
const GUESTS_MAX = 1_024;

/** False in a vault that was replaced, or restored from an older backup. A cancelled move has not raised the generation. */
const hasRecordOf = ({ record }: VaultGuest, { generation, at }: StartRef): boolean =>
  record.generation >= generation || record.movesBegunAt?.includes(at) === true;

export class ReaderSession {
  readonly #host: ReaderHost;
  /** Resolves when the connection has drained. */
  readonly #send: (parts: VaultFrameParts) => Promise<void>;
  /** The point that was read last, which is kept open from one part to the next. */
  #open: OpenPoint | undefined;

  constructor(host: ReaderHost, send: (parts: VaultFrameParts) => Promise<void>) {
    this.#host = host;
    this.#send = send;
  }

  async respond(message: ToVault | FromVault): Promise<void> {
    if (message.tag === "guestsWanted") {
      return this.#send(encodeVaultMessage({ tag: "guests", guests: this.#listGuests(message) }));
    }
    if (message.tag === "readWanted") {
      return this.#read(message);
    }
    if (message.tag === "startWanted") {
      const generation = await this.#host.recordRemoteStart(this.#find(message.guest), message);
      return this.#send(encodeVaultMessage({ tag: "started", generation }));
    }
    if (message.tag === "pinWanted") {
      await this.#host.pin(this.#find(message.guest), message.point);
      return this.#send(encodeVaultMessage({ tag: "pinned" }));
    }
    if (message.tag === "tested") {
      await this.#host.recordTest(this.#find(message.guest), message);
      return this.#send(encodeVaultMessage({ tag: "testNoted" }));
    }
    if (message.tag === "returnWanted" || message.tag === "returnCalledOff") {
      const progress = await this.#host.advanceFailback(this.#find(message.guest), message);
      return this.#send(encodeVaultMessage({ tag: "returnProgress", ...progress }));
    }
    if (message.tag === "snapshotsWanted" || message.tag === "restoreWanted") {
      return this.#send(encodeVaultMessage(await this.#host.serveSnapshots(this.#find(message.guest), message)));
    }
    return this.#respondToSite(message);
  }

  /** Responds to a site whose guest is elsewhere or failing back. A cluster also requests differences. */
  async #respondToSite(message: ToVault | FromVault): Promise<void> {
    if (message.tag === "siteWanted") {
      return this.#sendLocation(message);
    }
    if (message.tag === "returned") {
      const guest = this.#find(message.guest);
      assertStartNotPending(guest);
      await this.#host.confirmFailbackPoint(guest, message.point);
      return this.#send(encodeVaultMessage({ tag: "site", elsewhere: guest.findLocation() }));
    }
    if (message.tag === "differenceWanted" || message.tag === "pointHashesWanted") {
      const { reader } = await this.#openPoint(message.guest, message.point);
      const frames =
        message.tag === "differenceWanted" ? streamDifference(reader, message) : streamHashes(reader, message);
      return this.#sendAll(this.#find(message.guest), frames);
    }
    throw new VaultRefusal("BadRequest", `unexpected message ${message.tag} from a reader`);
  }

  async #sendLocation({ guest: uid, takesBack: canFailBack, superseded, released }: LocationRequest): Promise<void> {
    const failingBack = this.#host.findFailback(uid);
    if (failingBack !== undefined) {
      assertStartNotPending(failingBack);
      return this.#send(encodeVaultMessage({ tag: "site", elsewhere: failingBack.findLocation(uid) }));
    }
    const guest = this.#find(uid);
    await (released && this.#host.recordRelease(guest, released));
    assertStartNotPending(guest);
    const location = guest.findLocation();
    if (location !== null) {
      guest.recordContact();
    } else if (superseded !== undefined && !hasRecordOf(guest, superseded)) {
      throw new VaultRefusal(
        "NotFound",
        `this vault has no record of generation ${superseded.generation} of ${guest.name}`,
      );
    }
    if (canFailBack) {
      guest.failbackPolledAtMs = Date.now();
    }
    return this.#send(encodeVaultMessage({ tag: "site", elsewhere: location }));
  }

  async #sendAll(guest: VaultGuest, frames: AsyncIterable<VaultFrameParts>): Promise<void> {
    for await (const parts of frames) {
      guest.readBytes += parts.reduce((sum, part) => sum + part.byteLength, 0);
      await this.#send(parts);
    }
  }

  async end(): Promise<void> {
    const open = this.#open;
    this.#open = undefined;
    await open?.reader.close().catch(() => undefined);
    open?.release();
  }

  #find(uid: string): VaultGuest {
    const guest = this.#host.listGuests().find((each) => this.#host.uidOf(each) === uid);
    if (guest === undefined) {
      throw new VaultRefusal("NotFound", `there is no VM with the uid ${uid}, or it belongs to another site`);
    }
    return guest;
  }

  /** Messages have a size limit, so a long list has fewer points per guest: request one by name to get them all. */
  #listGuests({ name, uid, point = Infinity }: GuestsRequest): readonly StoredGuest[] {
    const readable = this.#host.listGuests().filter((guest) => this.#host.mayRead(guest));
    const guests = readable.filter(
      (guest) => (name === null || guest.name === name) && (uid === undefined || this.#host.uidOf(guest) === uid),
    );
    // The manifests of many VMs of one name would not fit. A reader requests the one that it needs by uid.
    const omitted = guests.length > 1 ? { manifest: undefined } : {};
    const limit = name !== null ? FULL_LIST_POINTS_MAX : SHORT_LIST_POINTS_MAX;
    for (let pointsMax = limit; ; pointsMax = Math.floor(pointsMax / 2)) {
      const list = guests.slice(0, GUESTS_MAX).map((guest) => {
        const points = guest.points.filter(({ number }) => number <= point);
        const stored = summarizeStoredGuest({ record: guest.record, points }, pointsMax, name !== null);
        return { ...stored, guest: { ...stored.guest, ...omitted, uid: this.#host.uidOf(guest) } };
      });
      if (Buffer.byteLength(JSON.stringify(list)) < VAULT_PAYLOAD_BYTES_MAX.message - 64) {
        return list;
      }
      if (pointsMax === 0) {
        throw new VaultRefusal("BadRequest", `${guests.length} VMs do not fit into one reply: select one by its uid`);
      }
    }
  }

  async #read({ guest, point, disk, offset, bytes }: ReadRequest): Promise<void> {
    const { reader } = await this.#openPoint(guest, point);
    for await (const parts of streamPart(reader, disk, { offset, bytes })) {
      await this.#send(parts);
    }
    await this.#send(encodeVaultMessage({ tag: "readEnd" }));
  }

  async #openPoint(uid: string, point: number): Promise<OpenPoint> {
    const guest = this.#find(uid);
    if (!this.#host.mayRead(guest, point)) {
      throw new VaultRefusal(
        "NotAllowed",
        `a site may read only the point of a failback or of a restore: ${guest.name} is not failing back to point ${point}, and no grant for it is valid`,
      );
    }
    const allowsDamage = this.#host.allowsDamage(guest);
    if (!allowsDamage) {
      assertIntact(guest, point, "recover from another point");
    }
    if (this.#open?.guest === uid && this.#open.point === point) {
      return this.#open;
    }
    await this.end();
    const { store, release } = await guest.store.acquire();
    try {
      this.#open = { guest: uid, point, reader: await store.openPoint(point, { allowsDamage }), release };
      return this.#open;
    } catch (error) {
      release(error);
      throw error;
    }
  }
}
