import { type ReactNode, useRef, useState } from "react";
import { listRoleHistory } from "../../core/lanes.ts";
import { type SummarizedVm, toSentence } from "../../core/protection-summary.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAge, formatAgeOf } from "../../../lib/age.ts";
import { isOutdated } from "../live-store.ts";
import { PageLink, useVm, useNow, useConsole, useTitle } from "../live.tsx";
import { findPrimaryOperation, findLongerPause, listMoreOperations } from "../vm-operations.ts";
import { MigrationAlert } from "../components/migration-alert.tsx";
import { VmEvents } from "../components/event-list.tsx";
import { DescriptionList } from "../components/description-list.tsx";
import { FaultList } from "../components/fault-list.tsx";
import { MetricsAge, GuestMetricTiles } from "../components/guest-metrics.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { LastHour } from "../components/last-hour.tsx";
import { LazyDetails } from "../components/lazy-details.tsx";
import { VmDetails } from "../components/vm-details.tsx";
import { VmServices, ServiceLine } from "../components/vm-services.tsx";
import { OperationButton, OperationProgress, type SentOperation } from "../components/operation-button.tsx";
import { PairMap } from "../components/pair-map.tsx";
import { classOfFeeds, STATE_UNKNOWN_MESSAGE, formatMissingVm } from "../components/page-head.tsx";
import { StateMark } from "../components/state-mark.tsx";
import type { VmAddress } from "../route.ts";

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
              <MigrationAlert vm={machine.vm} nowMs={nowMs} />
              <PairMap {...machine} />
              <CurrentMetrics machine={machine} nowMs={nowMs} />
              <LastHour vm={machine.vm} nowMs={isStale ? feed.liveAtMs : nowMs} isLive={!isStale} />
              <VmServices vm={machine.vm} nowMs={nowMs} onSent={setSent} />
            </>
          )}
          <FaultList vms={[machine.vm]} nowMs={nowMs} onSent={setSent} />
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

const MORE_PAGES = [
  ["serial", "Open serial console"],
  ["change", "Change hardware"],
  ["points", "Recovery points"],
  ["check", "Run checks"],
  ["export", "Export"],
  ["yaml", "Show YAML"],
] as const;

function VmActions({ vm, onSent }: { readonly vm: ProtectedVmView; readonly onSent: HeadProps["onSent"] }): ReactNode {
  const { cluster } = useConsole();
  const { name, namespace = "" } = vm.metadata;
  const more = useRef<HTMLDetailsElement>(null);
  const first = findPrimaryOperation(cluster, vm);
  const longerPause = findLongerPause(cluster, vm);
  const closeMore = (): void => {
    more.current?.removeAttribute("open");
    more.current?.querySelector("summary")?.focus();
  };
  return (
    <div className="tw-head__actions">
      {longerPause !== undefined && <OperationButton operation={longerPause} vm={vm} onSent={onSent} />}
      {first !== undefined && <OperationButton operation={first} vm={vm} onSent={onSent} />}
      <PageLink to={{ tag: "screen", namespace, name }} className="pf-v6-c-button pf-m-primary">
        Open VNC console
      </PageLink>
      <details
        ref={more}
        className="tw-more"
        onKeyDown={({ key, currentTarget }) => {
          if (key === "Escape" && currentTarget.querySelector("dialog") === null) {
            closeMore();
          }
        }}
      >
        <summary className="pf-v6-c-button pf-m-secondary">More</summary>
        <div className="tw-more__list">
          {MORE_PAGES.map(([tag, label]) => (
            <PageLink key={tag} to={{ tag, namespace, name }} className="pf-v6-c-button pf-m-link">
              {label}
            </PageLink>
          ))}
          <hr />
          {listMoreOperations(cluster, vm).map((operation) => (
            <OperationButton
              key={operation.label}
              operation={operation}
              vm={vm}
              variant="link"
              onSent={(sent) => {
                more.current?.querySelector("dialog")?.close();
                closeMore();
                onSent(sent);
              }}
            />
          ))}
        </div>
      </details>
    </div>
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
