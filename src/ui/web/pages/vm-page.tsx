import { type ReactNode, useState } from "react";
import { listRoleHistory } from "../../core/lanes.ts";
import { type SummarizedVm, toSentence } from "../../core/protection-summary.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAge, formatAgeOf } from "../../../lib/age.ts";
import { isOutdated } from "../live-store.ts";
import { PageLink, useVm, useNow, useTitle } from "../live.tsx";
import { MigrationAlert } from "../components/migration-alert.tsx";
import { VmEvents } from "../components/event-list.tsx";
import { DescriptionList } from "../components/description-list.tsx";
import { FaultList } from "../components/fault-list.tsx";
import { MetricsAge, GuestMetricTiles } from "../components/guest-metrics.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { VmTimeline } from "../components/vm-timeline.tsx";
import { LazyDetails } from "../components/lazy-details.tsx";
import { VmDetails } from "../components/vm-details.tsx";
import { VmServices, ServiceLine } from "../components/vm-services.tsx";
import { OperationProgress, type SentOperation } from "../components/operation-button.tsx";
import { PairMap } from "../components/pair-map.tsx";
import { classOfFeeds, STATE_UNKNOWN_MESSAGE, formatMissingVm } from "../components/page-head.tsx";
import { StateMark } from "../components/state-mark.tsx";
import type { VmAddress } from "../route.ts";
import { VmActions } from "../components/vm-actions.tsx";
import { ReplicaContents, RetiredList } from "../components/vm-copies.tsx";
import { UsageTiles } from "../components/vm-usage.tsx";
import { PendingResize, PendingSnapshot } from "../components/pending-work.tsx";

export function VmPage({ namespace, name }: VmAddress): ReactNode {
  useTitle(name);
  const nowMs = useNow();
  const { machine, feed } = useVm({ namespace, name });
  const [sent, setSent] = useState<SentOperation | undefined>();
  const isStale = isOutdated(feed);
  return (
    <div className={classOfFeeds(feed)}>
      <nav aria-label="Breadcrumb" className="tw-crumbs">
        <PageLink to={{ tag: "machines" }}>Virtual machines</PageLink> <span aria-hidden="true">›</span> {namespace}
      </nav>
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {sent !== undefined && <OperationProgress key={sent.id} sent={sent} vm={machine?.vm} />}
      {machine === undefined ? (
        <Missing name={name} phase={feed.phase} />
      ) : (
        <>
          <Head machine={machine} nowMs={nowMs} liveAtMs={isStale ? feed.liveAtMs : undefined} onSent={setSent} />
          {machine.vm.spec?.recoverFrom?.use !== "Test" && (
            <>
              <PendingSnapshot vm={machine.vm} />
              <PendingResize vm={machine.vm} onSent={setSent} />
              <MigrationAlert vm={machine.vm} nowMs={nowMs} onSent={setSent} />
              <PairMap {...machine} />
              <UsageTiles machine={machine} nowMs={nowMs} />
              <CurrentMetrics machine={machine} nowMs={nowMs} />
              <VmTimeline vm={machine.vm} nowMs={isStale ? feed.liveAtMs : nowMs} isLive={!isStale} />
              <VmServices vm={machine.vm} nowMs={nowMs} onSent={setSent} />
              <ReplicaContents vm={machine.vm} />
              <RetiredList vm={machine.vm} nowMs={nowMs} onSent={setSent} />
            </>
          )}
          <FaultList vm={machine.vm} nowMs={nowMs} onSent={setSent} />
          <History vm={machine.vm} nowMs={nowMs} />
          <LazyDetails label="Details" isSection>
            <VmDetails vm={machine.vm} nowMs={nowMs} />
          </LazyDetails>
          <LazyDetails label="Events" isSection>
            <VmEvents vm={machine.vm} />
          </LazyDetails>
          <Conditions vm={machine.vm} />
        </>
      )}
    </div>
  );
}

/** The last metrics of a VM in an unknown state, such as its disks in sync, would read as current. */
function CurrentMetrics({ machine: { vm, summary }, nowMs }: Pick<HeadProps, "machine" | "nowMs">): ReactNode {
  return summary.tone === "unknown" ? null : (
    <>
      <GuestMetricTiles vm={vm} nowMs={nowMs} />
      <MetricsAge vm={vm} nowMs={nowMs} />
    </>
  );
}

function Missing({ name, phase }: { readonly name: string; readonly phase: string }): ReactNode {
  return (
    <header className="tw-head">
      <div>
        <h1>{name}</h1>
        <p className="tw-head__sentence">{formatMissingVm(phase)}</p>
      </div>
    </header>
  );
}

type HeadProps = {
  readonly machine: SummarizedVm;
  readonly nowMs: number;
  /** When the VM was last seen, if the page is out of date. */
  readonly liveAtMs: number | undefined;
  readonly onSent: (sent: SentOperation) => void;
};

function Head({ machine: { vm, summary }, nowMs, liveAtMs, onSent }: HeadProps): ReactNode {
  const { tone, word, sentence, remedy, since } = summary;
  const { name } = vm.metadata;
  const isStale = liveAtMs !== undefined;
  return (
    <>
      <header className="tw-head">
        <div>
          <h1>{name}</h1>
          <p className="tw-state">
            <StateMark tone={tone} />
            <b>{isStale ? `${word} ${formatAge(Math.max(0, nowMs - liveAtMs))} ago` : word}</b>
            {!isStale && since !== undefined && <span> for {formatAgeOf(since, nowMs)}</span>}
          </p>
          <p className="tw-head__sentence">{isStale ? STATE_UNKNOWN_MESSAGE : sentence}</p>
          {!isStale && <ServiceLine vm={vm} nowMs={nowMs} />}
        </div>
        <VmActions vm={vm} onSent={onSent} />
      </header>
      {remedy !== undefined && remedy !== "" && !isStale && (
        <div className="tw-remedy">
          <b>What to do</b>
          <p>{toSentence(remedy)}</p>
        </div>
      )}
    </>
  );
}

/** The VM's conditions, as `kubectl twinrun describe` lists them. */
function Conditions({ vm }: { readonly vm: ProtectedVmView }): ReactNode {
  const { conditions = [] } = vm.status ?? {};
  return conditions.length === 0 ? null : (
    <details className="tw-fold tw-section">
      <summary>All conditions</summary>
      <DescriptionList
        items={conditions.map(({ type, status, reason, message }) => [type, `${status} (${reason}): ${message}`])}
      />
    </details>
  );
}

const HISTORY_MAX = 32;

function History({ vm, nowMs }: { readonly vm: ProtectedVmView; readonly nowMs: number }): ReactNode {
  const entries = listRoleHistory(vm).slice(0, HISTORY_MAX);
  return entries.length === 0 ? null : (
    <section className="tw-section" aria-labelledby="happened">
      <h2 id="happened">History</h2>
      <ol className="tw-log">
        {entries.map(({ at, says, by }) => (
          <li key={at + says}>
            <time dateTime={at} title={new Date(at).toLocaleString("en-GB")}>
              {formatAgeOf(at, nowMs)} ago
            </time>
            <span>
              {toSentence(says)}
              {by !== undefined && ` Requested by ${by}.`}
            </span>
          </li>
        ))}
      </ol>
    </section>
  );
}
