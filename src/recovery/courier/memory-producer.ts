/**
 * Periodically adds a memory snapshot to a recovery point, so that the guest can resume from that point.
 *
 * It uses a separate vault connection and yields the link to disk points, so it does not delay them. A snapshot belongs
 * to the first disk point cut after it is due.
 */
import { VAULT_MEMORY_PROTOCOL } from "../core/wire/vault-wire.ts";
import type { PointSummary } from "../../replication/core/journal/recovery-spec.ts";
import type { SourceMemory, SourceSegment } from "../../replication/core/journal/source-port.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { shipMemory } from "./memory-shipping.ts";
import { PointStream } from "./point-stream.ts";
import type { SourceLink } from "./source-link.ts";
import type { VaultLink } from "./vault-link.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type MemoryProducerOptions = {
  readonly source: SourceLink;
  /** Connects and completes the handshake of {@link VAULT_MEMORY_PROTOCOL}. */
  readonly connect: (protocols: readonly string[]) => Promise<ConnectedVault>;
  /** The current interval; undefined if memory snapshots are disabled. */
  readonly everyMinutes: () => number | undefined;
  /** Whether a disk point is in flight. */
  readonly isLinkBusy: () => boolean;
  /** Called with the points whose memory the vault has. */
  readonly onPoints: (points: readonly PointSummary[]) => void;
  readonly log: Log;
  /** Aborted when the connection to the engine or that for the disks has ended. */
  readonly signal: AbortSignal;
};

export type ConnectedVault = {
  readonly vault: VaultLink;
  readonly points: readonly PointSummary[];
  readonly newestPoint: string | null;
};

/** A point of the disks, and the memory of the same moment. */
type Image = { readonly memory: SourceMemory; readonly segment: SourceSegment; readonly point: string };
type ImageRequest = { readonly since: string | null; readonly resolve: (image: Image) => void };

const MINUTE_MS = 60_000;
const POLL_INTERVAL_MS = 10_000;
const RETRY_MS = MINUTE_MS;
/** The longest that a batch of memory yields, so that it is sent even if the link is always busy. */
const YIELD_MS_MAX = 2_000;
const YIELD_POLL_MS = 50;

export class MemoryProducer {
  readonly #options: MemoryProducerOptions;
  #request: ImageRequest | undefined;
  /** When the newest memory at the vault was taken, by this host's clock; undefined until it is known. */
  #newestAtMs: number | undefined;

  constructor(options: MemoryProducerOptions) {
    this.#options = options;
  }

  /**
   * Called for each sent segment. `point` is the resulting recovery point, or undefined if a disk copy had to come first.
   */
  onSegmentSent(segment: SourceSegment, point: string | undefined): void {
    const { source } = this.#options;
    const { memory, number } = segment;
    const request = number === source.memorySegment ? this.#request : undefined;
    if (request !== undefined && memory !== undefined && point !== undefined) {
      this.#request = undefined;
      request.resolve({ memory, segment, point });
      return;
    }
    if (memory !== undefined) {
      source.confirmMemory(null);
    }
    if (request !== undefined) {
      // The standby had not caught up, or the segment did not become a point, so retry with the next segment.
      source.requestMemory(request.since);
    }
  }

  /** Resolves when the signal is aborted. */
  async run(): Promise<void> {
    const { signal } = this.#options;
    while (!signal.aborted) {
      await sleep(await this.#poll(), signal);
    }
  }

  /** Returns the delay until the next poll, in milliseconds. */
  async #poll(): Promise<number> {
    const { source, everyMinutes, log, signal } = this.#options;
    const everyMs = (everyMinutes() ?? Infinity) * MINUTE_MS;
    if (everyMs === Infinity || !this.#isDue(everyMs)) {
      return POLL_INTERVAL_MS;
    }
    try {
      await this.#sendSnapshot(everyMs);
      return POLL_INTERVAL_MS;
    } catch (error) {
      this.#request = undefined;
      source.confirmMemory(null);
      if (!signal.aborted) {
        log.warn({ error, againInMs: RETRY_MS }, "cannot send the VM's memory to the vault; sending only its disks");
      }
      return RETRY_MS;
    }
  }

  #isDue(everyMs: number): boolean {
    return elapsedSince(this.#newestAtMs ?? -Infinity, Date.now()) >= everyMs;
  }

  async #sendSnapshot(everyMs: number): Promise<void> {
    const { source, log } = this.#options;
    const { vault, points, newestPoint } = await this.#options.connect([VAULT_MEMORY_PROTOCOL]);
    // One stream serves all tries: the vault counts everything since the last point, also inconsistent images.
    const stream = new PointStream({
      send: async (parts) => {
        await this.#yieldLink();
        source.ended.throwIfAborted();
        await vault.send(parts);
      },
    });
    try {
      this.#recordPoints(points);
      while (this.#isDue(everyMs)) {
        const image = await this.#awaitImage(newestPoint, vault.ended);
        const committed = await this.#ship(image, vault, stream);
        if (committed !== undefined) {
          this.#recordPoints(committed);
          log.info({ at: new Date(image.segment.atMs).toISOString() }, "a recovery point has the VM's memory");
        }
      }
    } finally {
      vault.close();
    }
  }

  #recordPoints(points: readonly PointSummary[]): void {
    const [newest] = points;
    this.#newestAtMs = newest === undefined ? undefined : Date.parse(newest.at);
    this.#options.onPoints(points);
  }

  #awaitImage(since: string | null, vaultEnded: AbortSignal): Promise<Image> {
    const ended = AbortSignal.any([this.#options.signal, vaultEnded]);
    return new Promise((resolve, reject) => {
      const fail = (): void => reject(ended.reason as Error);
      ended.addEventListener("abort", fail, { once: true });
      this.#request = { since, resolve };
      this.#options.source.requestMemory(since);
      if (ended.aborted) {
        fail();
      }
    });
  }

  /**
   * Sends the image and returns the points that then have memory. Returns undefined if the pages were inconsistent; the
   * next image then needs fewer of them.
   */
  async #ship(
    { memory, segment, point }: Image,
    vault: VaultLink,
    stream: PointStream,
  ): Promise<readonly PointSummary[] | undefined> {
    const { source } = this.#options;
    vault.beginMemory(point);
    const isConsistent = await shipMemory({
      memory,
      stream,
      requestHashes: (run) => vault.requestHashes(0, run),
      endReading: () => source.endMemory(),
    });
    if (!isConsistent) {
      return undefined;
    }
    const { atMs, epoch } = segment;
    const end = { tag: "pointEnd", id: point, atMs, epoch, kind: "Crash", ...stream.takeTotals() } as const;
    const { points } = await vault.commitPoint(end);
    source.confirmMemory(point);
    return points;
  }

  async #yieldLink(): Promise<void> {
    const { isLinkBusy, signal } = this.#options;
    for (let waitedMs = 0; isLinkBusy() && waitedMs < YIELD_MS_MAX; waitedMs += YIELD_POLL_MS) {
      await sleep(YIELD_POLL_MS, signal);
    }
  }
}
