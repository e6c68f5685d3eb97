/**
 * Verification responder on the standby: hashes its data as of an epoch, after that epoch is applied and before a later
 * one changes it.
 *
 * The first chunk is always in time: memory is read in the turn in which the epoch's last page is written, and a disk
 * between that epoch's writes and later ones. Further chunks follow until an epoch changes the unread part, so the
 * response may be shorter than requested.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type GuestMemory } from "../../../platform/memory/guest-memory.ts";
import { encodeVerifyHashes, type Frame, type FrameParts, MEMORY_AREA } from "../../core/frames.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { hashGranules } from "../disks/primary-disks.ts";
import { type StandbyDisk } from "../disks/standby-disk.ts";
import { CHUNK_BYTES, hashUnits } from "./verification-image.ts";
import { readMemory } from "./verification-memory.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";

type Wanted = Extract<Frame, { tag: "verifyWanted" }>;
type DiskFrame = Extract<Frame, { tag: "diskWrite" | "diskZero" }>;

export type VerificationAnswersOptions = {
  readonly memory: Pick<GuestMemory, "readBulk">;
  /** The disks, in the order of the primary's list. */
  readonly disks: readonly StandbyDisk[];
  readonly send: (parts: FrameParts) => void;
  readonly onFailed: (error: unknown) => void;
};

type Answer = {
  readonly wanted: Wanted;
  restOffset: number;
  /** True once the unread part has changed since the requested epoch, which ends the response. */
  isOver: boolean;
};

export class VerificationAnswers {
  readonly #options: VerificationAnswersOptions;
  /** A request for an epoch that is not applied yet. */
  #wanted: Wanted | undefined;
  #answer: Answer | undefined;

  constructor(options: VerificationAnswersOptions) {
    this.#options = options;
  }

  /** `committed` is the epoch that was applied last. */
  take(wanted: Wanted, committed: number): void {
    this.#wanted = wanted;
    if (wanted.epoch <= committed) {
      this.#begin(wanted);
    }
  }

  /** To be called before the frames with an epoch's pages are written to memory. */
  beforePages(framesCount: number): void {
    if (this.#answer?.wanted.area === MEMORY_AREA && framesCount > 0) {
      this.#answer.isOver = true;
    }
  }

  /** To be called before the writes of an epoch are given to the disks. */
  beforeWrites(writes: readonly DiskFrame[]): void {
    const answer = this.#answer;
    if (answer !== undefined && writes.some((write) => touchesRest(answer, write))) {
      answer.isOver = true;
    }
  }

  /** To be called when the last page of `epoch` is written, in the same turn. */
  whenMemoryHas(epoch: number): void {
    if (this.#wanted?.epoch === epoch && this.#wanted.area === MEMORY_AREA) {
      this.#begin(this.#wanted);
    }
  }

  /** To be called when the writes of `epoch` were given to the disks, in the same turn. */
  whenDisksHave(epoch: number): void {
    if (this.#wanted?.epoch === epoch && this.#wanted.area !== MEMORY_AREA) {
      this.#begin(this.#wanted);
    }
  }

  /** Drops the request and the response in progress. */
  end(): void {
    this.#wanted = undefined;
    if (this.#answer !== undefined) {
      this.#answer.isOver = true;
      this.#answer = undefined;
    }
  }

  #begin(wanted: Wanted): void {
    this.end();
    const answer = { wanted, restOffset: wanted.offset, isOver: false };
    this.#answer = answer;
    this.#hash(answer).then(
      (hashes) => {
        if (this.#answer === answer) {
          this.#answer = undefined;
          this.#options.send(encodeVerifyHashes(wanted.epoch, wanted, hashes));
        }
      },
      (error: unknown) => {
        if (this.#answer === answer) {
          this.#options.onFailed(this.#options.disks[wanted.area - 1]?.readFailed(error) ?? error);
        }
      },
    );
  }

  async #hash(answer: Answer): Promise<Buffer> {
    const { area, offset, bytes } = answer.wanted;
    const end = offset + bytes;
    const hashes: Buffer[] = [];
    for (let at = offset; at < end && (at === offset || !answer.isOver); at += CHUNK_BYTES) {
      const length = Math.min(CHUNK_BYTES, end - at);
      answer.restOffset = at + length;
      hashes.push(await (area === MEMORY_AREA ? this.#hashPages(at, length) : this.#hashDisk(area - 1, at, length)));
    }
    return Buffer.concat(hashes);
  }

  /** Reads the pages in the current turn, and hashes them in a later one. */
  async #hashPages(offset: number, bytes: number): Promise<Buffer> {
    const chunk = Buffer.allocUnsafeSlow(bytes);
    const hasData = readMemory(this.#options.memory, offset, chunk);
    // Hashing must not delay the epoch that is applied in this turn.
    await new Promise((resolve) => setImmediate(resolve));
    const startedAtMs = monotonicMs();
    const hashes = hashUnits(hasData ? chunk : undefined, bytes, PAGE_BYTES);
    const tookMs = monotonicMs() - startedAtMs;
    if (tookMs >= 1) {
      await sleep(tookMs);
    }
    return hashes;
  }

  #hashDisk(index: number, offset: number, bytes: number): Promise<Buffer> {
    const disk = this.#options.disks[index];
    if (disk === undefined) {
      return Promise.reject(new Error(`hashes requested for disk ${index}, which this replica does not have`));
    }
    const { file, isDevice } = disk;
    const run = { first: offset / GRANULE_BYTES, count: Math.ceil(bytes / GRANULE_BYTES) };
    return disk.look(async () => {
      const hashes: Buffer[] = [];
      const part = { file, isDevice, bytes: offset + bytes };
      for await (const { hash } of hashGranules(part, { ...run, awaitReading: () => Promise.resolve() })) {
        hashes.push(hash);
      }
      return Buffer.concat(hashes);
    });
  }
}

function touchesRest({ wanted, restOffset }: Answer, write: DiskFrame): boolean {
  const bytes = write.tag === "diskZero" ? write.bytes : write.data.length;
  return (
    write.disk === wanted.area - 1 && write.offset < wanted.offset + wanted.bytes && write.offset + bytes > restOffset
  );
}
