/** Impact of silent nodes on their guests, which is the first thing that a notification states. */
import { type WatchedNode } from "./watched-nodes.ts";

export type GuestLines = {
  readonly all: readonly string[];
  /** Guests that run on no reporting node. */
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
  // If a node's report is truncated, an unlisted guest may be running there.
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

export const countGuests = (count: number): string => (count === 1 ? "1 VM" : `${count} VMs`);

/** Formats the first sentence of a notification. */
export function sayUsers({ all, down, alone }: GuestLines): string {
  if (all.length === 0) {
    return "No VM is affected.";
  }
  if (down.length > 0) {
    return `${down.length} of ${countGuests(all.length)} ${down.length === 1 ? "is" : "are"} down.`;
  }
  const says = all.length === 1 ? "Its VM is still running" : `All ${all.length} VMs are still running`;
  return alone.length === 0
    ? `${says}.`
    : `${says}, ${alone.length === all.length ? "" : `${alone.length} of them `}without protection.`;
}

/** Formats the actions that were taken for the guests. */
export function sayDone({ all, down, alone, nodes }: GuestLines): string {
  const went = all.filter((guest) => !down.includes(guest));
  const parts = [
    went.length === 0 ? "" : `${writeNames(went)} ${went.length === 1 ? "runs" : "run"} on ${writeNames(nodes)}`,
    alone.length === 0 ? "" : `${countGuests(alone.length)} without protection until another node has a replica`,
    down.length === 0 ? "" : `no node runs ${writeNames(down)}`,
  ].filter((part) => part !== "");
  return parts.length === 0 ? "no action was needed" : parts.join("; ");
}
