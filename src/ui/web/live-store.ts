/**
 * Client-side cache of all objects that the pages show, updated over one WebSocket. It reconnects automatically, and
 * each feed reports whether its data is current.
 */
import type { ConsoleError, FeedMessage, ConsoleObject, WatchRequest } from "../api/console-protocol.ts";
import { WatchConnection } from "./watch-connection.ts";

export type FeedName = Readonly<Omit<Extract<WatchRequest, { tag: "watch" }>, "tag" | "id">>;

export type Feed<T = ConsoleObject> = {
  readonly objects: readonly T[];
  /** `away`: the objects are as they were at `liveAtMs`. `refused`: the user may not read them, or has to sign in. */
  readonly phase: "loading" | "live" | "away" | "refused";
  readonly message: string;
  readonly code: string;
  readonly liveAtMs: number;
};

/** Returns whether the objects are stale. They are also retained after a refusal, such as an expired session. */
export const isOutdated = ({ phase, liveAtMs }: Feed<unknown>): boolean =>
  phase === "away" || (phase !== "live" && liveAtMs !== 0);

type Entry = {
  readonly name: FeedName;
  readonly id: number;
  readonly listeners: Set<() => void>;
  objects: Map<string, ConsoleObject>;
  /** A partially received list. */
  pendingList: Map<string, ConsoleObject> | undefined;
  feed: Feed;
  timer: number | undefined;
};

/** Changes come in bursts, which are batched into one render. */
const BATCH_MS = 100;
/** Enough for all kinds of two clusters. */
const CACHED_WATCHES_MAX = 16;

const keyOf = ({ metadata }: ConsoleObject): string => `${metadata.namespace ?? ""}/${metadata.name}`;
const nameOf = ({ cluster, kind, namespace, name, regarding }: FeedName): string =>
  JSON.stringify([cluster, kind, namespace, name, regarding?.kind, regarding?.name]);

