/**
 * The volumes of this replica: checks them against their record (replication/core/replica-record.ts) whenever a QEMU is attached,
 * and maintains the record from the moment that this engine lets anything write to them.
 */
import { randomUUID } from "node:crypto";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import type { EngineContent } from "../../core/engine-content.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { messageOf } from "../../../lib/failure.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { firstWithin } from "../../../platform/telemetry/sleep.ts";
import { FORCE_SOLE_USER } from "../../core/forced-store.ts";
import type { Generation } from "../../core/generation.ts";
import { deriveProvenance, type PrimarySerial, type Provenance } from "../../core/provenance.ts";
import {
  type Declaration,
  deriveRecord,
  findDurableSince,
  findEntry,
  hasOtherHistory,
  type ReplicaRecord,
} from "../../core/replica-record.ts";
import type { Side } from "../../core/side-state.ts";
import { describeContent, type VolumeLoss } from "../../core/volume-loss.ts";
import type { GenerationStore } from "../disks/generation-store.ts";
import { hasCurrentData } from "../guest/side-predicates.ts";
import { RecordFiles, type Replica } from "./record-files.ts";
import { volumeSetOf } from "./record-reader.ts";
import { inspectMarkedVolumes } from "./restored-volumes.ts";
import { type Inspection, markSucceededVolumes } from "./volume-inspection.ts";
import type { ReplicaVolume } from "./volume-list.ts";
import { hashFirmware } from "./volume-samples.ts";
import { VolumeTracker } from "./volume-tracker.ts";

export type ReplicaVolumesOptions = {
  readonly replica: Replica;
  readonly generations: Pick<GenerationStore, "load" | "store" | "isDurable" | "volumeSet">;
  readonly side: () => Pick<Side, "generation" | "record" | "state">;
  /** Identifies this boot of the node. */
  readonly boot?: string;
  /** The UID of each Block volume's claim, in a cluster. */
  readonly claims?: () => Readonly<Record<string, string>> | undefined;
  readonly log: Log;
};

/** In ticks, of which there is one a second. */
const REFRESH_TICKS = 30;
const TIME_TICKS = 60;
/** A volume that is older than its last stored record is recognized as such, so one is stored this often while the VM writes. */
const PROGRESS_TICKS = 5;
/** Neither a write nor a boot waits longer for storage that stalls. */
const STORE_TIMEOUT_MS = 1_000;
/** If the writes of a resync stay queued for longer, a refresh takes no new samples. */
const QUEUED_WRITES_MS = 5_000;
const NO_LOSSES: ReadonlyMap<string, VolumeLoss> = new Map();

export class ReplicaVolumes {
  readonly #options: ReplicaVolumesOptions;
  readonly #files: RecordFiles;
  #record: ReplicaRecord | undefined;
  /** A record that was derived from the generation of an earlier release, until it has replaced the stale ones. */
  #derived: ReplicaRecord | undefined;
  #inspection: Inspection | undefined;
  /** Set while the volumes may be written. */
  #trackers: ReadonlyMap<string, VolumeTracker> | undefined;
  /** Resolves when the tracked volumes have their identity. */
  #identified: Promise<unknown> = Promise.resolve();
  #stored: ReplicaRecord | undefined;
  /** Writes of the record and refreshes of its samples each run one at a time. */
  readonly #writes = new SerialQueue();
  readonly #refreshes = new SerialQueue();
  #nextWrite: Promise<void> | undefined;
  #requiredWrite: Promise<void> | undefined;
  #requiredStore: Promise<void> | undefined;
  #awaitResyncWrites: (() => Promise<unknown>) | undefined;
  #isMaintaining = false;
  #overwritesCount = 0;
  #ticks = 0;
  #progressAtTick = -PROGRESS_TICKS;
  #hasUnstoredWrites = false;
  #problem: string | undefined;

  constructor(options: ReplicaVolumesOptions) {
    this.#options = options;
    this.#files = new RecordFiles(options.replica, volumeSetOf(options.replica));
  }

