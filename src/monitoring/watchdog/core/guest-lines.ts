/** What became of the guests of nodes that are silent: the first thing that people want to know. */
import { type WatchedNode } from "./watched-nodes.ts";

export type GuestLines = {
  readonly all: readonly string[];
  /** Guests that run on no node that is heard. */
  readonly down: readonly string[];
  /** Guests that still run, and would not survive the loss of their node. */
  readonly alone: readonly string[];
  /** The nodes on which the guests that are not down run. */
  readonly nodes: readonly string[];
};

export function traceGuests(lost: readonly WatchedNode[], nodes: readonly WatchedNode[]): GuestLines {
  const present = nodes.filter(({ isSilent }) => !isSilent);
  const all = unite(
    lost.flatMap(({ news }) => [...(news?.runs ?? []), ...(news?.runsAlone ?? []), ...(news?.standsBy ?? [])]),
  );
  const ended = new Set(present.flatMap(({ news }) => news?.ended ?? []));
  const alone = new Set(present.flatMap(({ news }) => news?.runsAlone ?? []));
  const running = new Set([...alone, ...present.flatMap(({ news }) => news?.runs ?? [])]);
  // Where a node had no room for all names, a guest that is not named may run there.
  const isCutOff = present.some(({ news }) => news?.isCutOff === true);
  return {
    all,
    down: isCutOff ? [] : all.filter((guest) => !running.has(guest) && !ended.has(guest)),
    alone: all.filter((guest) => alone.has(guest)),
    nodes: present
      .filter(({ news }) =>
        all.some((guest) => news?.runs.includes(guest) === true || news?.runsAlone.includes(guest) === true),
      )
      .map(({ name }) => name),
  };
}

export const unite = (names: readonly string[]): readonly string[] => [...new Set(names)].sort();

const NAMES_MAX = 10;

/** `a, b and 3 more`. */
export function writeNames(names: readonly string[]): string {
  const shown = names.slice(0, NAMES_MAX).join(", ");
  return names.length <= NAMES_MAX ? shown : `${shown} and ${names.length - NAMES_MAX} more`;
}

export const countGuests = (count: number): string => (count === 1 ? "1 guest" : `${count} guests`);

/** The sentence that a notice begins with. */
export function sayUsers({ all, down, alone }: GuestLines): string {
  if (all.length === 0) {
    return "No guest is affected.";
  }
  if (down.length > 0) {
    return `${down.length} of ${countGuests(all.length)} ${down.length === 1 ? "is" : "are"} down.`;
  }
  const says = all.length === 1 ? "Its guest runs on" : `All ${all.length} guests run on`;
  return alone.length === 0
    ? `${says}.`
    : `${says}, ${alone.length === all.length ? "" : `${alone.length} of them `}without protection.`;
}

/** What was done for them. */
export function sayDone({ all, down, alone, nodes }: GuestLines): string {
  const went = all.filter((guest) => !down.includes(guest));
  const parts = [
    went.length === 0 ? "" : `${writeNames(went)} ${went.length === 1 ? "runs" : "run"} at ${writeNames(nodes)}`,
    alone.length === 0 ? "" : `${countGuests(alone.length)} without protection until another node has a copy`,
    down.length === 0 ? "" : `nobody runs ${writeNames(down)}`,
  ].filter((part) => part !== "");
  return parts.length === 0 ? "nothing had to be done" : parts.join("; ");
}