export class LiveStore {
  readonly #entries = new Map<string, Entry>();
  readonly #byId = new Map<number, Entry>();
  #lastSeenAtMs = 0;
  #nextId = 1;
  readonly #connection = new WatchConnection({
    onOpen: () => {
      for (const entry of this.#entries.values()) {
        entry.pendingList = undefined;
        this.#requestWatch(entry);
      }
    },
    onMessage: (text) => {
      this.#lastSeenAtMs = Date.now();
      this.#onMessage(JSON.parse(text) as FeedMessage);
    },
    onUnreachable: () => {
      for (const entry of this.#entries.values()) {
        this.#markUnreachable(entry, "The console server is not responding.");
      }
    },
  });

  /** The time of the next reconnection attempt; 0 while connected. */
  get nextAttemptAtMs(): number {
    return this.#connection.nextAttemptAtMs;
  }

  connectNow(): void {
    this.#connection.connectNow();
  }

  /**
   * Returns an unsubscribe function. Unused watches stay cached up to a limit, so that a revisited page renders at once.
   */
  subscribe(name: FeedName, listener: () => void): () => void {
    const { listeners } = this.#findEntry(name);
    listeners.add(listener);
    // The page's other feeds subscribe in the same tick, and must not be evicted as unused.
    queueMicrotask(() => {
      this.#evictUnused();
    });
    return () => {
      listeners.delete(listener);
    };
  }

  read(name: FeedName): Feed {
    return this.#findEntry(name).feed;
  }

  /** Combines several feeds into one source, whose snapshot changes identity only when one of them changes. */
  combine(names: readonly FeedName[]): {
    readonly subscribe: (listener: () => void) => () => void;
    readonly read: () => readonly Feed[];
  } {
    let last: readonly Feed[] = [];
    return {
      subscribe: (listener) => {
        const unsubscribers = names.map((name) => this.subscribe(name, listener));
        return () => {
          for (const unsubscribe of unsubscribers) {
            unsubscribe();
          }
        };
      },
      read: () => {
        const feeds = names.map((name) => this.read(name));
        last = feeds.every((feed, index) => feed === last[index]) ? last : feeds;
        return last;
      },
    };
  }

  /** Restarts a watch after a refusal. */
  retryWatch(name: FeedName): void {
    const entry = this.#findEntry(name);
    this.#publish(entry, { phase: "loading" });
    this.#requestWatch(entry);
  }

  #findEntry(name: FeedName): Entry {
    const found = this.#entries.get(nameOf(name));
    if (found !== undefined) {
      return found;
    }
    const feed: Feed = { objects: [], phase: "loading", message: "", code: "", liveAtMs: 0 };
    const id = this.#nextId++;
    const entry: Entry = {
      name,
      id,
      feed,
      listeners: new Set(),
      objects: new Map(),
      pendingList: undefined,
      timer: undefined,
    };
    this.#entries.set(nameOf(name), entry);
    this.#byId.set(id, entry);
    this.#requestWatch(entry);
    return entry;
  }

  /** The server limits the watches per tab, so unused ones are evicted, oldest first. */
  #evictUnused(): void {
    const unused = [...this.#entries.values()].filter(({ listeners }) => listeners.size === 0);
    for (const { id, name, timer } of unused.slice(0, Math.max(0, this.#entries.size - CACHED_WATCHES_MAX))) {
      const request: WatchRequest = { tag: "stop", id };
      clearTimeout(timer);
      this.#entries.delete(nameOf(name));
      this.#byId.delete(id);
      this.#connection.send(JSON.stringify(request));
    }
  }

  #requestWatch({ id, name }: Entry): void {
    const request: WatchRequest = { tag: "watch", id, ...name };
    this.#connection.send(JSON.stringify(request));
  }

  #onMessage(message: FeedMessage): void {
    const entry = message.tag === "beat" ? undefined : this.#byId.get(message.id);
    if (message.tag === "beat" || entry === undefined) {
      return;
    }
    switch (message.tag) {
      case "listed":
        this.#onList(entry, message.objects, message.isLast);
        break;
      case "changed":
        entry.objects.set(keyOf(message.object), message.object);
        this.#schedulePublish(entry);
        break;
      case "deleted":
        entry.objects.delete(keyOf(message.object));
        this.#schedulePublish(entry);
        break;
      case "away":
        this.#markUnreachable(entry, "The API server is not responding.");
        break;
      case "refused":
        this.#markRefused(entry, message);
        break;
    }
  }

  #onList(entry: Entry, objects: readonly ConsoleObject[], isLast: boolean): void {
    entry.pendingList ??= new Map();
    for (const object of objects) {
      entry.pendingList.set(keyOf(object), object);
    }
    if (isLast) {
      entry.objects = entry.pendingList;
      entry.pendingList = undefined;
      this.#publish(entry, { phase: "live", liveAtMs: Date.now() });
    }
  }

  #markUnreachable(entry: Entry, message: string): void {
    entry.pendingList = undefined;
    if (entry.feed.phase === "live") {
      this.#publish(entry, { phase: "away", message, liveAtMs: this.#lastSeenAtMs });
    } else if (entry.feed.phase === "loading") {
      this.#publish(entry, { phase: "away", message });
    }
  }

  #markRefused(entry: Entry, { code, says: message }: ConsoleError): void {
    const { phase, liveAtMs } = entry.feed;
    entry.pendingList = undefined;
    this.#publish(entry, {
      phase: "refused",
      code,
      message,
      liveAtMs: phase === "live" ? this.#lastSeenAtMs : liveAtMs,
    });
  }

  #schedulePublish(entry: Entry): void {
    entry.timer ??= setTimeout(() => {
      this.#publish(entry, {});
    }, BATCH_MS);
  }

  #publish(entry: Entry, update: Partial<Feed>): void {
    clearTimeout(entry.timer);
    entry.timer = undefined;
    entry.feed = { ...entry.feed, ...update, objects: [...entry.objects.values()] };
    for (const listener of entry.listeners) {
      listener();
    }
  }
}
