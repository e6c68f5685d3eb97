/** Keeps the samples of one volume valid while it is written: a write withdraws those that it touches, and others replace them. */
import type { OpenedDisk } from "../../../platform/memory/block-device.ts";
import type { ReplicaName, VolumeEntry, VolumeSample } from "../../core/replica-record.ts";
import { encodeTag } from "../../core/volume-loss.ts";
import { SectorHistory } from "./sector-history.ts";
import type { ReplicaVolume } from "./volume-list.ts";
import {
  alignToSample,
  listProbes,
  readDeviceId,
  readSamples,
  readTag,
  SAMPLE_BYTES,
  sampleFirmware,
  VOLUME_SAMPLES_MAX,
  tryTag,
  withVolume,
} from "./volume-samples.ts";
import { WrittenSamples } from "./written-samples.ts";

const EARLY_REFRESHES_MAX = 20;

export class VolumeTracker {
  readonly volume: ReplicaVolume;
  readonly written: WrittenSamples;
  readonly #history: SectorHistory;
  readonly #tag: string;
  #entry: VolumeEntry;
  /** The offsets that are sampled or being read, and have not been written since. */
  readonly #untouched: Set<number>;
  /** The entry that a power loss would leave. */
  #stored: VolumeEntry;
  /** The offsets of some recent writes, where there is data even on a disk that is almost blank. */
  readonly #writtenOffsets: number[] = [];
  #writesCount = 0;
  /** The value of `#writesCount` at the last refresh. */
  #refreshedAt: number | undefined;
  #refreshesCount = 0;

  constructor(replica: ReplicaName, volume: ReplicaVolume, entry: VolumeEntry, volumesCount: number) {
    this.volume = volume;
    this.#tag = encodeTag(replica, entry.id);
    this.written = new WrittenSamples(entry.written ?? []);
    this.#history = new SectorHistory(entry.overwritten ?? [], volumesCount);
    this.#entry = { ...entry, restored: undefined };
    this.#stored = entry;
    this.#untouched = new Set(entry.samples.map(({ offset }) => offset));
  }

