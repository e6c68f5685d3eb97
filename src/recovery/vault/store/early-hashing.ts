/**
 * Records the hashes of points in the background, one point at a time. The first verification may be days away, and
 * would mistake earlier damage for good data.
 *
 * Only long-term points are hashed. The others are soon merged into these.
 */
import type { Log } from "../../../platform/telemetry/log.ts";
import { listChecksumFiles } from "./checksums.ts";
import { isFile } from "./durable-files.ts";
import type { PointManifest } from "./point-manifest.ts";
import type { StoreLayers } from "./store-layers.ts";
import { recordHashes } from "./verification.ts";

export type EarlyHashingOptions = {
  readonly directory: string;
  readonly layers: StoreLayers;
  readonly log: Log;
  /** Keeps the point from being merged until the returned function is called. */
  readonly hold: (point: number) => () => void;
  readonly onHashed: () => void;
};

export class EarlyHashing {
  readonly #options: EarlyHashingOptions;
  /** Points that could not be hashed. They are left to the next verification, which reports what is wrong with them. */
  readonly #failed = new Set<number>();
  #running: { readonly controller: AbortController; readonly done: Promise<void> } | undefined;

  constructor(options: EarlyHashingOptions) {
    this.#options = options;
  }

  /** Starts on the first of these points that lacks hashes, unless one is in progress. No merge may run until it resolves. */
  async startNext(points: readonly PointManifest[]): Promise<void> {
    if (this.#running !== undefined) {
      return;
    }
    for (const point of points.filter(({ number }) => !this.#failed.has(number))) {
      if ((await Promise.all(listChecksumFiles(this.#options.directory, point).map(isFile))).includes(false)) {
        const controller = new AbortController();
        this.#running = { controller, done: this.#hash(point, controller.signal) };
        return;
      }
    }
  }

  /** Aborts the point in progress, and resolves when it is no longer held. */
  async stop(): Promise<void> {
    const running = this.#running;
    running?.controller.abort();
    await running?.done;
  }

  async #hash(point: PointManifest, signal: AbortSignal): Promise<void> {
    const { directory, layers, log, hold, onHashed } = this.#options;
    const release = hold(point.number);
    await recordHashes(directory, point, { openLayer: (layer) => layers.export(layer), signal }).catch(
      (error: unknown) => {
        if (!signal.aborted) {
          this.#failed.add(point.number);
          log.warn({ error, point: point.number }, "the hashes of a point were not recorded");
        }
      },
    );
    release();
    this.#running = undefined;
    if (!signal.aborted) {
      onHashed();
    }
  }
}
