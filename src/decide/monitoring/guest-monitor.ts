/** What is remembered of one monitored guest from round to round, and what each round changes. */
import { type MonitoringStatus, type Slowdown } from "../../api/monitoring-status.ts";
import { type MonitoringRound } from "./monitoring-round.ts";

export type GuestMonitor = { readonly slowdown: Slowdown | undefined };

export type MonitorEffect =
  | { readonly tag: "slowdownBegan" | "slowdownEnded"; readonly slowdown: Slowdown }
  | { readonly tag: "probeFailed" | "probeRecovered"; readonly probe: string; readonly says: string };

export const resumeMonitor = (status: MonitoringStatus | undefined): GuestMonitor => ({ slowdown: status?.slowdown });

export function stepMonitor(
  monitor: GuestMonitor,
  round: MonitoringRound,
): { readonly monitor: GuestMonitor; readonly status: MonitoringStatus; readonly effects: readonly MonitorEffect[] } {
  const probes = (round.spec.probes ?? []).map(({ name }) => ({ name, state: "Unknown" as const }));
  return { monitor, status: { at: new Date(round.atMs).toISOString(), probes }, effects: [] };
}