  /** Undefined while it is unknown. */
  get content(): EngineContent | undefined {
    const { generation } = this.#options.side();
    // The record does not say why an earlier engine refused to boot.
    const isInDoubt = this.#inspection === undefined && this.#record?.isRefused === true;
    return describeContent({ record: isInDoubt ? undefined : this.#record, losses: this.#losses, generation });
  }

  /** True if the next engine would find the volumes Inconsistent, whatever this one knows. */
  get isStoredInconsistent(): boolean {
    return (this.#stored ?? this.#record)?.state === "Inconsistent";
  }

  get provenance(): Provenance {
    return deriveProvenance(this.#record, this.#options.boot ?? "unknown");
  }

  updateProvenance(change: Partial<Provenance>): void {
    const provenance = { ...this.provenance, ...change };
    if (this.#record !== undefined && this.#trackers !== undefined && !isSameJson(provenance, this.provenance)) {
      this.#record = { ...this.#record, provenance };
      this.#store().catch(() => undefined); // `problem` reports it, and a later tick repeats it.
    }
  }

  /** The declaration under which this standby has every commit. */
  get durableSince(): Declaration | undefined {
    const onNode = this.#stored ?? (this.#inspection === undefined ? this.#record : this.#inspection.onNode);
    return this.#losses.size > 0 ? undefined : findDurableSince(this.#record, onNode, this.#options.side().generation);
  }

  setDurableSince(durableSince: Declaration | undefined): void {
    const isChanged = !isSameJson(durableSince, this.#record?.durableSince);
    if (this.#record !== undefined && this.#trackers !== undefined && isChanged) {
      this.#record = { ...this.#record, durableSince };
      this.#store().catch(() => undefined); // `problem` reports it, and a later tick repeats it.
    }
  }

  /** The serial that these volumes have durably, as the primary of `generation`. */
  readSerial(generation: Generation | undefined): PrimarySerial | undefined {
    const { provenance, volumes: [first] = [] } = this.#stored ?? this.#record ?? {};
    if (generation === undefined || provenance === undefined || first === undefined) {
      return undefined;
    }
    return { lineage: [generation.term, generation.overrideTerm, first.id].join("/"), serial: provenance.sharedSerial };
  }

  /** The last write error, with the fix. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** True if no disk has any of the VM's data, so that the generation describes nothing. */
  get isLost(): boolean {
    const disks = this.#inspection?.volumes.filter(({ kind }) => kind === "disk") ?? [];
    return disks.length > 0 && disks.every(({ name }) => (this.#losses.get(name) ?? "Outdated") !== "Outdated");
  }

  /** The reason why the volumes must not be copied to the peer (`dial`), or be overwritten by it, with the fix. */
  findLinkBlocker(as: "dial" | "listen"): string | undefined {
    const { message = "" } = this.content ?? {};
    if (as === "dial") {
      return this.#isRefused ? `the VM was resumed although ${message}, so nothing is copied: stop it` : undefined;
    }
    return this.#hasHistory && [...this.#losses.values()].includes("Foreign")
      ? `${message}, so it is not overwritten: put back the replica's own volume, or an empty one`
      : undefined;
  }

  get #isRefused(): boolean {
    const wasRefused = this.#trackers === undefined && this.#inspection?.onNode?.isRefused === true;
    return wasRefused && this.content?.state !== "Consistent";
  }

  /** True if the last inspection did not find the volume's recorded content. */
  wasFoundLost(name: string): boolean {
    return this.#inspection?.losses.has(name) === true;
  }

  /** False for a new VM, even if it has the name of an earlier one whose records remain. */
  get #hasHistory(): boolean {
    const { generation, record } = this.#options.side();
    const hasRun = record !== null && (record.term > 1 || record.epoch > 0 || record.override !== undefined);
    return hasRun || generation !== undefined;
  }

  /** A new VM may boot from blank disks. */
  get #losses(): ReadonlyMap<string, VolumeLoss> {
    const { state } = this.#options.side();
    const isExpected = this.#hasHistory || ("role" in state && state.role === "standby");
    const losses = (this.#trackers === undefined && isExpected ? this.#inspection?.losses : undefined) ?? NO_LOSSES;
    return this.#isSelected ? new Map([...losses].filter(([, loss]) => loss !== "Outdated")) : losses;
  }

  /** True if a person has selected these volumes since they were last used, as after a restore from a backup. */
  get #isSelected(): boolean {
    const { owner, override } = this.#options.side().record ?? {};
    const { overrideTerm = 0 } = this.#inspection?.onNode?.generation ?? {};
    const isByPerson = override !== undefined && override.who !== FORCE_SOLE_USER;
    return owner === this.#options.replica.node && isByPerson && override.term > overrideTerm;
  }

  /** The node's record has to stay, because it may be all that shows this. */
  get #isOutdatedOwner(): boolean {
    const { side, replica } = this.#options;
    return side().record?.owner === replica.node && [...this.#losses.values()].includes("Outdated");
  }

  /** Returns the generation of the volumes, as far as it is known without a QEMU. Call it first. */
  async load(): Promise<Generation | undefined> {
    const { replica, generations } = this.#options;
    const generation = await generations.load();
    if (generation !== undefined && generations.volumeSet === undefined) {
      this.#record = this.#derived = deriveRecord(replica, generation);
      await firstWithin(STORE_TIMEOUT_MS, [this.#store().catch(() => undefined)]);
      return generation;
    }
    // On a plain host the generation is stored beside the images, and moves with them.
    const isOfOtherVolumes = replica.qemu.tag === "pod" && generations.volumeSet !== volumeSetOf(replica);
    generations.volumeSet = volumeSetOf(replica);
    this.#record = await this.#files.readOnNode().catch(() => undefined); // The inspection reports the error.
    return isOfOtherVolumes ? this.#record?.generation : generation;
  }

  /** Checks the volumes of a QEMU that was just attached, or checks them again. Rejects if they cannot be read. */
  async inspect(volumes: readonly ReplicaVolume[]): Promise<void> {
    this.#trackers = undefined;
    await this.#writes.settled;
    const onNode = this.#derived ?? (await this.#files.readOnNode());
    const { replica, claims, log } = this.#options;
    const input = { replica, files: this.#files, volumes, onNode, claims: claims?.() };
    const found = await inspectMarkedVolumes(input, log);
    this.#inspection = replica.qemu.tag === "pod" ? await markSucceededVolumes(found, this.#files) : found;
    this.#record = this.#inspection.record;
  }

  /** Stops maintaining the record until the next inspection, because a restore or failback may replace it meanwhile. */
  async release(): Promise<void> {
    await this.#writes.settled;
    if (this.#trackers !== undefined) {
      this.#trackers = this.#inspection = undefined;
      await this.#writes.settled; // Another one may have begun.
    }
  }

  /**
   * In a pod, the engine starts with the generation that the node has stored. Returns true if the volumes have another one, which
   * is then stored for the next engine.
   */
  async adoptGeneration(): Promise<boolean> {
    const { replica, generations } = this.#options;
    const { record, onNode } = this.#inspection ?? {};
    if (
      replica.qemu.tag !== "pod" ||
      record?.generation === undefined ||
      !hasOtherHistory(record, onNode) ||
      this.#isOutdatedOwner
    ) {
      return false;
    }
    await generations.store(record.generation);
    // Once the node has the volumes' record, nothing shows any more that its generation is another one.
    if (!generations.isDurable) {
      throw new Error(`the generation of the volumes cannot be stored: check ${replica.stateDirectory} on this node`);
    }
    await this.#files.write(record, []);
    return true;
  }

  /** Returns false if the VM must not boot from the volumes. Otherwise they are Consistent from now on. */
  async prepareBoot(): Promise<boolean> {
    const { content } = this;
    // Without a record nothing speaks against volumes that have data. If the standby is newer, its generation protects it.
    const isBootable = content === undefined || content.state === "Consistent";
    // Disks that live in the pod are new at every boot.
    if (isBootable || !this.#hasHistory || this.#inspection?.volumes.length === 0) {
      // After the VM's first write, the record of a restore would no longer match.
      const isRestored = this.#record?.volumes?.some(({ restored }) => restored !== undefined) === true;
      await (isRestored ? this.markConsistent() : firstWithin(STORE_TIMEOUT_MS, [this.markConsistent()]));
      return true;
    }
    const onNode = this.#inspection?.onNode;
    await (onNode && this.#files.write({ ...onNode, isRefused: true }, []).catch(() => undefined));
    return false;
  }

  /** The term in which the peer has reported writes that the volumes lack, unless they have been used since. */
  get yieldedInTerm(): number | undefined {
    return this.#inspection?.onNode?.yieldedInTerm;
  }

  /** Never rejects. */
  async storeYielded(yieldedInTerm: number): Promise<void> {
    const onNode = this.#inspection?.onNode;
    await (onNode && this.#files.write({ ...onNode, yieldedInTerm }, []).catch(() => undefined));
  }

  /** Accepts the volumes of a VM that runs, whatever their record says, unless it was resumed although its boot was refused. */
  async adoptRunning(): Promise<void> {
    if (!this.#isRefused) {
      await this.markConsistent();
    }
  }

  /**
   * Resolves when Inconsistent is durable. Nothing may be written to the volumes before. `awaitWrites` resolves when the writes that
   * are queued by then are on the disks.
   */
  async beginOverwrite(awaitWrites?: () => Promise<unknown>): Promise<void> {
    this.#awaitResyncWrites = awaitWrites;
    this.#overwritesCount += 1;
    const isNew = this.#trackers === undefined;
    this.#track("Inconsistent");
    this.#identified = isNew ? this.#tagVolumes() : this.#identified;
    await this.#identified;
    await this.#store();
  }

  /**
   * Stores Consistent once `whenDurable` has resolved, unless another resync has begun meanwhile. Never rejects: a failed write
   * is retried, and a failed disk is reported by its writer.
   */
  async markConsistent(whenDurable?: Promise<unknown>): Promise<void> {
    const overwritesCount = this.#overwritesCount;
    try {
      await whenDurable?.then(() => this.#refresh());
      if (overwritesCount === this.#overwritesCount && this.#inspection !== undefined) {
        const isNew = this.#trackers === undefined;
        this.#track("Consistent");
        this.#identified = isNew ? this.#tagVolumes().then(() => this.#refresh()) : this.#identified;
        await this.#identified;
        await this.#store();
      }
    } catch (error) {
      this.#options.log.warn({ error }, "cannot record that the volumes are consistent");
    }
  }

  /** Call for every write to a disk. `data` is undefined for zeros and trims. */
  recordWrite(name: string, offset: number, bytes: number, data?: Uint8Array): void {
    const tracker = this.#trackers?.get(name);
    if (tracker === undefined) {
      return;
    }
    const needBefore = tracker.written.storeNeed;
    tracker.recordWrite(offset, bytes, data);
    this.#hasUnstoredWrites ||= bytes > 0;
    if (tracker.written.storeNeed !== needBefore) {
      this.#store().catch(() => undefined); // `problem` reports it, and a later tick repeats it.
    }
    if (tracker.isStoreRequired && this.#requiredStore === undefined && this.#problem === undefined) {
      const stored = this.#store().catch(() => undefined);
      this.#requiredStore = stored.then(() => (this.#requiredStore = undefined));
      this.#requiredWrite = firstWithin(STORE_TIMEOUT_MS, [stored]).then(() => (this.#requiredWrite = undefined));
    }
  }

  /** Set while the VM's writes have to be held back, because the stored record would not recognize their volume. */
  get requiredWrite(): Promise<void> | undefined {
    return this.#requiredWrite;
  }

  /** The same for the writes of a resync. They wait as long as it takes, because no client waits for them. */
  get requiredResyncWrite(): Promise<void> | undefined {
    return this.#record?.state === "Inconsistent" ? this.#requiredStore : undefined;
  }

  /** Stores the record for the next engine. `vm` is what becomes of the VM on these volumes. Never rejects. */
  async close(vm: "running" | "stopped" | "unknown"): Promise<void> {
    const trackers = [...(this.#trackers?.values() ?? [])];
    const store = async (): Promise<void> => {
      await this.#refreshes.settled;
      for (const tracker of trackers) {
        await tracker.close(vm === "running");
      }
      await this.#store();
    };
    // A pod's volumes can no longer be reached once its QEMU has exited. The stored record is still true then.
    const stored = vm === "unknown" || trackers.length === 0 ? this.#writes.settled : store().catch(() => undefined);
    await firstWithin(STORE_TIMEOUT_MS, [stored]);
  }

  /** Call this once a second. Never rejects. */
  async tick(): Promise<void> {
    this.#ticks += 1;
    if (this.#trackers === undefined || this.#record === undefined) {
      return;
    }
    this.#trackers.forEach((tracker) => tracker.tick());
    const isCurrent = this.#record.state === "Consistent" && hasCurrentData(this.#options.side());
    if (isCurrent) {
      this.#record = { ...this.#record, time: encodeTime(Date.now()) };
    }
    if (!this.#isMaintaining) {
      this.#isMaintaining = true;
      await this.#maintain([...this.#trackers.values()], isCurrent)
        .catch(() => undefined)
        .finally(() => (this.#isMaintaining = false));
    }
  }

  async #maintain(trackers: readonly VolumeTracker[], isCurrent: boolean): Promise<void> {
    const isRefreshed = this.#ticks % REFRESH_TICKS === 0 || trackers.some(({ lacksSamples }) => lacksSamples);
    await (isRefreshed ? this.#refresh() : undefined);
    const hasProgressed = this.#hasUnstoredWrites || trackers.some(({ isRefreshDue }) => isRefreshDue);
    const isProgressDue = hasProgressed && this.#ticks - this.#progressAtTick >= PROGRESS_TICKS;
    if (isProgressDue) {
      this.#progressAtTick = this.#ticks;
      await this.#refresh((tracker) => tracker.refreshWritten());
    }
    const isDue =
      isProgressDue || trackers.some(({ isStoreDue }) => isStoreDue) || this.#hasChanged(isRefreshed, isCurrent);
    await (isDue ? this.#store() : undefined);
    await this.#files.clearRestored(); // Volumes in use need no acceptance, and it must not apply to a later loss.
  }

  #hasChanged(isRefreshed: boolean, isCurrent: boolean): boolean {
    const [now, stored] = [this.#encode(), this.#stored];
    return (
      now.state !== stored?.state ||
      (isRefreshed && !isSameJson(now.volumes, stored.volumes)) ||
      (now.time !== stored.time && (!isCurrent || this.#ticks % TIME_TICKS === 0)) ||
      now.generation !== stored.generation ||
      now.durableSince !== stored.durableSince ||
      !isSameJson(now.provenance, stored.provenance)
    );
  }

  #createRecord(state: ReplicaRecord["state"]): ReplicaRecord {
    const { guest, node } = this.#options.replica;
    const serial = Math.max(this.#record?.serial ?? 0, this.#inspection?.onNode?.serial ?? 0);
    return { version: 1, guest, node, serial, state, time: encodeTime(Date.now()), provenance: this.provenance };
  }

  /** Begins to track the volumes, if necessary. Those that are new or were lost get a new identity. */
  #track(state: ReplicaRecord["state"]): void {
    const isNewVm = !this.#hasHistory;
    const durableSince = state === "Consistent" ? this.#retainDurableSince() : undefined;
    const isUnused = (isNewVm && this.#options.side().state.tag === "booting") || this.isLost;
    const createTracker = (volume: ReplicaVolume): VolumeTracker => {
      const known = isNewVm || this.#losses.has(volume.name) ? undefined : findEntry(this.#record, volume.name);
      const entry = known ?? {
        name: volume.name,
        id: randomUUID(),
        isTagged: false,
        isWritten: false,
        samples: [],
        template: isUnused && volume.kind === "variables" ? hashFirmware(volume) : undefined,
      };
      return new VolumeTracker(this.#options.replica, volume, entry, this.#inspection?.volumes.length ?? 1);
    };
    this.#trackers ??= new Map(this.#inspection?.volumes.map((volume) => [volume.name, createTracker(volume)]));
    const time = state === "Inconsistent" && this.#record?.state === state ? this.#record.time : encodeTime(Date.now());
    this.#record = { ...this.#createRecord(state), time, durableSince };
    this.#record = this.#encode();
  }

  /** What an earlier engine has stored counts only if the inspection has confirmed it. */
  #retainDurableSince(): Declaration | undefined {
    return this.#trackers === undefined ? this.durableSince : this.#record?.durableSince;
  }

  async #tagVolumes(): Promise<void> {
    await Promise.all([...(this.#trackers?.values() ?? [])].map((tracker) => tracker.tag()));
  }

  readonly #awaitWrites = async (): Promise<boolean> => {
    const written = this.#record?.state === "Inconsistent" ? this.#awaitResyncWrites?.() : undefined;
    return written === undefined || (await firstWithin(QUEUED_WRITES_MS, [written.then(() => true)])) === true;
  };

  /** Errors are ignored, because the samples that remain are still valid. */
  #refresh(refresh = (tracker: VolumeTracker): Promise<void> => tracker.refresh(this.#awaitWrites)): Promise<unknown> {
    const trackers = [...(this.#trackers?.values() ?? [])];
    return this.#refreshes.run(() => Promise.allSettled(trackers.map(refresh)));
  }

  #encode(): ReplicaRecord {
    const record = this.#record ?? this.#createRecord("Inconsistent");
    const claims = this.#options.claims?.();
    const volumes =
      this.#trackers &&
      [...this.#trackers.values()].map(({ entry }) => ({
        ...entry,
        claim: claims?.[entry.name] ?? findEntry(record, entry.name)?.claim ?? entry.claim,
      }));
    return volumes === undefined ? record : { ...record, generation: this.#options.side().generation, volumes };
  }

  #encodeNext(): ReplicaRecord {
    const encoded = this.#encode();
    const serial = encoded.serial + 1;
    const isInSync = ["protected", "holding"].includes(this.#options.side().state.tag);
    const isShared = this.#hasUnstoredWrites && this.#stored !== undefined && isInSync;
    return { ...encoded, serial, ...(isShared ? { provenance: { ...this.provenance, sharedSerial: serial } } : {}) };
  }

  /** Resolves when the record is durable as it is now, or as it was later. */
  #store(): Promise<void> {
    this.#nextWrite ??= this.#writes.run(() => {
      this.#nextWrite = undefined;
      return this.#write();
    });
    return this.#nextWrite;
  }

  async #write(): Promise<void> {
    const { replica, generations, log } = this.#options;
    const trackers = this.#trackers;
    if (trackers === undefined && this.#derived === undefined) {
      // Only the node's copy would be written, and the images would then look reverted.
      throw new Error("the volumes are no longer in use");
    }
    const record = this.#encodeNext();
    this.#hasUnstoredWrites = false;
    this.#record = record;
    try {
      await this.#files.write(record, (trackers && this.#inspection?.images) ?? []);
    } catch (cause) {
      const problem = `the state of the volumes cannot be stored (${messageOf(cause)}): make that file writable`;
      if (this.#problem === undefined) {
        log.error({}, problem);
      }
      this.#problem = problem;
      throw new Error(problem, { cause });
    }
    record.volumes?.forEach((entry) => trackers?.get(entry.name)?.onStored(entry));
    generations.volumeSet = volumeSetOf(replica);
    this.#stored = record;
    this.#derived = undefined;
    this.#problem = undefined;
  }
}
