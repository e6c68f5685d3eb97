/** Disaster recovery page: the VMs recovered to this site, the DR policies, and RPO compliance. */
import { type ReactNode, useState } from "react";
import { sortWorstFirst, type Summarized, summarizePolicy } from "../../core/condition-summary.ts";
import { encodeManifest } from "../../core/manifests.ts";
import { summarizeRecoveryProgress } from "../../core/new-recovery.ts";
import { encodeRpoReportRow, type RpoReportRow, listReportColumns, summarizeVms } from "../../core/recovery-table.ts";
import { hasPolicy, hasFreshPoint } from "../../core/recovery-text.ts";
import type { DrPolicyView } from "../../../cluster/core/objects/object-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAge } from "../../../lib/age.ts";
import { formatCsv } from "../../../lib/csv.ts";
import { PageLink, useConsole, useStatusFeed, useVms, useNow } from "../live.tsx";
import { endProtection } from "../vm-operations.ts";
import { Button } from "../components/button.tsx";
import { ColumnTable } from "../components/column-table.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { SelectField } from "../components/form-controls.tsx";
import { MetricTile } from "../components/guest-metrics.tsx";
import { CollapsibleManifest } from "../components/manifest-box.tsx";
import { OperationButton } from "../components/operation-button.tsx";
import { classOfFeeds, PageHead, summaryIfLive } from "../components/page-head.tsx";
import { SiteCredentials } from "../components/site-secret-button.tsx";
import { StateMark } from "../components/state-mark.tsx";
import { SummaryHead } from "../components/summary-head.tsx";
import { saveFile } from "../save-file.ts";
import { warnOfUnknown } from "../../core/vm-state.ts";

export function RecoveryPage(): ReactNode {
  const { machines, feed } = useVms();
  const policies = useStatusFeed<DrPolicyView>("DRPolicy");
  const vms = machines.map(({ vm }) => vm);
  const sending = vms.filter(hasPolicy);
  return (
    <div className={classOfFeeds(feed, policies)}>
      <PageHead title="Recovery" description={summaryIfLive(feed, warnOfUnknown(sending) ?? formatSummary(sending))}>
        <PageLink to={{ tag: "vault" }} className="pf-v6-c-button pf-m-primary">
          Recover a site
        </PageLink>
        <PageLink to={{ tag: "recover" }} className="pf-v6-c-button pf-m-secondary">
          Recover a VM
        </PageLink>
        <SiteCredentials />
      </PageHead>
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {policies.phase === "refused" && <FeedAlert feed={policies} kind="DRPolicy" />}
      <RecoveredVms vms={vms.filter(({ spec }) => spec?.recoverFrom !== undefined)} />
      {sortWorstFirst(policies.objects, summarizePolicy).map((policy) => (
        <Policy key={policy.object.metadata.name} {...policy} />
      ))}
      {sending.length > 0 && <Report vms={sending} />}
    </div>
  );
}

function formatSummary(vms: readonly ProtectedVmView[]): string {
  if (vms.length === 0) {
    return "No VM sends recovery points. A DRPolicy sends them to a vault at another site, where the VM can start if this site is lost.";
  }
  const late = vms.filter((vm) => !hasFreshPoint(vm)).length;
  return late === 0
    ? "If this site were lost now, every VM that sends recovery points would meet its RPO."
    : `If this site were lost now, ${late} of the ${vms.length} VMs that send recovery points would miss their RPO.`;
}

function RecoveredVms({ vms }: { readonly vms: readonly ProtectedVmView[] }): ReactNode {
  const { cluster } = useConsole();
  return vms.length === 0 ? null : (
    <section className="tw-section" aria-labelledby="arrivals">
      <h2 id="arrivals">From other sites</h2>
      <ul>
        {sortWorstFirst(vms, summarizeRecoveryProgress).map(({ object: vm, summary }) => {
          const { name, namespace = "" } = vm.metadata;
          return (
            <li key={`${namespace}/${name}`} className="tw-node">
              <div>
                <p className="tw-state">
                  <StateMark tone={summary.tone} />
                  <b>{summary.word}</b>
                  <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>
                </p>
                <p>{summary.sentence}</p>
              </div>
              {vm.spec?.recoverFrom?.use === "Test" ? (
                <OperationButton operation={endProtection(cluster, vm)} vm={vm} onSent={() => undefined} />
              ) : (
                (summary.tone === "good" || summary.word === "Failing back") && (
                  <PageLink to={{ tag: "points", namespace, name }} className="pf-v6-c-button pf-m-secondary">
                    Fail back {name}
                  </PageLink>
                )
              )}
            </li>
          );
        })}
      </ul>
    </section>
  );
}

