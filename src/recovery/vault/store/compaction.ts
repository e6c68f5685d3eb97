/**
 * Compaction: merges expired points in the background, except those that are being read.
 *
 * A reader's point needs all layers from its own down, so nothing up to it is merged meanwhile. For the same reason a
 * new reader cancels the merge in progress, which may take hours; it resumes later.
 *
 * The length of a chain is bounded in two ways: a long merge pauses for the merges of newer points, and new points wait
 * if merges still fall behind.
 */
import type { Log } from "../../../platform/telemetry/log.ts";
import { joinChecksums, removeChecksums } from "./checksums.ts";
import { isFile } from "./durable-files.ts";
import { EarlyHashing } from "./early-hashing.ts";
import type { FreeSpace } from "./free-space.ts";
import type { LayerDrop, LayerMerge } from "./layer-chains.ts";
import { parseLayerFile } from "./layer-file.ts";
import type { PointFiles } from "./point-files.ts";
import { moveLayers, type PointManifest } from "./point-manifest.ts";
import { listExpired, listSettled, type Retention } from "./retention.ts";
import type { StoreStepHook } from "./storage-daemon.ts";
import type { StoreLayers } from "./store-layers.ts";
import { rebaseOverlays } from "./overlay-files.ts";

/** A merge pauses for those of newer points when this many have arrived. */
const YIELD_AFTER_POINTS = 8;
/** New points wait while retention has not been applied to this many. */
const BACKLOG_POINTS_MAX = 32;

export type CompactorOptions = {
  readonly directory: string;
  readonly layers: StoreLayers;
  readonly points: PointFiles;
  readonly space: FreeSpace;
  readonly retention: Retention;
  /** True if the point with this id is exempt from retention. */
  readonly isNeeded: (id: string) => boolean;
  readonly isOverlayOpen: (path: string) => boolean;
  readonly log: Log;
  readonly onStep: StoreStepHook;
};

export class Compactor {
  readonly #options: CompactorOptions;
  /** The number of readers of each point. */
  readonly #holds = new Map<number, number>();
  readonly #hashing: EarlyHashing;
  #running: Promise<void> | undefined;
  /** The number of callers that wait for the merge in progress to end. */
  #interrupts = 0;
  #isClosed = false;
  /** The merge in progress leaves points up to this one as they are; 0 if that is not known. */
  #untouchedNumber = 0;
  /** The newest point to which retention has been applied. */
  #retainedNumber: number;
  #wakeWaitingPoint: (() => void) | undefined;
  #isYielding = false;
  /** The merge errors of this pass, by their base. One damaged layer must not stop all other merges. */
  readonly #failures = new Map<string, unknown>();