  get entry(): VolumeEntry {
    const { overwritten } = this.#history;
    return { ...this.#entry, samples: this.#listValid(this.#entry), written: this.written.samples, overwritten };
  }

  get isRefreshDue(): boolean {
    return this.written.isRefreshDue || this.#history.isRefreshDue;
  }

  /** True if the volume would not be recognized by its stored entry, or its loss not be noticed. */
  get isStoreRequired(): boolean {
    const { samples, isWritten } = this.#stored;
    const isUnrecognizable = samples.length > 0 && !samples.some(this.#isValid);
    const looksOlder = this.written.storeNeed === "required" || this.#history.isStoreRequired;
    return isUnrecognizable || looksOlder || (this.#entry.isWritten && !isWritten);
  }

  /** True if half of the stored samples are withdrawn. Storing the entry now spares a later write the wait. */
  get isStoreDue(): boolean {
    return (
      this.isStoreRequired ||
      this.written.storeNeed === "due" ||
      this.#listValid(this.#stored).length < this.#stored.samples.length / 2
    );
  }

  /** True if the volume has no sample, and might have one now. Not for long: a single busy block would lose each one at once. */
  get lacksSamples(): boolean {
    const mayHaveChanged = this.volume.kind !== "disk" || this.#refreshedAt !== this.#writesCount;
    return this.entry.samples.length === 0 && mayHaveChanged && this.#refreshesCount < EARLY_REFRESHES_MAX;
  }

  onStored(entry: VolumeEntry): void {
    this.#stored = entry;
    this.written.onStored(entry.written ?? []);
    this.#history.onStored(entry.overwritten ?? []);
  }

  /** Call this once a second. */
  tick(): void {
    this.written.tick();
    this.#history.tick();
  }

  recordWrite(offset: number, bytes: number, data: Uint8Array | undefined): void {
    this.written.recordWrite(offset, bytes, data !== undefined);
    this.#history.recordWrite(offset, bytes, data);
    for (const sampled of this.#untouched) {
      if (sampled < offset + bytes && offset < sampled + SAMPLE_BYTES) {
        this.#untouched.delete(sampled);
      }
    }
    this.#writtenOffsets[this.#writesCount % VOLUME_SAMPLES_MAX] = offset;
    this.#writesCount += 1;
    if (!this.#entry.isWritten) {
      this.#entry = { ...this.#entry, isWritten: true };
    }
  }

  /** Gives the file its identity. swtpm replaces its file with every change, so that one cannot have any. */
  async tag(): Promise<void> {
    const { kind, path } = this.volume;
    const isTagged = kind !== "tpm" && (await withVolume(path, (disk) => tryTag(disk, this.#tag)));
    const device = kind === "disk" ? await withVolume(path, readDeviceId) : undefined;
    this.#entry = { ...this.#entry, isTagged, device };
  }

  /**
   * Replaces the samples that were withdrawn or have changed. Reads nothing from a disk that was not written since the last call.
   * `awaitWrites` resolves with true when the recorded writes are on the disk. Before that, a new sample could be of older data.
   */
  async refresh(awaitWrites?: () => Promise<boolean>): Promise<void> {
    if (this.volume.kind !== "disk") {
      this.#refreshesCount += 1;
      const samples = sampleFirmware(this.volume, this.#entry.template);
      this.#untouched.add(0);
      // A file that was removed under the running VM must not look as if it never had any state.
      this.#entry = samples.length === 0 ? this.#entry : { ...this.#entry, samples };
    } else if (this.#refreshedAt !== this.#writesCount) {
      const writesCount = this.#writesCount;
      this.#refreshesCount += 1;
      await this.#withOwnDisk((disk) => this.#refreshDisk(disk, awaitWrites));
      this.#refreshedAt = writesCount;
      this.written.doubtAll();
      this.#history.doubtAll();
    }
    await this.refreshWritten();
  }

  /** Samples the blocks that were written last. */
  async refreshWritten(): Promise<void> {
    if (this.written.isRefreshDue) {
      await this.#withOwnDisk((disk) => this.written.refresh(disk));
    }
    if (this.#history.isRefreshDue) {
      await this.#withOwnDisk((disk) => this.#history.refresh(disk));
    }
  }

  /** Prepares the entry for the time without an engine. Rejects if the volume cannot be reached. */
  async close(isVmRunning: boolean): Promise<void> {
    if (isVmRunning) {
      this.written.retainOldest();
      this.#history.clear();
    } else if (this.volume.kind === "disk") {
      this.written.onVmStopped();
      await this.#withOwnDisk((disk) => this.written.refresh(disk));
    }
  }

  /** Does nothing if the path leads to another file or device than the one that QEMU has open. */
  #withOwnDisk(read: (disk: OpenedDisk) => Promise<void>): Promise<void> {
    const { isTagged, device } = this.#entry;
    return withVolume(this.volume.path, async (disk) => {
      const isOwn = isTagged ? (await readTag(disk)) === this.#tag : (await readDeviceId(disk)) === device;
      await (isOwn ? read(disk) : undefined);
    });
  }

  async #refreshDisk(disk: OpenedDisk, awaitWrites?: () => Promise<boolean>): Promise<void> {
    const probes = this.entry.samples.length < VOLUME_SAMPLES_MAX ? await listProbes(disk) : [];
    const before = this.entry.samples;
    // A stored sample that was withdrawn must not become valid again at the same offset.
    const isFree = (offset: number): boolean => !this.#stored.samples.some((sample) => sample.offset === offset);
    const candidates = [...probes, ...this.#writtenOffsets.map(alignToSample)].filter(isFree);
    const offsets = [...before.map(({ offset }) => offset), ...candidates];
    this.#entry = { ...this.#entry, samples: before };
    candidates.forEach((offset) => this.#untouched.add(offset));
    const areWritten = (await awaitWrites?.()) !== false;
    const samples = await readSamples(disk, areWritten ? offsets : offsets.slice(0, before.length));
    if (samples.some(({ hash }, index) => hash !== before[index]?.hash)) {
      await disk.file.datasync(); // A sample of data that a power loss takes back would not match.
    }
    offsets
      .filter((offset) => !samples.some((sample) => sample.offset === offset))
      .forEach((offset) => this.#untouched.delete(offset));
    this.#entry = { ...this.#entry, samples, isWritten: this.#entry.isWritten || samples.length > 0 };
  }

  readonly #isValid = ({ offset }: VolumeSample): boolean => this.#untouched.has(offset);

  #listValid({ samples }: VolumeEntry): readonly VolumeSample[] {
    return samples.filter(this.#isValid);
  }
}
