/**
 * Reflector: a watch-based cache of one kind's objects, with change notifications.
 *
 * Contract: once {@link Reflector.synced} has resolved, the cache is a past state of the server and only moves forward.
 * After an outage it resumes from the last version. If that has expired (410), it relists and reports the differences,
 * including deletions. It also relists if etcd was restored from a backup, and only then does the cache move back. A listener
 * that throws is logged and stays registered. During an outage the cache is stale; see `silentForMs`.
 *
 * The library's informer is unsuitable: it stops at any error but a closed connection, uses no bookmarks and caches
 * full objects.
 */
import { Random } from "../../lib/random.ts";
import { type Log, silentLog } from "../telemetry/log.ts";
import type { Cluster, ListScope, WatchEvent } from "./cluster.ts";
import { hasKubeCode } from "./kube-failure.ts";
import { keyOf, type KubeObject, type ResourceKind } from "./kube-object.ts";
import { sleep } from "../telemetry/sleep.ts";
import {
  initialProgress,
  nextStep,
  type Progress,
  type ReflectorEvent,
  type VersionSuspicion,
} from "./reflector-progress.ts";

/** The part of {@link Cluster} that a reflector uses. */
export type Watchable = Pick<Cluster, "listPages" | "watch">;

export type ReflectorOptions<T extends KubeObject, Cached> = {
  readonly cluster: Watchable;
  readonly kind: ResourceKind;
  readonly scope?: ListScope | undefined;
  /**
   * Selects the fields to cache; by default all but `managedFields`. Select few, because there may be thousands of objects.
   */
  readonly toEntry?: ((object: T) => Cached) | undefined;
  /** For each index the values under which {@link Reflector.listBy} finds an object. */
  readonly indexes?: Readonly<Record<string, (cached: Cached) => readonly string[]>> | undefined;
  readonly log?: Log | undefined;
  readonly timing?: Partial<ReflectorTiming> | undefined;
};

export type ReflectorTiming = {
  /** A watch is restarted after one to two times this, so that not all watches end together. */
  readonly watchSeconds: number;
  /** Timeout for the response headers. */
  readonly responseTimeoutMs: number;
  /** A watch that is silent for this long is dead. The server sends a bookmark every minute. */
  readonly idleTimeoutMs: number;
  readonly backoffMinMs: number;
  /** Bounds the time to detect that the server has recovered. */
  readonly backoffMaxMs: number;
};

/** An object that was recreated under its old name is one change, with another uid in `after`. */
export type Change<Cached> = {
  readonly key: string;
  readonly before: Cached | undefined;
  readonly after: Cached | undefined;
};

type Entry<Cached> = { readonly cached: Cached; readonly resourceVersion: string };

const defaultTiming: ReflectorTiming = {
  watchSeconds: 300,
  responseTimeoutMs: 15_000,
  idleTimeoutMs: 90_000,
  backoffMinMs: 250,
  backoffMaxMs: 10_000,
};

export class Reflector<T extends KubeObject, Cached = T> {
  readonly #options: ReflectorOptions<T, Cached>;
  readonly #timing: ReflectorTiming;
  readonly #log: Log;
  readonly #random = new Random(Date.now());
  readonly #entries = new Map<string, Entry<Cached>>();
  readonly #indexes = new Map<string, Map<string, Set<string>>>();
  readonly #listeners = new Set<(change: Change<Cached>) => void>();
  readonly #stopping = new AbortController();
  readonly #synced: Promise<void>;
  #resolveSynced: () => void = () => undefined;
  #running: Promise<void> | undefined;
  #progress: Progress = initialProgress;
  #lastSeenAtMs = performance.now();

