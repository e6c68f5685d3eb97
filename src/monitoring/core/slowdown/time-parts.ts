/** The arithmetic of attribution: extra milliseconds, and the layers that they belong to. */
import type { Layer } from "../../../api/monitoring-status.ts";
import type { LayerCosts } from "./layer-costs.ts";
import type { SideRole } from "./layer-rates.ts";
import { sumOf } from "./request-window.ts";

export type TimePart = {
  /** Undefined if the stats needed to attribute the time are missing. */
  readonly layer: Layer | undefined;
  readonly ms: number;
  /** The side of the layer, if it exists on both. */
  readonly role?: SideRole;
  readonly disk?: string;
};

/** A layer's estimated cost, and the further time that it may account for if nothing else does. */
export type Claims = Readonly<Record<"likely" | "further", readonly TimePart[]>>;

export type Comparison = {
  readonly before: LayerCosts;
  readonly now: LayerCosts;
  /** The window that defines a request's resource needs: the healthy one, or else the current one. */
  readonly usual: LayerCosts;
  /** True if output is buffered, as in FaultTolerant. Otherwise disk writes wait for the standby. */
  readonly isOutputBuffered: boolean;
  readonly hasStandby: boolean;
  /** True if responses wait until the standby has synced the guest's flushes, in either mode. */
  readonly hasDurableCommits: boolean;
};

/** The increase of a value: never negative, and 0 if unknown. */
export const growthOf = (now: number | undefined, before: number | undefined): number =>
  now === undefined || before === undefined ? 0 : Math.max(0, now - before);

export const totalMsOf = (parts: readonly TimePart[]): number => sumOf(parts.map(({ ms }) => ms));

export const scaleParts = (parts: readonly TimePart[], factor: number): readonly TimePart[] =>
  parts.map((part) => ({ ...part, ms: part.ms * factor }));

/** Scales the parts down proportionally, so that they total at most `ms`. */
export function fitParts(parts: readonly TimePart[], ms: number): readonly TimePart[] {
  const totalMs = totalMsOf(parts);
  return totalMs <= Math.max(0, ms) ? parts : scaleParts(parts, Math.max(0, ms) / totalMs);
}

/** Allocates `ms` to the claims in order, each up to its amount. The remainder is unattributed. */
export function allocateTime(ms: number, claims: readonly TimePart[]): readonly TimePart[] {
  let leftMs = ms;
  return [...claims, { layer: undefined, ms: Infinity }].map((claim) => {
    const takenMs = Math.min(leftMs, claim.ms);
    leftMs -= takenMs;
    return { ...claim, ms: takenMs };
  });
}
