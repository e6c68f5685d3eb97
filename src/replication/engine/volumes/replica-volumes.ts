/**
 * The volumes of this replica: checks them against their record (replication/core/replica-record.ts) whenever a QEMU is attached,
 * and maintains the record from the moment that this engine lets anything write to them.
 */
import { randomUUID } from "node:crypto";
import type { EngineContent } from "../../core/engine-content.ts";
import { messageOf } from "../../../lib/failure.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { firstWithin } from "../../../platform/telemetry/sleep.ts";
import type { Generation } from "../../core/generation.ts";
import { deriveRecord, findEntry, hasOtherHistory, type ReplicaRecord } from "../../core/replica-record.ts";
import type { Side } from "../../core/side-state.ts";
import { describeContent, type VolumeLoss } from "../../core/volume-loss.ts";
import type { GenerationStore } from "../disks/generation-store.ts";
import { RecordFiles, type Replica, volumeSetOf } from "./record-files.ts";
import { type Inspection, inspectVolumes } from "./volume-inspection.ts";
import type { ReplicaVolume } from "./volume-list.ts";
import { hashFirmware } from "./volume-samples.ts";
import { VolumeTracker } from "./volume-tracker.ts";

export type ReplicaVolumesOptions = {
  readonly replica: Replica;
  readonly generations: Pick<GenerationStore, "load" | "store" | "isDurable" | "volumeSet">;
  readonly side: () => Pick<Side, "generation" | "record" | "state">;
  readonly log: Log;
};

