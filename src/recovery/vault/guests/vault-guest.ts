/**
 * A guest in a vault: its record, its store and its active courier. Its directory is named after its uid, inside that
 * of its site, so one site cannot address another's data.
 */
import { randomUUID } from "node:crypto";
import { dirname } from "node:path";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import {
  findClusterFailback,
  findActiveFailback,
  findClusterSupersession,
  listFailbackPoints,
} from "./cluster-failback-record.ts";
import type { GuestHistory } from "./guest-history.ts";
import {
  type DamageMark,
  describeNextPoint,
  guestAt,
  type GuestRecord,
  hasFailbackStarted,
  machineAt,
  manifestsOf,
  toStartLocation,
  writeGuestRecord,
} from "./guest-record.ts";
import { MemoryStore } from "./memory-store.ts";
import { OpenStore } from "./open-store.ts";
import type { GuestStore, StoreOptions } from "../store/guest-store.ts";
import type { StoredPoint, NewPoint, StoredDisk } from "../store/stored-point.ts";
import type { GuestLocation, RecoveredMachine } from "../../../replication/core/journal/recovery-spec.ts";
import { type Hello, formatSenderId, type PointArrival, type PointSink, type ActiveCourier } from "./point-sink.ts";
import { formatUnusualChange, findUnusualChange, updateChangeRate } from "./unusual-change.ts";
import { VaultRefusal } from "./vault-refusal.ts";
import { runNameOf } from "./guest-runs.ts";
import { markDamaged } from "./point-damage.ts";
import { monotonicMs, watchClockStep } from "../../../platform/telemetry/clock.ts";
import type { WrittenOverlays } from "../store/overlay-files.ts";
import {
  createGuestDirectory,
  type VaultGuestDirectory,
  loadGuestDirectory,
  NO_SENDER,
  recordFieldsOf,
  storeOf,
} from "./guest-directory.ts";
import { listValidPins, withPin } from "./point-pins.ts";
import { isSnapshotPoint } from "./snapshot-records.ts";
import { withRunTpm } from "./point-firmware.ts";

export type VaultGuestOptions = {
  readonly directory: string;
  readonly storeOptions: () => Omit<StoreOptions, "guest" | "log">;
  readonly log: Log;
};

/** The time after the last contact in which a lower term is still refused. The courier of the higher term may be reconnecting. */
const TERM_VALID_MS = 10 * 60_000;
const MOVES_MAX = 16;

export class VaultGuest implements PointSink {
  readonly directory: string;
  readonly store: OpenStore;
  readonly memory: MemoryStore;
  readonly history: GuestHistory;
  readonly log: Log;
  /** The key of its points, memory, runs and S3 copies. A VM that came before the vault had a key stays unencrypted. */
  readonly keyFile: string | undefined;
  /** The size of its points when last measured. */
  usedBytes: number;
  /** Null until there is enough history. */
  growthBytesPerDay: number | null = null;
  /** The time at which its site last reported being ready for a failback; milliseconds since 1970. */
  failbackPolledAtMs = -Infinity;
  /** Bytes of points that its site has read since this process started. */
  readBytes = 0;
  /** The site's other guests with this name: a guest that was created again has a new uid. */
  sameNameGuests: readonly VaultGuest[] = [];
  /** True while a run is being prepared, read into a point or removed. The record may not name that run yet. */
  isChangingRun = false;
  #record: GuestRecord;
  readonly #recordWrites = new SerialQueue();
  #courier: ActiveCourier | undefined;
  #term = 0;
  /** The uid in the hello of that term. A cluster that fails the guest back has a uid and terms of its own. */
  #termUid: string | undefined;
  #lastSeenAtMs: number;
  /** Monotonic times of the last contact and the newest point, or of loading. A clock that is set back makes neither newer. */
  #lastSeenUptimeMs = monotonicMs();
  #committedUptimeMs = monotonicMs();
  /** The step of this host's clock since `sourceAheadMs` was recorded. */
  #clockStepMs = watchClockStep();
  #move: { readonly site: GuestLocation; readonly onLastPoint: (point: StoredPoint) => void } | undefined;

