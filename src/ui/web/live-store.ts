/**
 * Client-side cache of all objects that the pages show, updated over one WebSocket. It reconnects automatically, and
 * each feed reports whether its data is current.
 */
import { type ConsoleError, type FeedMessage, type ShownObject, type WatchRequest } from "../api/console-protocol.ts";
import { WatchConnection } from "./watch-connection.ts";

export type FeedName = Readonly<Omit<Extract<WatchRequest, { tag: "watch" }>, "tag" | "id">>;

export type Feed<T = ShownObject> = {
  readonly objects: readonly T[];
  /** `away`: the objects are as they were at `liveAtMs`. `refused`: the user may not read them, or has to sign in. */
  readonly phase: "loading" | "live" | "away" | "refused";
  readonly says: string;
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
  objects: Map<string, ShownObject>;
  /** A partially received list. */
  arriving: Map<string, ShownObject> | undefined;
  feed: Feed;
  timer: number | undefined;
};

/** Changes come in bursts, which are batched into one render. */
const GATHER_MS = 100;
/** Enough for all kinds of two clusters. */
const KEPT_MAX = 16;

const keyOf = ({ metadata }: ShownObject): string => `${metadata.namespace ?? ""}/${metadata.name}`;
const nameOf = ({ cluster, kind, namespace, name, regarding }: FeedName): string =>
  JSON.stringify([cluster, kind, namespace, name, regarding?.kind, regarding?.name]);

export class LiveStore {
  readonly #entries = new Map<string, Entry>();
  readonly #byId = new Map<number, Entry>();
  #heardAtMs = 0;
  #nextId = 1;
  readonly #line = new WatchConnection({
    onOpen: () => {
      for (const entry of this.#entries.values()) {
        entry.arriving = undefined;
        this.#ask(entry);
      }
    },
    onMessage: (text) => {
      this.#heardAtMs = Date.now();
      this.#take(JSON.parse(text) as FeedMessage);
    },
    onAway: () => {
      for (const entry of this.#entries.values()) {
        this.#tellAway(entry, "The console server is not responding.");
      }
    },
  });

  /** The time of the next reconnection attempt; 0 while connected. */
  get nextAttemptAtMs(): number {
    return this.#line.nextAttemptAtMs;
  }

  connectNow(): void {
    this.#line.connectNow();
  }

  /**
   * Returns an unsubscribe function. Unused watches stay cached up to a limit, so that a revisited page renders at once.
   */
  subscribe(name: FeedName, listener: () => void): () => void {
    const { listeners } = this.#findEntry(name);
    listeners.add(listener);
    // The page's other feeds subscribe in the same tick, and must not be evicted as unused.
    queueMicrotask(() => {
      this.#makeRoom();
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
        const ends = names.map((name) => this.subscribe(name, listener));
        return () => {
          for (const end of ends) {
            end();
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
  watchAgain(name: FeedName): void {
    const entry = this.#findEntry(name);
    this.#tell(entry, { phase: "loading" });
    this.#ask(entry);
  }

  #findEntry(name: FeedName): Entry {
    const found = this.#entries.get(nameOf(name));
    if (found !== undefined) {
      return found;
    }
    const feed: Feed = { objects: [], phase: "loading", says: "", code: "", liveAtMs: 0 };
    const id = this.#nextId++;
    const entry: Entry = {
      name,
      id,
      feed,
      listeners: new Set(),
      objects: new Map(),
      arriving: undefined,
      timer: undefined,
    };
    this.#entries.set(nameOf(name), entry);
    this.#byId.set(id, entry);
    this.#ask(entry);
    return entry;
  }

  /** The server limits the watches per tab, so unused ones are evicted, oldest first. */
  #makeRoom(): void {
    const left = [...this.#entries.values()].filter(({ listeners }) => listeners.size === 0);
    for (const { id, name, timer } of left.slice(0, Math.max(0, this.#entries.size - KEPT_MAX))) {
      const request: WatchRequest = { tag: "stop", id };
      clearTimeout(timer);
      this.#entries.delete(nameOf(name));
      this.#byId.delete(id);
      this.#line.send(JSON.stringify(request));
    }
  }

  #ask({ id, name }: Entry): void {
    const request: WatchRequest = { tag: "watch", id, ...name };
    this.#line.send(JSON.stringify(request));
  }

  #take(message: FeedMessage): void {
    const entry = message.tag === "beat" ? undefined : this.#byId.get(message.id);
    if (message.tag === "beat" || entry === undefined) {
      return;
    }
    switch (message.tag) {
      case "listed":
        this.#takeList(entry, message.objects, message.isLast);
        break;
      case "changed":
        entry.objects.set(keyOf(message.object), message.object);
        this.#gather(entry);
        break;
      case "deleted":
        entry.objects.delete(keyOf(message.object));
        this.#gather(entry);
        break;
      case "away":
        this.#tellAway(entry, "The API server is not responding.");
        break;
      case "refused":
        this.#tellRefused(entry, message);
        break;
    }
  }

  #takeList(entry: Entry, objects: readonly ShownObject[], isLast: boolean): void {
    entry.arriving ??= new Map();
    for (const object of objects) {
      entry.arriving.set(keyOf(object), object);
    }
    if (isLast) {
      entry.objects = entry.arriving;
      entry.arriving = undefined;
      this.#tell(entry, { phase: "live", liveAtMs: Date.now() });
    }
  }

  #tellAway(entry: Entry, says: string): void {
    entry.arriving = undefined;
    if (entry.feed.phase === "live") {
      this.#tell(entry, { phase: "away", says, liveAtMs: this.#heardAtMs });
    } else if (entry.feed.phase === "loading") {
      this.#tell(entry, { phase: "away", says });
    }
  }

  #tellRefused(entry: Entry, { code, says }: ConsoleError): void {
    const { phase, liveAtMs } = entry.feed;
    entry.arriving = undefined;
    this.#tell(entry, { phase: "refused", code, says, liveAtMs: phase === "live" ? this.#heardAtMs : liveAtMs });
  }

  #gather(entry: Entry): void {
    entry.timer ??= setTimeout(() => {
      this.#tell(entry, {});
    }, GATHER_MS);
  }

  #tell(entry: Entry, news: Partial<Feed>): void {
    clearTimeout(entry.timer);
    entry.timer = undefined;
    entry.feed = { ...entry.feed, ...news, objects: [...entry.objects.values()] };
    for (const listener of entry.listeners) {
      listener();
    }
  }
}
