/**
 * Samples of the blocks that were last written to a disk, by which replication/core/volume-loss.ts tells it from an older state.
 *
 * A sample that is overwritten just before a power loss makes a good disk look older. So a block is sampled only after it was
 * left alone for a while, and for much longer once a sample of it was withdrawn.
 */
import type { OpenedDisk } from "../../../platform/memory/block-device.ts";
import type { VolumeSample } from "../../core/replica-record.ts";
import { DECISIVE_SAMPLES, isMissingLastWrites } from "../../core/volume-loss.ts";
import {
  alignToSample,
  matchWrittenSamples,
  readWrittenSample,
  SAMPLE_BYTES,
  VOLUME_SAMPLES_MAX,
} from "./volume-samples.ts";

/** `tick` is that of the last write to the block. */
type Candidate = { readonly offset: number; tick: number };

const QUIET_TICKS = 2;
/** Longer than the interval at which a guest OS writes its cache back. */
const BUSY_QUIET_TICKS = 40;
const CANDIDATES_MAX = 32;
/** A large write has a candidate at this interval. */
const CANDIDATE_STRIDE_BYTES = 256 * 1024;
const BUSY_BLOCKS_MAX = 1024;

export class WrittenSamples {
  /** Oldest first. */
  #samples: readonly VolumeSample[];
  /** The samples that a power loss would leave. */
  #stored: readonly VolumeSample[];
  /** To be read once more: a standby may have had their write still queued, and an earlier engine may have missed one. */
  #unconfirmed: readonly VolumeSample[];
  #candidates: Candidate[] = [];
  readonly #busy = new Set<number>();
  #tick = 0;
  #addedInTick = 0;
  #storeNeed: "none" | "due" | "required" = "none";

  constructor(samples: readonly VolumeSample[]) {
    this.#samples = this.#stored = this.#unconfirmed = samples;
  }

  get samples(): readonly VolumeSample[] {
    return this.#samples;
  }

  /** `due`: a stored sample was withdrawn. `required`: so many were that the disk would look older than it is. */
  get storeNeed(): "none" | "due" | "required" {
    return this.#storeNeed;
  }

  get isRefreshDue(): boolean {
    return this.#unconfirmed.length > 0 || this.#candidates.some(this.#isQuiet);
  }

  /** Call this once a second. */
  tick(): void {
    this.#tick += 1;
    this.#addedInTick = 0;
  }

  onStored(samples: readonly VolumeSample[]): void {
    this.#stored = samples;
    this.#setSamples(this.#samples);
  }

  /** `hasData` is false for zeros, and for a trim, after which a block has no defined content. */
  recordWrite(offset: number, bytes: number, hasData: boolean): void {
    const isTouched = (block: { readonly offset: number }): boolean =>
      block.offset < offset + bytes && offset < block.offset + SAMPLE_BYTES;
    if (this.#samples.some(isTouched)) {
      this.#withdraw(this.#samples.filter(isTouched));
    }
    if (!hasData) {
      this.#candidates = this.#candidates.filter((candidate) => !isTouched(candidate));
      return;
    }
    for (const candidate of this.#candidates) {
      candidate.tick = isTouched(candidate) ? this.#tick : candidate.tick;
    }
    for (let at = offset; at < offset + bytes && this.#addedInTick < DECISIVE_SAMPLES; at += CANDIDATE_STRIDE_BYTES) {
      this.#addCandidate(alignToSample(at));
    }
  }

  /** Makes the next refresh read all samples again, because not every write is recorded while a disk has no mirror. */
  doubtAll(): void {
    this.#unconfirmed = this.#samples;
  }

  /** Call it when the VM has stopped, so that the next refresh samples its very last writes. */
  onVmStopped(): void {
    this.#tick += BUSY_QUIET_TICKS;
  }

  /** Call it before the VM continues without an engine. It is unlikely to overwrite all of the samples that have lasted longest. */
  retainOldest(): void {
    this.#candidates = [];
    this.#setSamples(this.#samples.slice(0, DECISIVE_SAMPLES));
  }

  async refresh(disk: OpenedDisk): Promise<void> {
    const unconfirmed = this.#unconfirmed;
    const matches = await matchWrittenSamples(disk, unconfirmed);
    this.#withdraw(unconfirmed.filter((_, index) => matches[index] !== true));
    const quiet = this.#candidates.filter(this.#isQuiet);
    const read = new Map<Candidate, VolumeSample | undefined>();
    const startTick = this.#tick;
    for (const candidate of pickSpread(quiet)) {
      read.set(candidate, await readWrittenSample(disk, candidate.offset));
    }
    await (read.size > 0 ? disk.file.datasync() : undefined); // A sample of data that a power loss takes back would not match.
    const done = this.#candidates.filter((candidate) => quiet.includes(candidate) && candidate.tick < startTick);
    this.#candidates = this.#candidates.filter((candidate) => !done.includes(candidate));
    this.#unconfirmed = done.flatMap((candidate) => read.get(candidate) ?? []);
    const all = [...this.#samples, ...this.#unconfirmed];
    this.#setSamples(all.toSpliced(DECISIVE_SAMPLES, Math.max(0, all.length - VOLUME_SAMPLES_MAX)));
  }

  readonly #isQuiet = ({ offset, tick }: Candidate): boolean =>
    this.#tick - tick >= (this.#busy.has(offset) ? BUSY_QUIET_TICKS : QUIET_TICKS);

  #addCandidate(offset: number): void {
    if (!this.#candidates.some((candidate) => candidate.offset === offset)) {
      this.#addedInTick += 1;
      this.#candidates = [...this.#candidates.slice(1 - CANDIDATES_MAX), { offset, tick: this.#tick }];
    }
  }

  #withdraw(samples: readonly VolumeSample[]): void {
    if (this.#busy.size >= BUSY_BLOCKS_MAX) {
      this.#busy.clear();
    }
    samples.forEach(({ offset }) => this.#busy.add(offset));
    this.#setSamples(this.#samples.filter((sample) => !samples.includes(sample)));
  }

  #setSamples(samples: readonly VolumeSample[]): void {
    this.#samples = samples;
    const matches = this.#stored.map((sample) => samples.includes(sample));
    const need = matches.includes(false) ? "due" : "none";
    this.#storeNeed = isMissingLastWrites(matches) ? "required" : need;
  }
}

/** Blocks that were written at different times are less likely to be overwritten together. The last one is always among them. */
function pickSpread(candidates: readonly Candidate[]): readonly Candidate[] {
  const shareOf = (count: number): number => Math.floor((count * DECISIVE_SAMPLES) / candidates.length);
  return candidates.filter((_, index) => shareOf(index + 1) > shareOf(index));
}
