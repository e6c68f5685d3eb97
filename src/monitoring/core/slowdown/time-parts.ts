/** The arithmetic of attribution: extra milliseconds, and whose they are. */
import { type Layer } from "../../../api/monitoring-status.ts";
import { type LayerCosts } from "./layer-costs.ts";
import { type SideRole } from "./layer-rates.ts";
import { sumOf } from "./request-window.ts";

export type TimePart = {
  /** Undefined where the figures that would tell whose time it is are missing. */
  readonly layer: Layer | undefined;
  readonly ms: number;
  /** Where the layer is, if it has several places. */
  readonly role?: SideRole;
  readonly disk?: string;
};

/** What a layer is estimated to cost, and what more it may cost if nothing else explains that. */
export type Claims = Readonly<Record<"likely" | "further", readonly TimePart[]>>;

export type Comparison = {
  readonly before: LayerCosts;
  readonly now: LayerCosts;
  /** The window that tells what a request needs: the healthy one, or without one the present. */
  readonly usual: LayerCosts;
  /** Whether output is held, as in FaultTolerant. Otherwise disk writes wait for the standby. */
  readonly isHeld: boolean;
  readonly hasStandby: boolean;
};

/** How much a figure has grown: never less than 0, and 0 if it is not known. */
export const growthOf = (now: number | undefined, before: number | undefined): number =>
  now === undefined || before === undefined ? 0 : Math.max(0, now - before);

export const totalMsOf = (parts: readonly TimePart[]): number => sumOf(parts.map(({ ms }) => ms));

export const scaleParts = (parts: readonly TimePart[], factor: number): readonly TimePart[] =>
  parts.map((part) => ({ ...part, ms: part.ms * factor }));

/** The parts in their proportions, together no more than `ms`. */
export function fitParts(parts: readonly TimePart[], ms: number): readonly TimePart[] {
  const totalMs = totalMsOf(parts);
  return totalMs <= Math.max(0, ms) ? parts : scaleParts(parts, Math.max(0, ms) / totalMs);
}

/** Gives `ms` to the claims in their order, to each as much as it claims. What is left over is nobody's. */
export function shareOut(ms: number, claims: readonly TimePart[]): readonly TimePart[] {
  let leftMs = ms;
  return [...claims, { layer: undefined, ms: Infinity }].map((claim) => {
    const takenMs = Math.min(leftMs, claim.ms);
    leftMs -= takenMs;
    return { ...claim, ms: takenMs };
  });
}
