/** The first page: totals, and the worst alerts. */
import type { ReactNode } from "react";
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import { findVmCondition } from "../../../cluster/core/objects/vm-views.ts";
import { formatVmTotals, type SummarizedVm } from "../../core/protection-summary.ts";
import { summarizePairStore } from "../../core/quorum-summary.ts";
import { rankServices } from "../../core/service-summary.ts";
import { useAlertsWithIncidents } from "../alerts-context.tsx";
import { AlertCoverage, AlertList, useAlertTotals } from "../components/alert-list.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { MetricTile } from "../components/guest-metrics.tsx";
import { NoVms } from "../components/no-vms.tsx";
import { OtherClusters } from "../components/other-clusters.tsx";
import { classOfFeeds, PageHead, summaryIfLive } from "../components/page-head.tsx";
import { useUnprotectedVms } from "../components/unprotected-vms.tsx";
import { PageLink, useFeed, useNow, useVms } from "../live.tsx";
import type { PageRef } from "../route.ts";

const ALERTS_MAX = 6;

export function OverviewPage(): ReactNode {
  const { machines, feed } = useVms();
  const { alerts, isLive } = useAlertsWithIncidents();
  const totals = useAlertTotals();
  return (
    <div className={classOfFeeds(feed)}>
      {isLive && machines.length === 0 ? (
        <NoVms />
      ) : (
        <PageHead
          title="Overview"
          description={summaryIfLive(feed, formatVmTotals(machines, `${machines.length} VMs`))}
        />
      )}
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {isLive && machines.length > 0 && <Totals machines={machines} />}
      <OtherClusters isLoading={feed.phase === "loading"} />
      <section className="tw-section" aria-labelledby="alerts">
        <header className="tw-section__head">
          <h2 id="alerts">Alerts</h2>
          <p>{summaryIfLive(feed, totals)}</p>
        </header>
        <AlertCoverage />
        <AlertList alerts={alerts.slice(0, ALERTS_MAX)} />
        {alerts.length > ALERTS_MAX && <PageLink to={{ tag: "alerts" }}>Show all {alerts.length} alerts</PageLink>}
      </section>
    </div>
  );
}

function Totals({ machines }: { readonly machines: readonly SummarizedVm[] }): ReactNode {
  const nowMs = useNow();
  const nodes = useFeed<Node>("Node");
  const unprotected = useUnprotectedVms().objects.length;
  const vms = machines.map(({ vm }) => vm);
  const store = summarizePairStore(vms);
  const active = machines.filter(({ summary }) => summary.tone !== "off");
  const others = [
    [machines.length - active.length, "stopped"],
    [unprotected, "without protection"],
  ] as const;
  const isReady = ({ status }: Node): boolean =>
    status?.conditions?.find(({ type }) => type === "Ready")?.status === "True";
  return (
    <dl className="tw-metrics">
      <Total
        to={{ tag: "machines" }}
        label="VMs protected"
        results={active.map(({ summary }) => summary.tone === "good")}
        note={others.flatMap(([count, label]) => (count === 0 ? [] : [`${count} more ${label}`])).join(", ")}
      />
      <Total
        to={{ tag: "nodes" }}
        label="Nodes ready"
        results={nodes.phase === "live" ? nodes.objects.map(isReady) : []}
      />
      <Total
        to={{ tag: "services" }}
        label="Services in time"
        results={rankServices(vms, nowMs).map(({ summary }) => summary.tone === "good")}
      />
      <Total
        to={{ tag: "recovery" }}
        label="VMs within RPO"
        results={vms
          .flatMap((vm) => findVmCondition(vm, "RecoveryPointFresh") ?? [])
          .map(({ status }) => status === "True")}
      />
      {store !== undefined && (
        <MetricTile
          label="Pair store and witness"
          value={store.word}
          note={store.sentence}
          isWide
          needsAttention={store.tone !== "good"}
        />
      )}
    </dl>
  );
}

type TotalProps = {
  readonly to: PageRef;
  readonly label: string;
  readonly results: readonly boolean[];
  readonly note?: string;
};

function Total({ to, label, results, note = "" }: TotalProps): ReactNode {
  const passed = results.filter(Boolean).length;
  return results.length === 0 && note === "" ? null : (
    <div className="tw-metric">
      <dt>
        <PageLink to={to}>{label}</PageLink>
      </dt>
      <dd>
        <span className="tw-metric__value">
          {passed} <small>of {results.length}</small>
        </span>
        <progress className="tw-share" value={passed} max={results.length} aria-hidden="true" />
        <span className="tw-metric__note">{note}</span>
      </dd>
    </div>
  );
}
