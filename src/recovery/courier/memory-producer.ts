/**
 * Periodically adds a memory snapshot to a recovery point, so that the guest can resume from that point.
 *
 * It uses a separate vault connection and yields the link to disk points, so it does not delay them. A snapshot belongs
 * to the first disk point cut after it is due.
 */
import { VAULT_MEMORY_PROTOCOL } from "../core/wire/vault-wire.ts";
import { type PointSummary } from "../../replication/core/journal/recovery-order.ts";
import { type SourceMemory, type SourcePiece } from "../../replication/core/journal/source-port.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { CourierFailure } from "./courier-failure.ts";
import { shipMemory } from "./memory-shipping.ts";
import { PointStream } from "./point-stream.ts";
import { type SourceLink } from "./source-link.ts";
import { type VaultLink } from "./vault-link.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type MemoryProducerOptions = {
  readonly source: SourceLink;
  /** Connects and completes the handshake of {@link VAULT_MEMORY_PROTOCOL}. */
  readonly connect: (protocols: readonly string[]) => Promise<GreetedVault>;
  /** The current interval; undefined if memory snapshots are disabled. */
  readonly everyMinutes: () => number | undefined;
  /** Whether a disk point is in flight. */
  readonly isLineBusy: () => boolean;
  /** Called with the points whose memory the vault has. */
  readonly onPoints: (points: readonly PointSummary[]) => void;
  readonly log: Log;
  /** Aborted when the connection to the engine or that for the disks has ended. */
  readonly signal: AbortSignal;
};

export type GreetedVault = {
  readonly vault: VaultLink;
  readonly points: readonly PointSummary[];
  readonly newestPoint: string | null;
};

/** A point of the disks, and the memory of the same moment. */
type Image = { readonly memory: SourceMemory; readonly piece: SourcePiece; readonly point: string };
type Wish = { readonly since: string | null; readonly resolve: (image: Image) => void };

const MINUTE_MS = 60_000;
const LOOK_MS = 10_000;
const RETRY_MS = MINUTE_MS;
/** The longest that a batch of memory yields, so that it is sent even if the link is always busy. */
const GIVE_WAY_MS = 2_000;
const GIVE_WAY_LOOK_MS = 50;

export class MemoryProducer {
  readonly #options: MemoryProducerOptions;
  #wish: Wish | undefined;
  /** When the newest memory at the vault was taken, by this host's clock; undefined until it is known. */
  #newestAtMs: number | undefined;

  constructor(options: MemoryProducerOptions) {
    this.#options = options;
  }

  /**
   * Called for each sent segment. `point` is the resulting recovery point, or undefined if a disk copy had to come first.
   */
  take(piece: SourcePiece, point: string | undefined): void {
    const { source } = this.#options;
    const { memory, number } = piece;
    const wish = number === source.memoryPiece ? this.#wish : undefined;
    if (wish !== undefined && memory !== undefined && point !== undefined) {
      this.#wish = undefined;
      wish.resolve({ memory, piece, point });
      return;
    }
    if (memory !== undefined) {
      source.tellMemoryKept(null);
    }
    if (wish !== undefined) {
      // The standby had not caught up, or the segment did not become a point, so retry with the next segment.
      source.askMemory(wish.since);
    }
  }

  /** Resolves when the signal is aborted. */
  async run(): Promise<void> {
    const { signal } = this.#options;
    while (!signal.aborted) {
      await sleep(await this.#look(), signal);
    }
  }

  /** Returns the delay until the next poll, in milliseconds. */
  async #look(): Promise<number> {
    const { source, everyMinutes, log, signal } = this.#options;
    const everyMs = (everyMinutes() ?? Infinity) * MINUTE_MS;
    if (everyMs === Infinity || !this.#isDue(everyMs)) {
      return LOOK_MS;
    }
    try {
      await this.#makeDue(everyMs);
      return LOOK_MS;
    } catch (error) {
      this.#wish = undefined;
      source.tellMemoryKept(null);
      if (!signal.aborted) {
        log.warn({ error, againInMs: RETRY_MS }, "cannot send the VM's memory to the vault; sending only its disks");
      }
      return RETRY_MS;
    }
  }

  /** Connects with the memory protocol. A vault of an earlier release does not know it and ends the handshake. */
  async #connect(): Promise<GreetedVault> {
    try {
      return await this.#options.connect([VAULT_MEMORY_PROTOCOL]);
    } catch (error) {
      if (/no[ _]application[ _]protocol/i.test(String(error))) {
        const says = "the vault runs an earlier release, which does not store VM memory: upgrade it";
        throw new CourierFailure({ code: "Refused" }, says, { cause: error });
      }
      throw error;
    }
  }

  #isDue(everyMs: number): boolean {
    return elapsedSince(this.#newestAtMs ?? -Infinity, Date.now()) >= everyMs;
  }

  async #makeDue(everyMs: number): Promise<void> {
    const { source, log } = this.#options;
    const { vault, points, newestPoint } = await this.#connect();
    // One stream serves all tries: the vault counts everything since the last point, also inconsistent images.
    const stream = new PointStream({
      send: async (parts) => {
        await this.#giveWay();
        source.ended.throwIfAborted();
        await vault.send(parts);
      },
    });
    try {
      this.#note(points);
      while (this.#isDue(everyMs)) {
        const image = await this.#awaitImage(newestPoint, vault.ended);
        const kept = await this.#ship(image, vault, stream);
        if (kept !== undefined) {
          this.#note(kept);
          log.info({ at: new Date(image.piece.atMs).toISOString() }, "a recovery point has the VM's memory");
        }
      }
    } finally {
      vault.close();
    }
  }

  #note(points: readonly PointSummary[]): void {
    const [newest] = points;
    this.#newestAtMs = newest === undefined ? undefined : Date.parse(newest.at);
    this.#options.onPoints(points);
  }

  #awaitImage(since: string | null, vaultEnded: AbortSignal): Promise<Image> {
    const ended = AbortSignal.any([this.#options.signal, vaultEnded]);
    return new Promise((resolve, reject) => {
      const fail = (): void => {
        reject(ended.reason as Error);
      };
      ended.addEventListener("abort", fail, { once: true });
      this.#wish = { since, resolve };
      this.#options.source.askMemory(since);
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
    { memory, piece, point }: Image,
    vault: VaultLink,
    stream: PointStream,
  ): Promise<readonly PointSummary[] | undefined> {
    const { source } = this.#options;
    vault.beginMemory(point);
    const isWhole = await shipMemory({
      memory,
      stream,
      askHashes: (run) => vault.askHashes(0, run),
      endReading: () => source.endMemory(),
    });
    if (!isWhole) {
      return undefined;
    }
    const { atMs, epoch } = piece;
    const end = { tag: "pointEnd", id: point, atMs, epoch, kind: "Crash", ...stream.takeTotals() } as const;
    const { points } = await vault.endPoint(end);
    source.tellMemoryKept(point);
    return points;
  }

  async #giveWay(): Promise<void> {
    const { isLineBusy, signal } = this.#options;
    for (let waitedMs = 0; isLineBusy() && waitedMs < GIVE_WAY_MS; waitedMs += GIVE_WAY_LOOK_MS) {
      await sleep(GIVE_WAY_LOOK_MS, signal);
    }
  }
}