function Policy({ object, summary }: Summarized<DrPolicyView>): ReactNode {
  const { name } = object.metadata;
  const { guests, oldestPointSeconds, withinObjectivePercent } = object.status ?? {};
  const { target, recoveryPointObjectiveSeconds = 0 } = object.spec ?? {};
  return (
    <section className="tw-section" aria-label={`DRPolicy ${name}`}>
      <SummaryHead name={`DRPolicy ${name}`} summary={summary} />
      <dl className="tw-metrics">
        {guests !== undefined && (
          <MetricTile
            label="Within RPO"
            value={`${guests.fresh} of ${guests.count}`}
            note={`VMs, at ${target?.endpoint ?? "the vault"}`}
          />
        )}
        {oldestPointSeconds !== undefined && (
          <MetricTile
            label="Furthest behind"
            value={formatAge(1_000 * oldestPointSeconds)}
            note={`your RPO is ${formatAge(1_000 * recoveryPointObjectiveSeconds)}`}
          />
        )}
        {withinObjectivePercent !== undefined && (
          <MetricTile
            label="RPO compliance"
            value={String(withinObjectivePercent)}
            unit="%"
            note="of the last 30 days"
          />
        )}
      </dl>
      <CollapsibleManifest label={`YAML of ${name}`} objects={[encodeManifest(object)]} />
    </section>
  );
}

const DAY_MS = 86_400_000;
const PERIODS = [
  ["", "All available"],
  ["1", "The last day"],
  ["7", "The last week"],
  ["30", "The last 30 days"],
  ["90", "The last 90 days"],
] as const;
/** The file has all rows. */
const ROWS_MAX = 200;

function saveReport(rows: readonly RpoReportRow[]): void {
  const text = `${formatCsv(rows.map(encodeRpoReportRow)).join("\n")}\n`;
  saveFile("recovery-report.csv", new Blob([text], { type: "text/csv" }));
}

function Report({ vms }: { readonly vms: readonly ProtectedVmView[] }): ReactNode {
  const nowMs = useNow();
  const [days, setDays] = useState("");
  const key = (vm: ProtectedVmView): string => `${String(hasFreshPoint(vm))} ${vm.metadata.name}`;
  const sorted = vms.toSorted((one, other) => (key(one) < key(other) ? -1 : 1));
  const rows = summarizeVms(sorted, { nowMs, sinceMs: days === "" ? undefined : Number(days) * DAY_MS });
  return (
    <section className="tw-section" aria-labelledby="report">
      <h2 id="report">Report</h2>
      <p>
        The share of time in which the latest recovery point met the RPO. Not known is the time in which it was not
        monitored, or the VM was not running.
      </p>
      <div className="tw-inline">
        <SelectField label="Period" options={PERIODS} value={days} onChange={setDays} />
        <Button
          onPress={() => {
            saveReport(rows);
          }}
        >
          Save as CSV
        </Button>
      </div>
      <ColumnTable
        label="RPO table"
        columns={listReportColumns({ withNamespace: false, nowMs })}
        rows={rows.slice(0, ROWS_MAX)}
        renderName={({
          vm: {
            metadata: { name, namespace = "" },
          },
        }) => (
          <>
            <PageLink to={{ tag: "points", namespace, name }}>{name}</PageLink>
            <small>{namespace}</small>
          </>
        )}
      />
      {rows.length > ROWS_MAX && (
        <p>
          Showing {ROWS_MAX} of {rows.length}, RPO violations first. The CSV file has all rows.
        </p>
      )}
    </section>
  );
}