/** In ticks, of which there is one a second. */
const REFRESH_TICKS = 30;
const TIME_TICKS = 60;
/** Neither a write nor a boot waits longer for storage that stalls. */
const STORE_TIMEOUT_MS = 1_000;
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
  #writes: Promise<unknown> = Promise.resolve();
  #refreshes: Promise<unknown> = Promise.resolve();
  #nextWrite: Promise<void> | undefined;
  #requiredWrite: Promise<void> | undefined;
  #isStoringRequired = false;
  #isMaintaining = false;
  #overwritesCount = 0;
  #ticks = 0;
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

  /** The last write error, with the fix. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** True if no disk has any of the VM's data, so that the generation describes nothing. */
  get isLost(): boolean {
    const disks = this.#inspection?.volumes.filter(({ kind }) => kind === "disk") ?? [];
    return disks.length > 0 && disks.every(({ name }) => this.#losses.has(name));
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

  /** The identity of a volume that matches its record. It changes when the volume is lost or restored. */
  idOf(name: string): string | undefined {
    // `#losses` is empty before the state machine has started, when a waiting QEMU's change record is already checked.
    const isLost = this.#trackers === undefined && this.#inspection?.losses.has(name) !== false;
    return isLost ? undefined : findEntry(this.#record, name)?.id;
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
    return (this.#trackers === undefined && isExpected ? this.#inspection?.losses : undefined) ?? NO_LOSSES;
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
    await this.#writes;
    const onNode = this.#derived ?? (await this.#files.readOnNode());
    const { replica } = this.#options;
    if (await this.#files.isRestored()) {
      const restored = { ...this.#createRecord("Consistent"), serial: onNode?.serial ?? 0, volumes: undefined };
      const inspection = await inspectVolumes({ replica, files: this.#files, volumes, onNode: restored });
      this.#inspection = { ...inspection, losses: NO_LOSSES };
    } else {
      this.#inspection = await inspectVolumes({ replica, files: this.#files, volumes, onNode });
    }
    this.#record = this.#inspection.record;
  }

  /**
   * In a pod, the engine starts with the generation that the node has stored. Returns true if the volumes have another one, which
   * is then stored for the next engine.
   */
  async adoptGeneration(): Promise<boolean> {
    const { replica, generations } = this.#options;
    const { record, onNode } = this.#inspection ?? {};
    if (replica.qemu.tag !== "pod" || record?.generation === undefined || !hasOtherHistory(record, onNode)) {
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
    const { state = "Consistent" } = this.content ?? {};
    // Disks that live in the pod are new at every boot.
    if (state === "Consistent" || !this.#hasHistory || this.#inspection?.volumes.length === 0) {
      await firstWithin(STORE_TIMEOUT_MS, [this.markConsistent()]);
      return true;
    }
    const onNode = this.#inspection?.onNode;
    await (onNode && this.#files.write({ ...onNode, isRefused: true }, []).catch(() => undefined));
    return false;
  }

  /** Accepts the volumes of a VM that runs, whatever their record says, unless it was resumed although its boot was refused. */
  async adoptRunning(): Promise<void> {
    if (!this.#isRefused) {
      await this.markConsistent();
    }
  }

  /** Resolves when Inconsistent is durable. Nothing may be written to the volumes before. */
  async beginOverwrite(): Promise<void> {
    this.#overwritesCount += 1;
    const isNew = this.#trackers === undefined;
    this.#track("Inconsistent");
    this.#identified = isNew ? this.#tagVolumes() : this.#identified;
    await this.#identified;
    await this.#store();
    await this.#files.clearRestored();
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
        await this.#files.clearRestored();
      }
    } catch (error) {
      this.#options.log.warn({ error }, "cannot record that the volumes are consistent");
    }
  }

  /** Call for every write to a disk. */
  recordWrite(name: string, offset: number, bytes: number): void {
    const tracker = this.#trackers?.get(name);
    tracker?.recordWrite(offset, bytes);
    if (tracker?.isStoreRequired === true && !this.#isStoringRequired && this.#problem === undefined) {
      this.#isStoringRequired = true;
      const stored = this.#store().catch(() => undefined);
      void stored.then(() => (this.#isStoringRequired = false));
      this.#requiredWrite = firstWithin(STORE_TIMEOUT_MS, [stored]).then(() => (this.#requiredWrite = undefined));
    }
  }

  /** Set while the VM's writes must not complete, because the stored record would not recognize their volume. */
  get requiredWrite(): Promise<void> | undefined {
    return this.#requiredWrite;
  }

  /** Call this once a second. */
  tick(): void {
    this.#ticks += 1;
    if (this.#trackers === undefined || this.#record === undefined) {
      return;
    }
    const isCurrent = this.#record.state === "Consistent" && hasCurrentData(this.#options.side());
    if (isCurrent) {
      this.#record = { ...this.#record, time: formatNow() };
    }
    if (!this.#isMaintaining) {
      this.#isMaintaining = true;
      void this.#maintain([...this.#trackers.values()], isCurrent)
        .catch(() => undefined)
        .finally(() => (this.#isMaintaining = false));
    }
  }

  async #maintain(trackers: readonly VolumeTracker[], isCurrent: boolean): Promise<void> {
    const isRefreshed = this.#ticks % REFRESH_TICKS === 0 || trackers.some(({ lacksSamples }) => lacksSamples);
    await (isRefreshed ? this.#refresh() : undefined);
    const [now, stored] = [this.#encode(), this.#stored];
    const isDue =
      trackers.some(({ isStoreDue }) => isStoreDue) ||
      (isRefreshed && !isSameJson(now.volumes, stored?.volumes)) ||
      (now.time !== stored?.time && (!isCurrent || this.#ticks % TIME_TICKS === 0)) ||
      now.state !== stored?.state ||
      now.generation !== stored.generation;
    await (isDue ? this.#store() : undefined);
  }

  #createRecord(state: ReplicaRecord["state"]): ReplicaRecord {
    const { guest, node } = this.#options.replica;
    const serial = Math.max(this.#record?.serial ?? 0, this.#inspection?.onNode?.serial ?? 0);
    return { version: 1, guest, node, serial, state, time: formatNow() };
  }

  /** Begins to track the volumes, if necessary. Those that are new or were lost get a new identity. */
  #track(state: ReplicaRecord["state"]): void {
    const isNewVm = !this.#hasHistory;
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
      return new VolumeTracker(this.#options.replica, volume, entry);
    };
    this.#trackers ??= new Map(this.#inspection?.volumes.map((volume) => [volume.name, createTracker(volume)]));
    const time = state === "Inconsistent" && this.#record?.state === state ? this.#record.time : formatNow();
    this.#record = { ...this.#createRecord(state), time };
    this.#record = this.#encode();
  }

  async #tagVolumes(): Promise<void> {
    await Promise.all([...(this.#trackers?.values() ?? [])].map((tracker) => tracker.tag()));
  }

  /** Errors are ignored, because the samples that remain are still valid. */
  #refresh(): Promise<unknown> {
    const trackers = [...(this.#trackers?.values() ?? [])];
    this.#refreshes = this.#refreshes.then(() => Promise.allSettled(trackers.map((tracker) => tracker.refresh())));
    return this.#refreshes;
  }

  #encode(): ReplicaRecord {
    const record = this.#record ?? this.#createRecord("Inconsistent");
    const volumes = this.#trackers && [...this.#trackers.values()].map(({ entry }) => entry);
    return volumes === undefined ? record : { ...record, generation: this.#options.side().generation, volumes };
  }

  /** Resolves when the record is durable as it is now, or as it was later. */
  #store(): Promise<void> {
    this.#nextWrite ??= this.#writes.then(() => {
      this.#nextWrite = undefined;
      return this.#write();
    });
    this.#writes = this.#nextWrite.catch(() => undefined);
    return this.#nextWrite;
  }

  async #write(): Promise<void> {
    const { replica, generations, log } = this.#options;
    const trackers = this.#trackers;
    const encoded = this.#encode();
    const record = { ...encoded, serial: encoded.serial + 1 };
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

const formatNow = (): string => new Date().toISOString().replace(/\.\d+/, "");

function hasCurrentData({ state }: Pick<Side, "state">): boolean {
  if (state.tag === "holding") {
    return state.link !== null;
  }
  return "role" in state && state.role === "primary" && !["coldWaiting", "booting", "diverged"].includes(state.tag);
}
