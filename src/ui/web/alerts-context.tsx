/** The current cluster's alerts, computed once for the navigation, the overview and the alerts page. */
import { createContext, type ReactNode, useContext, useEffect, useMemo, useState } from "react";
import type { DrPolicyView, Node, SplitSitePairView } from "../../cluster/core/objects/object-views.ts";
import { present } from "../../lib/assert.ts";
import type { Known } from "../../lib/known.ts";
import { findStaleness, type IncidentReport } from "../../monitoring/watchdog/core/incident-report.ts";
import { type ClusterAlert, listClusterAlerts } from "../core/cluster-alerts.ts";
import { useConsole, useFeed, useNow, useStatusFeed, useVms } from "./live.tsx";
import { type QueryResult, useQuery } from "./use-query.ts";

type AlertsState = {
  readonly alerts: readonly ClusterAlert[];
  /** False while the VMs cannot be watched. */
  readonly isLive: boolean;
  readonly isLoading: boolean;
  /** The sources that cannot be read, and whose alerts are therefore missing. */
  readonly unread: readonly string[];
  readonly watchdog: Known<IncidentReport> | undefined;
  /** The reason why the watchdog's incidents are out of date. */
  readonly watchdogProblem: string | undefined;
  readonly setPolling: (isPolling: boolean) => void;
};

const AlertsContext = createContext<AlertsState | undefined>(undefined);

export const useAlerts = (): AlertsState => present(useContext(AlertsContext), "an AlertsProvider");

/** Each query starts a process in the watchdog's pod, so a tab polls only once it has shown a page that lists incidents. */
export function useAlertsWithIncidents(): AlertsState {
  const state = useAlerts();
  const { setPolling } = state;
  useEffect(() => {
    setPolling(true);
  }, [setPolling]);
  return state;
}

const POLL_INTERVAL_MS = 60_000;

function useWatchdog(isPolling: boolean): QueryResult<Known<IncidentReport>> {
  const {
    cluster,
    clusters: { systemNamespace },
  } = useConsole();
  const result = useQuery<Known<IncidentReport>>(
    isPolling ? { verb: "incidents", cluster, systemNamespace } : undefined,
  );
  const { refetch } = result;
  useEffect(() => {
    const poll = (): void => {
      if (!document.hidden) {
        refetch();
      }
    };
    const timer = setInterval(poll, POLL_INTERVAL_MS);
    document.addEventListener("visibilitychange", poll);
    return () => {
      clearInterval(timer);
      document.removeEventListener("visibilitychange", poll);
    };
  }, [refetch]);
  return result;
}

export function AlertsProvider({ children }: { readonly children: ReactNode }): ReactNode {
  const [isPolling, setPolling] = useState(false);
  const nowMs = useNow(30_000);
  const { machines, feed } = useVms();
  const nodes = useFeed<Node>("Node");
  const sites = useStatusFeed<SplitSitePairView>("SplitSitePair");
  const policies = useStatusFeed<DrPolicyView>("DRPolicy");
  const { value: watchdog, problem, receivedAtMs } = useWatchdog(isPolling);
  const state = useMemo((): AlertsState => {
    const report = watchdog?.tag === "known" ? watchdog.value : undefined;
    const feeds = Object.entries({ nodes, sites, "DR policies": policies });
    const incidents = report?.open ?? [];
    return {
      alerts: listClusterAlerts({
        machines,
        nodes: nodes.objects,
        sites: sites.objects,
        policies: policies.objects,
        incidents,
        nowMs,
      }),
      isLive: feed.phase === "live",
      isLoading: feeds.some(([, { phase }]) => phase === "loading") || (watchdog === undefined && problem === ""),
      unread: feeds.filter(([, { phase }]) => phase === "away" || phase === "refused").map(([name]) => name),
      watchdog,
      watchdogProblem:
        problem === "" ? report && findStaleness(report, receivedAtMs) : `cannot query the watchdog: ${problem}`,
      setPolling,
    };
  }, [machines, feed.phase, nodes, sites, policies, watchdog, problem, receivedAtMs, nowMs]);
  return <AlertsContext value={state}>{children}</AlertsContext>;
}
