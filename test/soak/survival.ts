/** Outcome of a fault, derived from the state transitions that the engines logged. */
import type { Cluster } from "../lab/cluster.ts";

/**
 * - `unnoticed`: it stayed protected
 * - `went on alone`: it continued on the same host until the standby was in sync again
 * - `handed over`, `taken over`: a switchover or a failover
 * - `standstill`: it was paused until one of two faults was healed
 * - `booted`: it rebooted, as expected
 */
export type Survival = "unnoticed" | "went on alone" | "handed over" | "taken over" | "standstill" | "booted";
export const survivals: readonly Survival[] = [
  ...(["unnoticed", "went on alone", "handed over", "taken over", "standstill", "booted"] as const),
];

export function findSurvival(cluster: Cluster, guest: string, sinceMs: number): Survival {
  const steps = cluster.listTransitions(guest, sinceMs);
  if (steps.some(({ from, to }) => from === "asking" && to === "activating")) {
    return "taken over";
  }
  if (steps.some(({ to }) => to === "activating")) {
    return "handed over";
  }
  return steps.some(({ to }) => to !== "handingOver") ? "went on alone" : "unnoticed";
}
