/** Impact of silent nodes on their guests, which is the first thing that a notification states. */
import type { WatchedNode } from "./watched-nodes.ts";

export type GuestImpact = {
  readonly all: readonly string[];
  /** Guests that run on no reporting node. */
  readonly down: readonly string[];
  /** Guests that still run, and would not survive the loss of their node. */
  readonly unprotected: readonly string[];
  /** The nodes on which the guests that are not down run. */
  readonly nodes: readonly string[];
};

export function assessGuestImpact(lost: readonly WatchedNode[], nodes: readonly WatchedNode[]): GuestImpact {
  const present = nodes.filter(({ isSilent }) => !isSilent);
  const all = sortUniqueNames(
    lost.flatMap(({ news: report }) => [
      ...(report?.runs ?? []),
      ...(report?.runsAlone ?? []),
      ...(report?.standsBy ?? []),
    ]),
  );
  const ended = new Set(present.flatMap(({ news: report }) => report?.ended ?? []));
  const unprotected = new Set(present.flatMap(({ news: report }) => report?.runsAlone ?? []));
  const running = new Set([...unprotected, ...present.flatMap(({ news: report }) => report?.runs ?? [])]);
  // If a node's report is truncated, an unlisted guest may be running there.
  const isTruncated = present.some(({ news: report }) => report?.isCutOff === true);
  return {
    all,
    down: isTruncated ? [] : all.filter((guest) => !running.has(guest) && !ended.has(guest)),
    unprotected: all.filter((guest) => unprotected.has(guest)),
    nodes: present
      .filter(({ news: report }) =>
        all.some((guest) => report?.runs.includes(guest) === true || report?.runsAlone.includes(guest) === true),
      )
      .map(({ name }) => name),
  };
}

export const sortUniqueNames = (names: readonly string[]): readonly string[] => [...new Set(names)].sort();

const NAMES_MAX = 10;

/** `a, b and 3 more`. */
export function formatNameList(names: readonly string[]): string {
  const listed = names.slice(0, NAMES_MAX).join(", ");
  return names.length <= NAMES_MAX ? listed : `${listed} and ${names.length - NAMES_MAX} more`;
}

export const formatVmCount = (count: number): string => (count === 1 ? "1 VM" : `${count} VMs`);

/** Formats the first sentence of a notification. */
export function formatImpact({ all, down, unprotected }: GuestImpact): string {
  if (all.length === 0) {
    return "No VM is affected.";
  }
  if (down.length > 0) {
    return `${down.length} of ${formatVmCount(all.length)} ${down.length === 1 ? "is" : "are"} down.`;
  }
  const message = all.length === 1 ? "Its VM is still running" : `All ${all.length} VMs are still running`;
  return unprotected.length === 0
    ? `${message}.`
    : `${message}, ${unprotected.length === all.length ? "" : `${unprotected.length} of them `}without protection.`;
}

/** Formats the actions that were taken for the guests. */
export function formatActionsTaken({ all, down, unprotected, nodes }: GuestImpact): string {
  const running = all.filter((guest) => !down.includes(guest));
  const parts = [
    running.length === 0
      ? ""
      : `${formatNameList(running)} ${running.length === 1 ? "runs" : "run"} on ${formatNameList(nodes)}`,
    unprotected.length === 0
      ? ""
      : `${formatVmCount(unprotected.length)} without protection until another node has a replica`,
    down.length === 0 ? "" : `no node runs ${formatNameList(down)}`,
  ].filter((part) => part !== "");
  return parts.length === 0 ? "no action was needed" : parts.join("; ");
}