  constructor(options: CompactorOptions) {
    this.#options = options;
    this.#retainedNumber = options.points.all.at(-1)?.number ?? 0;
    this.#hashing = new EarlyHashing({
      ...options,
      hold: (point) => {
        this.#count(point, 1);
        return () => this.#count(point, -1);
      },
      onHashed: () => this.start(),
    });
  }

  /** Starts merging in the background. Failed merges are retried after the next point. */
  start(): void {
    this.run().catch((error: unknown) => {
      this.#options.log.warn({ error }, "points were not merged");
    });
  }

  /**
   * Merges the expired points. Their ages are normally measured against the newest point. When the volume is full, pass
   * the vault's current run time as `fullAtMs`, and they are measured against that.
   */
  async run(fullAtMs?: number): Promise<void> {
    while (this.#running !== undefined) {
      await this.#running.catch(() => undefined);
    }
    this.#running = this.#compact(fullAtMs)
      .catch((error: unknown) => {
        if (this.#canContinue) {
          throw error; // Otherwise it was cancelled.
        }
      })
      .finally(() => {
        this.#running = undefined;
        this.#wakeWaitingPoint?.();
      });
    await this.#running;
  }

  /**
   * Keeps the point and all below it from being merged until the returned function is called. Throws if there is no
   * such point.
   */
  async hold(point: number): Promise<() => void> {
    const { points } = this.#options;
    this.#count(point, 1);
    try {
      if (point > this.#untouchedNumber) {
        await this.#interrupt();
      }
      points.find(point);
    } catch (error) {
      this.#count(point, -1);
      throw error;
    }
    this.start();
    return () => this.#count(point, -1);
  }

  /** Resolves when merges have caught up enough for another point. One caller at a time. */
  async admitPoint(): Promise<void> {
    while (this.#backlog >= BACKLOG_POINTS_MAX && this.#running !== undefined) {
      this.#options.log.warn({ points: this.#backlog }, "a new point waits for merges; the vault's volume is too slow");
      await new Promise<void>((resolve) => {
        this.#wakeWaitingPoint = resolve;
      });
    }
  }

  async stop(): Promise<void> {
    this.#isClosed = true;
    await this.#interrupt();
    await this.#hashing.stop();
  }

  async #interrupt(): Promise<void> {
    this.#interrupts += 1;
    for (let running = this.#running; running !== undefined; running = this.#running) {
      await running.catch(() => undefined);
    }
    this.#interrupts -= 1;
  }

  get #backlog(): number {
    return (this.#options.points.all.at(-1)?.number ?? 0) - this.#retainedNumber;
  }

  get #canContinue(): boolean {
    return this.#interrupts === 0 && !this.#isClosed;
  }

  #count(point: number, change: 1 | -1): void {
    const holds = (this.#holds.get(point) ?? 0) + change;
    if (holds === 0) {
      this.#holds.delete(point);
    } else {
      this.#holds.set(point, holds);
    }
  }

  async #compact(fullAtMs: number | undefined): Promise<void> {
    const { points, retention } = this.#options;
    const isFull = fullAtMs !== undefined;
    if (isFull) {
      await this.#hashing.stop(); // It holds a point that may have to expire now.
    }
    await this.#pruneOverlays();
    this.#failures.clear();
    await this.#applyRetention(fullAtMs);
    if (!isFull && this.#canContinue) {
      // Older points are merged into that of an earlier run, and would lose their hashes if it had none.
      const runBases = points.all.filter(({ number, overlays }) => overlays.length > 0 && number > this.#inUseNumber);
      await this.#hashing.startNext([...listSettled(points.all, retention), ...runBases]);
    }
    if (this.#failures.size > 0) {
      throw this.#failures.values().next().value;
    }
  }

  async #applyRetention(fullAtMs: number | undefined): Promise<void> {
    const { points, retention, isNeeded, log } = this.#options;
    const isFull = fullAtMs !== undefined;
    await this.#mergeAll();
    const newestNumber = points.all.at(-1)?.number ?? 0;
    const nowMs = fullAtMs ?? points.all.at(-1)?.ranMs ?? 0;
    const all = points.all.map((point) =>
      isNeeded(point.id) || point.overlays.length > 0 ? { ...point, lockedForMs: Infinity } : point,
    );
    const tooLarge: number[] = [];
    for (const batch of listExpired(all, retention, { nowMs, inUseNumber: this.#inUseNumber, isFull })) {
      tooLarge.push(...(await this.#expire(batch)));
    }
    if (tooLarge.length > 0) {
      log.warn({ points: tooLarge }, "the volume has too little space to merge expired points");
    }
    if (this.#canContinue) {
      this.#retainedNumber = Math.max(this.#retainedNumber, newestNumber);
      this.#wakeWaitingPoint?.();
    }
  }

  /**
   * Merges consecutive points into the next one. Without space for that, they are tried one by one, so that one large
   * layer does not block all others. Returns the points for which there is no space.
   */
  async #expire(batch: readonly number[]): Promise<readonly number[]> {
    const { points, directory, onStep } = this.#options;
    const expiring = points.all.filter(({ number }) => batch.includes(number));
    const isFree = (): boolean => this.#canContinue && Math.min(...batch) > this.#inUseNumber;
    const fits = isFree() && (await this.#fitsWithout(expiring));
    if (!isFree()) {
      return [];
    }
    if (!fits) {
      return batch.length === 1 ? batch : this.#expireEach(batch);
    }
    await this.#joinChecksums(expiring);
    await points.remove(batch);
    await removeChecksums(directory, expiring);
    await onStep("pointsExpired");
    await this.#mergeAll();
    return [];
  }

  async #expireEach(batch: readonly number[]): Promise<readonly number[]> {
    const tooLarge: number[] = [];
    for (const number of batch) {
      tooLarge.push(...(await this.#expire([number])));
    }
    return tooLarge;
  }

  /** True if there is space for each merge that the expiry of these points causes. Merges run sequentially. */
  async #fitsWithout(expiring: readonly PointManifest[]): Promise<boolean> {
    const files = new Set(expiring.flatMap(({ disks }) => disks.map(({ layer }) => layer)));
    for (const plan of this.#plan((number) => expiring.some((point) => point.number === number))) {
      const isAffected = plan.tag === "merge" && [plan.base, ...plan.merged].some((file) => files.has(file));
      if (isAffected && !(await this.#fits(plan))) {
        return false;
      }
    }
    return true;
  }

  async #joinChecksums(expiring: readonly PointManifest[]): Promise<void> {
    const { directory, points } = this.#options;
    const into = points.all[points.all.findLastIndex((point) => expiring.includes(point)) + 1];
    if (into !== undefined) {
      await joinChecksums(directory, expiring, into);
    }
  }

  async #mergeAll(): Promise<void> {
    while (this.#canContinue) {
      const plan = await this.#findFitting();
      if (plan === undefined) {
        return;
      }
      if (plan.tag === "drop") {
        await this.#options.layers.drop(plan);
      } else {
        await this.#merge(plan);
      }
    }
  }

  async #findFitting(): Promise<LayerMerge | LayerDrop | undefined> {
    for (const plan of this.#plan(() => false)) {
      if (plan.tag === "drop" || (!this.#failures.has(plan.base) && (await this.#fits(plan)))) {
        return plan;
      }
    }
    return undefined;
  }

  async #onMergeProgress({ above }: LayerMerge): Promise<void> {
    if (!this.#canContinue) {
      throw new Error("the merge was cancelled");
    }
    if (this.#backlog < YIELD_AFTER_POINTS || this.#isYielding) {
      return;
    }
    // Holding this point keeps the other merges away from all layers of the paused one. Names of layers sort by their age.
    const isAbove = (layer: string): boolean =>
      parseLayerFile(layer)?.chain === parseLayerFile(above)?.chain && layer >= above;
    const floor = this.#options.points.all.find(({ disks }) => disks.some(({ layer }) => isAbove(layer)));
    if (floor !== undefined) {
      this.#isYielding = true;
      this.#count(floor.number, 1);
      await this.#applyRetention(undefined).finally(() => {
        this.#count(floor.number, -1);
        this.#isYielding = false;
      });
    }
  }

  async #merge(plan: LayerMerge): Promise<void> {
    const { layers, points, space, onStep } = this.#options;
    const before = this.#untouchedNumber;
    if (!this.#isYielding) {
      this.#untouchedNumber =
        points.all.find(({ disks }) => disks.some(({ layer }) => layer === plan.below))?.number ?? 0;
    }
    try {
      await layers.merge(plan, { space, onProgress: () => this.#onMergeProgress(plan) });
    } catch (error) {
      this.#failures.set(plan.base, error);
      return;
    } finally {
      this.#untouchedNumber = before;
    }
    const moved = new Map([[plan.top, plan.base]]);
    for (const { number, disks } of points.all) {
      if (disks.some(({ layer }) => layer === plan.top)) {
        // With the old manifest the base would seem to hold no point, and the next merge would overwrite it.
        await layers.orAbort(() => points.change(number, (point) => moveLayers(point, moved)));
        await rebaseOverlays(this.#options.directory, points.find(number));
      }
    }
    await onStep("pointMoved");
    await layers.removeMerged(plan.merged);
    await onStep("layersRemoved");
  }

  #plan(isExpiring: (point: number) => boolean): readonly (LayerMerge | LayerDrop)[] {
    const { layers, points } = this.#options;
    const layersOf = (matches: (number: number) => boolean): ReadonlySet<string> =>
      new Set(
        points.all.filter(({ number }) => matches(number)).flatMap(({ disks }) => disks.map(({ layer }) => layer)),
      );
    const inUseNumber = this.#inUseNumber;
    return layers.plan(
      layersOf((number) => !isExpiring(number)),
      layersOf((number) => number <= inUseNumber),
    );
  }

  /** True if there is space for a merge, which copies what the merged layers hold before they are removed. */
  async #fits(plan: LayerMerge): Promise<boolean> {
    const { layers, space } = this.#options;
    const { mergeBytes } = await space.measure();
    return (await layers.storedBytes(plan.merged)) <= mergeBytes || (await layers.measureMerge(plan)) <= mergeBytes;
  }

  /** The newest point that is being read; 0 if none. */
  get #inUseNumber(): number {
    const withOverlays = this.#options.points.all.filter(({ overlays }) => overlays.some(this.#options.isOverlayOpen));
    return Math.max(0, ...this.#holds.keys(), ...withOverlays.map(({ number }) => number));
  }

  /** Forgets overlays whose files are gone: the code that ran a guest on a point removes them when it is done. */
  async #pruneOverlays(): Promise<void> {
    for (const { number, overlays } of this.#options.points.all) {
      const exists = await Promise.all(overlays.map(isFile));
      if (exists.includes(false)) {
        await this.#options.points.change(number, (point) => ({
          ...point,
          overlays: point.overlays.filter((path) => exists[overlays.indexOf(path)] !== false),
        }));
      }
    }
  }
}