  private constructor(
    { directory, storeOptions, log }: VaultGuestOptions,
    { record, points, memoryPoints, history, isEncrypted }: VaultGuestDirectory,
  ) {
    const { uid, name } = record.guest;
    this.history = history;
    this.directory = directory;
    this.log = log.child({ site: record.site, guest: name });
    this.keyFile = isEncrypted === false ? undefined : storeOptions().keyFile;
    this.#record = record;
    this.usedBytes = record.usedBytes;
    this.#lastSeenAtMs = Date.parse(record.heardAt);
    const options = (): StoreOptions => ({
      ...storeOptions(),
      keyFile: this.keyFile,
      guest: uid,
      disks: this.#record.disks,
      log: this.log,
      isNeeded: (id) =>
        this.memory.needs(id) ||
        isSnapshotPoint(this.#record, id, Date.now()) ||
        listFailbackPoints(this.#record).includes(id) ||
        listValidPins(this.#record, Date.now()).some((pinned) => pinned.id === id),
      isOverlayOpen: (path) =>
        this.isChangingRun || runNameOf(path) === undefined || dirname(path) === this.#record.start?.run?.directory,
      onDamage: (damage, store) => this.addDamage([{ ...damage, at: new Date().toISOString() }], store),
    });
    this.store = new OpenStore(storeOf(directory), points, options, this.log);
    this.memory = new MemoryStore({
      directory,
      points: memoryPoints,
      storeOptions: () => ({ ...storeOptions(), keyFile: this.keyFile, guest: uid, log: this.log }),
      hasPoint: (id) => this.points.some((point) => point.id === id),
      usedBytes: record.memoryBytes ?? 0,
      recordUsage: (memoryBytes) => this.updateRecord((before) => ({ ...before, memoryBytes })),
      log: this.log,
    });
  }

  static async load(options: VaultGuestOptions): Promise<VaultGuest> {
    return new VaultGuest(options, await loadGuestDirectory(options.directory));
  }

  static async create(
    options: VaultGuestOptions,
    site: string,
    hello: Hello,
    identity: Pick<GuestRecord, "operatorUid" | "sequence"> = {},
  ): Promise<VaultGuest> {
    return new VaultGuest(options, await createGuestDirectory(options.directory, site, hello, identity));
  }

  get record(): GuestRecord {
    return this.#record;
  }

  get name(): string {
    return this.#record.guest.name;
  }

  /** Unique within the site: the name, or `NAME@UID` once a newer guest has the same name. */
  get label(): string {
    return this.hasSuccessor ? `${this.name}@${this.#record.guest.uid}` : this.name;
  }

  get hasSuccessor(): boolean {
    const order = ({ record: { sequence = 0, firstHeardAt, guest } }: VaultGuest): string =>
      `${String(sequence).padStart(10, "0")} ${firstHeardAt} ${guest.uid}`;
    return this.sameNameGuests.some((other) => order(other) > order(this));
  }

  /** The points, the newest first. Those that are known to be damaged have `damage`. */
  get points(): readonly StoredPoint[] {
    return this.store.points.map((point) => markDamaged(this.#record, point));
  }

  /** The numbers of the points that are known to be damaged, the oldest first. */
  get damagedPoints(): readonly number[] {
    return this.points.flatMap(({ number, damage }) => (damage === undefined ? [] : [number])).reverse();
  }

  /** A user-facing message; undefined while the guest writes as usual. */
  get unusualChange(): string | undefined {
    const unusual = findUnusualChange(this.#record.changes, Date.now());
    return unusual && `${this.name} ${formatUnusualChange(unusual, this.points)}`;
  }

  get isConnected(): boolean {
    return this.#courier !== undefined;
  }

  /** The age of the newest point by this host's clock; without a point, the time since the first contact. */
  ageMs(nowMs: number): number {
    const [newest] = this.points;
    const { firstHeardAt, sourceAheadMs } = this.#record;
    const sinceMs =
      newest === undefined
        ? Date.parse(firstHeardAt)
        : Math.min(Date.parse(newest.at) - sourceAheadMs, Date.parse(newest.keptAt));
    return Math.max(nowMs - sinceMs, Math.floor(monotonicMs() - this.#committedUptimeMs));
  }

  /** The last contact with the guest's source; milliseconds since 1970, by this host's clock. */
  get lastSeenAtMs(): number {
    return Math.min(this.#lastSeenAtMs, Date.now() - Math.floor(monotonicMs() - this.#lastSeenUptimeMs));
  }

  recordContact(): void {
    this.#lastSeenAtMs = Date.now();
    this.#lastSeenUptimeMs = monotonicMs();
  }

  machineAt(point: number): RecoveredMachine {
    return machineAt(this.#record, point);
  }

  /** Updates are serialized. Resolves when this one is durable. */
  updateRecord(update: (record: GuestRecord) => GuestRecord): Promise<void> {
    return this.#recordWrites.run(async () => {
      const record = update(this.#record);
      if (record !== this.#record) {
        await writeGuestRecord(this.directory, record);
        this.#record = record;
      }
    });
  }

  /**
   * True if another site now runs the guest, so that its source must pause it. A source's certificate may be stolen, so
   * it can end this state only through a failback that was requested here.
   */
  get isSuperseded(): boolean {
    return this.#record.start !== null;
  }

  /**
   * The location that supersedes the peer using this uid (the source, or a cluster in failback), which must pause and
   * stop sending.
   */
  findSupersession(uid: string): GuestLocation | null {
    const failback = findClusterFailback(this.#record, uid);
    if (failback !== undefined) {
      return findClusterSupersession(this.#record, failback);
    }
    return this.isSuperseded ? this.findLocation() : null;
  }

  /**
   * The guest's location as reported to its source, or null if the source may run the guest. With the uid of a
   * failback, the same for that failback's cluster.
   */
  findLocation(uid = this.#record.guest.uid): GuestLocation | null {
    const { start } = this.#record;
    const failback = findClusterFailback(this.#record, uid);
    if (failback !== undefined) {
      return findClusterSupersession(this.#record, failback) ?? (failback.end === undefined ? this.#findMove() : null);
    }
    return start === null ? this.#findMove() : toStartLocation(start);
  }

  #findMove(): GuestLocation | null {
    return this.#move?.site ?? null;
  }

  /**
   * Starts a planned move by telling the source to pause the guest. Resolves with its last point. Until {@link endMove}
   * the guest runs nowhere else. The move is not persisted, so if this process exits, the guest resumes where it was.
   */
  beginMove(by: string, reason: string): Promise<StoredPoint> {
    const { promise, resolve } = Promise.withResolvers<StoredPoint>();
    const at = new Date().toISOString();
    const site = { generation: this.#record.generation + 1, by, reason, at, isPlanned: true };
    this.#move = { site, onLastPoint: resolve };
    this.updateRecord((record) => ({
      ...record,
      movesBegunAt: [...(record.movesBegunAt ?? []), at].slice(-MOVES_MAX),
    })).catch((error: unknown) => {
      this.log.error(
        { error },
        "cannot record the move; if it is cancelled, the VM may have to be released at its site",
      );
    });
    this.#courier?.sendLocation(site);
    return promise;
  }

  /** Notifies the peer using this uid that the guest has moved, or may resume there. */
  endMove(uid = this.#record.guest.uid): void {
    this.#move = undefined;
    if (this.#termUid !== uid) {
      return;
    }
    if (this.findSupersession(uid) === null) {
      this.#courier?.sendLocation(null);
    } else {
      this.#courier?.supersede();
    }
  }

  /** Resolves when the last write of the active courier has ended. */
  async disconnectCourier(refusal: VaultRefusal): Promise<void> {
    await this.#courier?.disconnect(refusal);
  }

  /**
   * Makes this the only active courier. The previous courier is disconnected, and its last write has ended when
   * this resolves. Throws a {@link VaultRefusal} if a courier with a higher term is connected, or was a moment ago.
   * Resolves with true if another courier sent before: a takeover may have rolled the guest back to before some of that
   * courier's last blocks.
   */
  async registerCourier(courier: ActiveCourier, hello: Hello): Promise<boolean> {
    const isRecent = this.#courier !== undefined || Date.now() - this.lastSeenAtMs < TERM_VALID_MS;
    if (hello.term < this.#term && isRecent && hello.guest.uid === this.#termUid) {
      throw new VaultRefusal(
        "StaleTerm",
        `a DR sender of term ${this.#term} sends the points of ${this.name}, not one of ${hello.term}`,
      );
    }
    const before = this.#courier;
    this.#courier = courier;
    this.#term = hello.term;
    this.#termUid = hello.guest.uid;
    this.recordContact();
    await before?.disconnect(new VaultRefusal("StaleTerm", `another DR sender now sends the points of ${this.name}`));
    if (this.#courier !== courier) {
      throw new VaultRefusal("StaleTerm", `another DR sender has connected for ${this.name} meanwhile`);
    }
    const isOther = this.#record.sender !== formatSenderId(hello);
    await this.updateRecord((record) => {
      const { uid } = hello.guest;
      const isOwn = uid === record.guest.uid;
      if (this.findSupersession(uid) !== null || (!isOwn && findActiveFailback(record)?.uid !== uid)) {
        throw new VaultRefusal("StaleTerm", `${this.name} was started elsewhere a moment ago`);
      }
      if (isOwn) {
        this.#clockStepMs = watchClockStep();
      }
      // The source site's description stays in effect, even if a cluster has changed the VM.
      return {
        ...record,
        manifests: manifestsOf(record),
        ...(isOwn ? recordFieldsOf(hello) : { disks: hello.disks }),
        heardAt: new Date().toISOString(),
      };
    });
    return isOther;
  }

  recordSender(hello: Hello): Promise<void> {
    const sender = formatSenderId(hello);
    return this.updateRecord((record) => (record.sender === sender ? record : { ...record, sender }));
  }

  unregisterCourier(courier: ActiveCourier): void {
    if (this.#courier === courier) {
      this.#courier = undefined;
    }
  }

  /** Protects the point from retention for an hour, across restarts. Throws a {@link VaultRefusal} if it is gone. */
  async pin(number: number): Promise<void> {
    const id = this.points.find((point) => point.number === number)?.id;
    if (id === undefined) {
      throw new VaultRefusal("NotFound", `${this.name} has no point ${number}; the vault may have merged it meanwhile`);
    }
    await this.updateRecord((record) => withPin(record, id, Date.now()));
  }

  /**
   * Stores marks of damage, in place of those in `replaced`. If new points would inherit the damage, the courier is disconnected.
   * When it is back it finds empty disks, and fills them.
   */
  async addDamage(
    marks: readonly DamageMark[],
    store: GuestStore,
    replaced: readonly DamageMark[] = [],
  ): Promise<void> {
    const isInherited = marks.some(
      ({ chain, healedPoint }) => healedPoint === undefined && store.chains.includes(chain),
    );
    const keyOf = ({ chain, fromPoint, healedPoint }: DamageMark): string => [chain, fromPoint, healedPoint].join();
    await this.updateRecord((record) => {
      const stored = (record.damage ?? []).filter((mark) => !replaced.includes(mark));
      const damage = [...stored, ...marks.filter((mark) => !stored.map(keyOf).includes(keyOf(mark)))];
      return { ...record, damage, needsWholeCopy: isInherited ? true : record.needsWholeCopy };
    });
    if (marks.length > 0) {
      this.log.error({ damage: marks }, "recovery points are damaged: check the vault's disk");
    }
    if (isInherited) {
      const message = `the newest point of ${this.name} is damaged on the vault's disk, so a full copy follows`;
      // Not awaited: the courier's own request may be what found the damage.
      void this.#courier?.disconnect(new VaultRefusal("StorageFailed", message));
    }
  }

  /** Prepares the store for the disks of a courier that has connected. */
  async setDisks(store: GuestStore, disks: readonly StoredDisk[]): Promise<void> {
    const { needsWholeCopy = false } = this.#record;
    await store.setDisks(disks, needsWholeCopy);
    if (needsWholeCopy) {
      await this.updateRecord((record) => ({ ...record, needsWholeCopy: undefined }));
    }
  }

  /** Commits the received data, with the description needed to start the guest from it. */
  async commit(
    store: GuestStore,
    point: NewPoint,
    { lastOf, incompressibleBytes }: PointArrival,
  ): Promise<StoredPoint> {
    // Neither a full copy nor a cluster's backlog since a recovery reflects the guest's write rate.
    const isCatchingUp = store.basePoint === undefined || this.isSuperseded;
    const wasUsual = this.unusualChange === undefined;
    await this.#describeNextPoint(this.isSuperseded ? store.points[0]?.number : undefined);
    const stored = await this.#recordCommit(store, await store.commit(point), isCatchingUp ? 0 : incompressibleBytes);
    const { unusualChange } = this;
    if (wasUsual && unusualChange !== undefined) {
      this.log.warn({}, unusualChange);
    }
    if (lastOf !== undefined && lastOf === this.#move?.site.at) {
      this.#move.onLastPoint(stored);
    }
    return stored;
  }

  /** Creates a point from the guest's writes here; see {@link GuestStore.commitOverlays}. */
  async commitRun(written: WrittenOverlays): Promise<StoredPoint> {
    // If this is aborted and the guest is given back, its courier must not build on the data written here.
    await this.updateRecord((record) => ({ ...record, sender: NO_SENDER }));
    const point = {
      id: randomUUID(),
      atMs: Date.now() + this.#record.sourceAheadMs - this.#clockStepMs(),
      epoch: 0,
      kind: "Crash",
    } as const;
    return this.store.use(async (store) => {
      const findBase = (): StoredPoint | undefined => this.points.find(({ number }) => number === written.base);
      const base = findBase();
      if (base !== undefined && base.damage === undefined && this.#record.needsWholeCopy === true) {
        await this.setDisks(store, base.disks); // An intact run must not be laid over damaged layers.
      }
      await this.#describeNextPoint(written.base);
      const stored = await store.commitOverlays(await withRunTpm(store, written), point);
      const damage = findBase()?.damage; // The copy may have found some.
      if (damage !== undefined && markDamaged(this.#record, stored).damage === undefined) {
        await this.addDamage(
          store.chains.map((chain) => ({ ...damage, chain, fromPoint: stored.number, isCopied: true })),
          store,
        );
      }
      return this.#recordCommit(store, stored);
    });
  }

  /** A point that the VM's site has not sent inherits the description of `base`. */
  #describeNextPoint(base: number | undefined): Promise<void> {
    const numbers = this.store.points.map(({ number }) => number);
    return this.updateRecord((record) =>
      describeNextPoint(record, base === undefined ? record.guest : guestAt(record, base), numbers),
    );
  }

  async #recordCommit(store: GuestStore, stored: StoredPoint, incompressibleBytes = 0): Promise<StoredPoint> {
    this.#committedUptimeMs = monotonicMs();
    const { usedBytes, growthBytesPerDay } = await store.usage();
    this.usedBytes = usedBytes;
    this.growthBytesPerDay = growthBytesPerDay;
    const heardAt = new Date().toISOString();
    const stepMs = this.#clockStepMs();
    this.#clockStepMs = watchClockStep();
    await this.updateRecord((record) => ({
      ...record,
      usedBytes,
      heardAt,
      firstHeardAt: record.firstHeardAt > heardAt ? heardAt : record.firstHeardAt,
      sourceAheadMs: record.sourceAheadMs - stepMs,
      changes: updateChangeRate(record.changes, incompressibleBytes, Date.now()),
    }));
    return stored;
  }

  /** Records a start at another site. Resolves with the new generation once it is durable and the source is notified. */
  async supersede(start: Omit<NonNullable<GuestRecord["start"]>, "generation" | "at">): Promise<number> {
    await this.updateRecord((record) => {
      const generation = record.generation + 1;
      const wasReturning = hasFailbackStarted(record) ? true : undefined;
      return { ...record, generation, start: { ...start, generation, at: new Date().toISOString(), wasReturning } };
    });
    this.#courier?.supersede();
    return this.#record.generation;
  }

  async closeStores(): Promise<void> {
    await Promise.all([this.store.close(), this.memory.store.close()]);
  }

  async close(): Promise<void> {
    await this.closeStores();
    await this.#recordWrites.settled;
    await this.history.save();
  }
}