  constructor(options: ReflectorOptions<T, Cached>) {
    this.#options = options;
    this.#synced = new Promise((resolve) => {
      this.#resolveSynced = resolve;
    });
    this.#timing = { ...defaultTiming, ...options.timing };
    this.#log = options.log ?? silentLog;
    for (const name of Object.keys(options.indexes ?? {})) {
      this.#indexes.set(name, new Map());
    }
  }

  start(): void {
    this.#running ??= this.#run();
  }

  /** Resolves when no request is in flight. The cache stays readable. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#resolveSynced();
    await this.#running;
  }

  /** Resolves after the first complete list, or when stopped before. */
  synced(): Promise<void> {
    return this.#synced;
  }

  get isSynced(): boolean {
    return this.#progress.listedCount > 0;
  }

  /** The number of completed lists: one, unless an error forced a relist. */
  get listedCount(): number {
    return this.#progress.listedCount;
  }

  /** The time since the server last sent data. Up to a minute is normal. */
  get silentForMs(): number {
    return performance.now() - this.#lastSeenAtMs;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Finds an object by its key; see {@link keyOf}. */
  get(key: string): Cached | undefined {
    return this.#entries.get(key)?.cached;
  }

  keys(): string[] {
    return [...this.#entries.keys()];
  }

  list(): Cached[] {
    return [...this.#entries.values()].map(({ cached }) => cached);
  }

  /** The objects for which this index gave this value. */
  listBy(index: string, value: string): Cached[] {
    const found: Cached[] = [];
    for (const key of this.#indexes.get(index)?.get(value) ?? []) {
      const entry = this.#entries.get(key);
      if (entry !== undefined) {
        found.push(entry.cached);
      }
    }
    return found;
  }

  /** Calls the listener after each cache change, including the initial list. Returns a function that unsubscribes. */
  onChange(listener: (change: Change<Cached>) => void): () => void {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
    };
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      const step = this.#progress.step;
      const event = step.tag === "list" ? await this.#list() : await this.#watch(step.resourceVersion);
      if (this.#stopping.signal.aborted) {
        return;
      }
      const before = this.#progress;
      this.#progress = nextStep(before, event, this.#timing);
      this.#logProgress(before, event);
      await this.#wait(this.#progress.delayMs);
    }
  }

  async #list(): Promise<ReflectorEvent> {
    const { cluster, kind, scope } = this.#options;
    const found = new Map<string, Entry<Cached>>();
    try {
      const options = { signal: this.#stopping.signal };
      // An expired list is retried without pagination.
      const paging = this.#progress.hasExpired ? { pageSize: 0 } : {};
      const resourceVersion = await cluster.listPages<T>(
        { kind, ...scope, ...paging },
        ({ items }) => {
          this.#lastSeenAtMs = performance.now();
          for (const object of items) {
            found.set(keyOf(object.metadata), this.#toEntry(object));
          }
        },
        options,
      );
      this.#replaceAll(found);
      this.#resolveSynced();
      return { tag: "listed", resourceVersion };
    } catch (error) {
      return { tag: "failed", error, isExpired: hasKubeCode(error, "Expired") };
    }
  }

  async #watch(from: string): Promise<ReflectorEvent> {
    const { cluster, kind, scope } = this.#options;
    const { watchSeconds, responseTimeoutMs, idleTimeoutMs } = this.#timing;
    const startedAtMs = performance.now();
    let resourceVersion = from;
    let eventCount = 0;
    const applyEvent = (event: WatchEvent<T>): void => {
      this.#lastSeenAtMs = performance.now();
      eventCount += 1;
      resourceVersion = event.tag === "bookmark" ? event.resourceVersion : this.#applyEvent(event);
    };
    const ended = (): { resourceVersion: string; madeProgress: boolean } => ({
      resourceVersion,
      madeProgress: eventCount > 0 || performance.now() - startedAtMs > 1_000,
    });
    try {
      const timeoutSeconds = Math.round(watchSeconds * (1 + this.#random.fraction()));
      const options = {
        ...scope,
        resourceVersion: from,
        timeoutSeconds,
        responseTimeoutMs,
        idleTimeoutMs,
        signal: this.#stopping.signal,
      };
      if (this.#progress.failedCount > 0 && (await this.#isServerBehind(from))) {
        const error = new Error(`the API server is behind version ${from}, as after a restore of etcd`);
        return { tag: "watchFailed", ...ended(), error, suspicion: "certainty" };
      }
      await cluster.watch<T>(kind, options, applyEvent);
      return { tag: "watchEnded", ...ended() };
    } catch (error) {
      return { tag: "watchFailed", ...ended(), error, suspicion: versionSuspicionOf(error) };
    }
  }

  /** A server accepts a watch from a version that it has not reached, and then sends nothing. An empty list has its version. */
  async #isServerBehind(version: string): Promise<boolean> {
    const { cluster, kind, scope } = this.#options;
    const fieldSelector = [scope?.fieldSelector ?? "", "metadata.name=-"].filter((term) => term !== "").join();
    const options = { signal: this.#stopping.signal, timeoutMs: this.#timing.responseTimeoutMs };
    const current = await cluster.listPages({ kind, ...scope, fieldSelector }, () => undefined, options);
    return Number(current) < Number(version);
  }

  #applyEvent({ tag, object }: Exclude<WatchEvent<T>, { tag: "bookmark" }>): string {
    const key = keyOf(object.metadata);
    const entry = this.#toEntry(object);
    this.#set(key, tag === "deleted" ? undefined : entry);
    return entry.resourceVersion;
  }

  #toEntry(object: T): Entry<Cached> {
    const { toEntry } = this.#options;
    const cached = toEntry === undefined ? (withoutManagedFields(object) as unknown as Cached) : toEntry(object);
    return { cached, resourceVersion: object.metadata.resourceVersion ?? "" };
  }

  #replaceAll(found: ReadonlyMap<string, Entry<Cached>>): void {
    for (const key of this.keys()) {
      if (!found.has(key)) {
        this.#set(key, undefined);
      }
    }
    for (const [key, entry] of found) {
      if (this.#entries.get(key)?.resourceVersion !== entry.resourceVersion) {
        this.#set(key, entry);
      }
    }
  }

  #set(key: string, entry: Entry<Cached> | undefined): void {
    const before = this.#entries.get(key)?.cached;
    if (entry === undefined) {
      this.#entries.delete(key);
    } else {
      this.#entries.set(key, entry);
    }
    const change = { key, before, after: entry?.cached };
    this.#index(change);
    if (before === undefined && entry === undefined) {
      return;
    }
    for (const listener of this.#listeners) {
      try {
        listener(change);
      } catch (error) {
        this.#log.error({ error, object: key, plural: this.#options.kind.plural }, "a listener failed");
      }
    }
  }

  #index({ key, before, after }: Change<Cached>): void {
    for (const [name, valuesOf] of Object.entries(this.#options.indexes ?? {})) {
      const index = this.#indexes.get(name) ?? new Map<string, Set<string>>();
      for (const value of before === undefined ? [] : valuesOf(before)) {
        removeFrom(index, value, key);
      }
      for (const value of after === undefined ? [] : valuesOf(after)) {
        index.set(value, (index.get(value) ?? new Set()).add(key));
      }
    }
  }

  /** Logs the first of consecutive failures, and the recovery. */
  #logProgress(before: Progress, event: ReflectorEvent): void {
    const { plural } = this.#options.kind;
    const { failedCount, delayMs } = this.#progress;
    if (event.tag === "failed" || event.tag === "watchFailed") {
      // Expired versions (after a server restart, for example) and idle watches of an unchanging kind are normal.
      const isExpected = hasKubeCode(event.error, "Expired") || isIdleTimeout(event);
      const level = failedCount === 1 && !isExpected ? "warn" : "debug";
      this.#log[level]({ error: event.error, plural, failedCount, delayMs }, "failed to list or watch");
    } else if (before.failedCount > 0 && failedCount === 0) {
      this.#log.info({ plural, failedCount: before.failedCount }, "list and watch recovered");
    }
  }

  /** Waits for 50 to 100% of the delay (jitter), so that a thousand nodes do not reconnect at the same moment. */
  #wait(delayMs: number): Promise<void> {
    return sleep(delayMs * (0.5 + 0.5 * this.#random.fraction()), this.#stopping.signal);
  }
}

const isIdleTimeout = (event: ReflectorEvent): boolean =>
  event.tag === "watchFailed" && event.madeProgress && hasKubeCode(event.error, "TimedOut");

function removeFrom(index: Map<string, Set<string>>, value: string, key: string): void {
  const keys = index.get(value);
  keys?.delete(key);
  if (keys?.size === 0) {
    index.delete(value);
  }
}

/** Classifies a watch error by whether the resource version may have caused it. */
export function versionSuspicionOf(error: unknown): VersionSuspicion {
  if (hasKubeCode(error, "Unreachable", "TimedOut", "Untrusted", "TooManyRequests", "Unauthorized")) {
    return "none";
  }
  return hasKubeCode(error, "ServerTrouble") ? "some" : "certainty";
}

/** managedFields are often longer than the rest of the object. */
function withoutManagedFields<T extends KubeObject>(object: T): T {
  return { ...object, metadata: { ...object.metadata, managedFields: undefined } };
}
