/**
 * Verification responder on the standby: hashes its data as of an epoch, after that epoch is applied and before a later
 * one changes it.
 *
 * The first chunk is always in time: memory is read in the turn in which the epoch's last page is written, and a disk
 * between that epoch's writes and later ones. Further chunks follow until an epoch changes the unread part, so the
 * response may be shorter than requested.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { hashUnits } from "../../../platform/memory/engine-routines.ts";
import type { GuestMemory } from "../../../platform/memory/guest-memory.ts";
import { encodeVerifyHashes, type Frame, type FrameParts, MEMORY_AREA } from "../../core/frames.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { hashGranules } from "../disks/granule-hashes.ts";
import type { StandbyDisk } from "../disks/standby-disk.ts";
import { CHUNK_BYTES } from "./verification-image.ts";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import { readMemory } from "./verification-memory.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import type { SessionDiskStep } from "./disk-frames.ts";

type HashRequest = Extract<Frame, { tag: "verifyWanted" }>;

export type VerificationResponderOptions = {
  readonly memory: Pick<GuestMemory, "readBulk">;
  /** The disks, in the order of the primary's list. */
  readonly disks: readonly StandbyDisk[];
  readonly send: (parts: FrameParts) => void;
  readonly onFailed: (error: unknown) => void;
};

type HashResponse = {
  readonly request: HashRequest;
  unreadOffset: number;
  /** True once the unread part has changed since the requested epoch, which ends the response. */
  isStale: boolean;
};

export class VerificationResponder {
  readonly #options: VerificationResponderOptions;
  /** A request for an epoch that is not applied yet. */
  #request: HashRequest | undefined;
  #response: HashResponse | undefined;

  constructor(options: VerificationResponderOptions) {
    this.#options = options;
  }

  /** `committed` is the epoch that was applied last. */
  receive(request: HashRequest, committed: number): void {
    this.#request = request;
    if (request.epoch <= committed) {
      this.#begin(request);
    }
  }

  /** To be called before the frames with an epoch's pages are written to memory. */
  beforePages(framesCount: number): void {
    if (this.#response?.request.area === MEMORY_AREA && framesCount > 0) {
      this.#response.isStale = true;
    }
  }

  /** To be called before the writes of an epoch are given to the disks. */
  beforeWrites(writes: readonly SessionDiskStep[]): void {
    const response = this.#response;
    if (response !== undefined && writes.some((write) => touchesUnread(response, write))) {
      response.isStale = true;
    }
  }

  /** To be called when the last page of `epoch` is written, in the same turn. */
  onPagesApplied(epoch: number): void {
    if (this.#request?.epoch === epoch && this.#request.area === MEMORY_AREA) {
      this.#begin(this.#request);
    }
  }

  /** To be called when the writes of `epoch` were given to the disks, in the same turn. */
  onWritesQueued(epoch: number): void {
    if (this.#request?.epoch === epoch && this.#request.area !== MEMORY_AREA) {
      this.#begin(this.#request);
    }
  }

  /** Drops the request and the response in progress. */
  end(): void {
    this.#request = undefined;
    if (this.#response !== undefined) {
      this.#response.isStale = true;
      this.#response = undefined;
    }
  }

  #begin(request: HashRequest): void {
    this.end();
    const response = { request, unreadOffset: request.offset, isStale: false };
    this.#response = response;
    this.#hash(response).then(
      (hashes) => {
        if (this.#response === response) {
          this.#response = undefined;
          this.#options.send(encodeVerifyHashes(request.epoch, request, hashes));
        }
      },
      (error: unknown) => {
        if (this.#response === response) {
          this.#options.onFailed(this.#options.disks[request.area - 1]?.recordReadError(error) ?? error);
        }
      },
    );
  }

  async #hash(response: HashResponse): Promise<Buffer> {
    const { area, offset, bytes } = response.request;
    const end = offset + bytes;
    const hashes: Buffer[] = [];
    for (let at = offset; at < end && (at === offset || !response.isStale); at += CHUNK_BYTES) {
      const length = Math.min(CHUNK_BYTES, end - at);
      response.unreadOffset = at + length;
      hashes.push(await (area === MEMORY_AREA ? this.#hashPages(at, length) : this.#hashDisk(area - 1, at, length)));
    }
    return Buffer.concat(hashes);
  }

  /** Reads the pages in the current turn, and hashes them on a worker thread. */
  async #hashPages(offset: number, bytes: number): Promise<Buffer> {
    const chunk = payloadMemory.allocate(bytes);
    const hasData = readMemory(this.#options.memory, offset, chunk);
    // Zeros need no thread, and must not delay the epoch that is applied in this turn.
    await new Promise((resolve) => setImmediate(resolve));
    const startedAtMs = monotonicMs();
    const hashes = await hashUnits(hasData ? chunk : undefined, bytes, PAGE_BYTES);
    payloadMemory.release(chunk);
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
    const part = { file, isDevice, bytes: offset + bytes };
    return disk.runInOrder(() => hashGranules(part, { ...run, throttleRead: () => Promise.resolve() }));
  }
}

function touchesUnread({ request, unreadOffset }: HashResponse, write: SessionDiskStep): boolean {
  if (write.tag === "diskFlush") {
    return false;
  }
  const bytes = write.tag === "diskWrite" ? write.data.length : write.bytes;
  return (
    write.disk === request.area - 1 &&
    write.offset < request.offset + request.bytes &&
    write.offset + bytes > unreadOffset
  );
}
