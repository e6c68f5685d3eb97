/**
 * Link preference: which replication link should carry the data. The first in the configuration is preferred.
 *
 * The data returns to a link once that has been up for a hold-down time, which doubles with each recent failure of the link
 * (flap damping). Pure: the shell supplies the time.
 */
import type { LinkLossCause } from "./side-state.ts";

type LinkHistory = {
  readonly name: string;
  /** Undefined while the link is down. */
  readonly upSinceMs?: number | undefined;
  readonly failedAtMs: readonly number[];
};

/** In the order of the configuration. */
export type LinkHistories = readonly LinkHistory[];

const HOLD_DOWN_MS = 10_000;
/** Limits the hold-down time to 43 minutes. */
const FAILURES_MAX = 9;
const FAILURE_WINDOW_MS = 6 * 3_600_000;
/** Links that are all lost within this time have not failed: the peer has. */
const COMMON_CAUSE_MS = 2_000;

export const startLinkHistories = (names: readonly string[]): LinkHistories =>
  names.map((name) => ({ name, failedAtMs: [] }));

export const recordLinkUp = (links: LinkHistories, name: string, nowMs: number): LinkHistories =>
  links.map((link) => (link.name === name ? { ...link, upSinceMs: nowMs } : link));

/** A connection that was closed has not failed: every session ends that way. */
export function recordLinkDown(links: LinkHistories, name: string, by: LinkLossCause, nowMs: number): LinkHistories {
  const after = links.map((link) => {
    const failedAtMs = by === "closed" ? link.failedAtMs : [...link.failedAtMs, nowMs].slice(-FAILURES_MAX);
    return link.name === name ? { name, failedAtMs } : link;
  });
  return after.some(({ upSinceMs }) => upSinceMs !== undefined)
    ? after
    : after.map((link) => ({ ...link, failedAtMs: link.failedAtMs.filter((atMs) => nowMs - atMs > COMMON_CAUSE_MS) }));
}

function holdDownMs({ failedAtMs }: LinkHistory, nowMs: number): number {
  const count = failedAtMs.filter((atMs) => nowMs - atMs < FAILURE_WINDOW_MS).length;
  return HOLD_DOWN_MS * 2 ** Math.max(0, count - 1);
}

/** Orders the links for a new session. One that has failed recently comes last, because a copy does not survive its link. */
export function rankLinks(links: LinkHistories, nowMs: number): readonly string[] {
  const isDamped = (link: LinkHistory): boolean =>
    nowMs - (link.failedAtMs.at(-1) ?? -Infinity) < holdDownMs(link, nowMs);
  return [...links.filter((link) => !isDamped(link)), ...links.filter(isDamped)].map(({ name }) => name);
}

/** Finds a stable link that is preferred to the one that carries the data. */
export function findBetterLink(links: LinkHistories, current: string, nowMs: number): string | undefined {
  const isStable = (link: LinkHistory): boolean => nowMs - (link.upSinceMs ?? nowMs) >= holdDownMs(link, nowMs);
  const best = links.find((link) => link.name === current || isStable(link));
  return best?.name === current ? undefined : best?.name;
}
