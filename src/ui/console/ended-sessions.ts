/**
 * Session revocation, local to this replica. It rejects the cookie of a user who signed out here, and closes a
 * session's WebSockets when the session or its token expires.
 */
import type { UserSession } from "./session-times.ts";

/** Above this limit the oldest entry is evicted; its token has most likely expired. */
const ENTRIES_MAX = 10_000;

type Subscriber = { readonly ids: readonly string[]; readonly onEnd: () => void };

export class EndedSessions {
  readonly #ended = new Set<string>();
  readonly #subscribers = new Set<Subscriber>();

  hasEnded({ id }: UserSession): boolean {
    return this.#ended.has(id);
  }

  end({ id }: UserSession): void {
    this.#ended.add(id);
    const [oldest = ""] = this.#ended;
    if (this.#ended.size > ENTRIES_MAX) {
      this.#ended.delete(oldest);
    }
    for (const { ids, onEnd } of this.#subscribers) {
      if (ids.includes(id)) {
        onEnd();
      }
    }
  }

  /** Calls `onEnd` when the first of the sessions becomes invalid. Returns an unsubscribe function. */
  subscribe(sessions: readonly UserSession[], onEnd: () => void): () => void {
    const subscriber = { ids: sessions.map(({ id }) => id), onEnd };
    const timer = setTimeout(onEnd, Math.min(...sessions.map(({ tokenUntilMs }) => tokenUntilMs)) - Date.now());
    this.#subscribers.add(subscriber);
    return () => {
      clearTimeout(timer);
      this.#subscribers.delete(subscriber);
    };
  }
}
