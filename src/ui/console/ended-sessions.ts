/**
 * The ends of sessions, as far as this replica knows them: it refuses the cookie of a user who has signed out here, and ends the
 * WebSockets that were opened with a session when that session or its token ends.
 */
import { type UserSession } from "./session-times.ts";

/** Beyond this the oldest is forgotten, whose token has most likely ended. */
const REMEMBERED_MAX = 10_000;

type Follower = { readonly ids: readonly string[]; readonly onEnd: () => void };

export class EndedSessions {
  readonly #ended = new Set<string>();
  readonly #followers = new Set<Follower>();

  hasEnded({ id }: UserSession): boolean {
    return this.#ended.has(id);
  }

  end({ id }: UserSession): void {
    this.#ended.add(id);
    const [oldest = ""] = this.#ended;
    if (this.#ended.size > REMEMBERED_MAX) {
      this.#ended.delete(oldest);
    }
    for (const { ids, onEnd } of this.#followers) {
      if (ids.includes(id)) {
        onEnd();
      }
    }
  }

  /** Calls when the first of the sessions cannot be used any more. Returns the way to end that. */
  follow(sessions: readonly UserSession[], onEnd: () => void): () => void {
    const follower = { ids: sessions.map(({ id }) => id), onEnd };
    const timer = setTimeout(onEnd, Math.min(...sessions.map(({ tokenUntilMs }) => tokenUntilMs)) - Date.now());
    this.#followers.add(follower);
    return () => {
      clearTimeout(timer);
      this.#followers.delete(follower);
    };
  }
}
