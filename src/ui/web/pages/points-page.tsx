/** The recovery points of one VM: its policy, the list of points, and links to the site that stores them. */
import { type ReactNode, useState } from "react";
import { toSentence } from "../../core/protection-summary.ts";
import { listPointColumns } from "../../core/recovery-table.ts";
import { hasPolicy, listRecoveryFields } from "../../core/recovery-text.ts";
import { findFailbackStatus, hasFailbackRequest, listFailbackFields } from "../../core/failback-request.ts";
import type { DrPolicyView } from "../../../cluster/core/objects/object-views.ts";
import { findVmCondition, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { PageLink, useConsole, useFeed, useVm, useNow } from "../live.tsx";
import { cancelFailbackOperation, choosePolicy, failbackOperation, restoreOperation } from "../vm-operations.ts";
import { ColumnTable } from "../components/column-table.tsx";
import { DescriptionList } from "../components/description-list.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { SelectField } from "../components/form-controls.tsx";
import { OperationButton, OperationProgress, type SentOperation } from "../components/operation-button.tsx";
import { classOfFeeds, PageHead, summaryIfLive, formatMissingVm } from "../components/page-head.tsx";
import { StepList } from "../components/step-list.tsx";
import type { VmAddress } from "../route.ts";
import { PendingSnapshot } from "../components/pending-work.tsx";
import { SnapshotList } from "../components/snapshot-list.tsx";

export function PointsPage(address: VmAddress): ReactNode {
  const { machine, feed } = useVm(address);
  const [sent, setSent] = useState<SentOperation | undefined>();
  const vm = machine?.vm;
  return (
    <div className={classOfFeeds(feed)}>
      <PageHead
        title={`Recovery points of ${address.name}`}
        description={vm === undefined ? formatMissingVm(feed.phase) : summaryIfLive(feed, formatSummary(vm))}
        of={address}
      />
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {sent === undefined ? vm && <PendingSnapshot vm={vm} /> : <OperationProgress key={sent.id} sent={sent} vm={vm} />}
      {vm !== undefined && (
        <>
          <PolicySelect vm={vm} onSent={setSent} />
          {vm.status?.recovery?.use === "Takeover" && (
            <Failback vm={vm} site={vm.status.recovery.site} onSent={setSent} />
          )}
          <SnapshotList vm={vm} onSent={setSent} />
          {hasPolicy(vm) && <Points vm={vm} onSent={setSent} />}
        </>
      )}
    </div>
  );
}

const formatSummary = (vm: ProtectedVmView): string =>
  hasPolicy(vm)
    ? toSentence(findVmCondition(vm, "RecoveryPointFresh")?.message ?? "the operator has not reported yet")
    : `No recovery points are created: ${vm.metadata.name} would be lost with this site.`;

const findPolicyName = ({ spec }: ProtectedVmView): string | undefined => spec?.disasterRecovery?.policyRef.name;

function PolicySelect({
  vm,
  onSent,
}: {
  readonly vm: ProtectedVmView;
  readonly onSent: (sent: SentOperation) => void;
}): ReactNode {
  const { cluster } = useConsole();
  const feed = useFeed<DrPolicyView>("DRPolicy");
  const names = feed.objects.map(({ metadata }) => metadata.name).toSorted();
  const current = findPolicyName(vm);
  const [selected, setSelected] = useState<string | undefined>();
  const chosen = selected ?? current ?? names[0];
  return (
    <>
      {feed.phase === "refused" && <FeedAlert feed={feed} kind="DRPolicy" />}
      {feed.phase === "live" && chosen === undefined && (
        <p>This cluster has no DRPolicy. An administrator creates one for each vault.</p>
      )}
      {chosen !== undefined && (
        <div className="tw-inline">
          <SelectField label="DRPolicy" options={names} value={chosen} onChange={setSelected} />
          {chosen !== current && (
            <OperationButton operation={choosePolicy(cluster, vm, chosen)} vm={vm} variant="primary" onSent={onSent} />
          )}
          {current !== undefined && (
            <OperationButton operation={choosePolicy(cluster, vm, undefined)} vm={vm} onSent={onSent} />
          )}
        </div>
      )}
    </>
  );
}

function Points({ vm, onSent }: Omit<FailbackProps, "site">): ReactNode {
  const { cluster } = useConsole();
  const nowMs = useNow();
  const { points = [] } = vm.status?.disasterRecovery ?? {};
  return (
    <section className="tw-section" aria-labelledby="points">
      <h2 id="points">Points</h2>
      <DescriptionList items={listRecoveryFields(vm, nowMs).filter(([name]) => name !== "Points")} />
      {points.length > 0 && (
        <>
          <ColumnTable
            label="Recovery point table"
            columns={listPointColumns(nowMs)}
            rows={points}
            renderActions={({ number }) => (
              <OperationButton
                operation={restoreOperation(cluster, vm, String(number))}
                vm={vm}
                variant="link"
                onSent={onSent}
              />
            )}
          />
          <p>The vault may have more points than these. A point is tested or started at the site of the vault.</p>
          <OtherSites vm={vm} />
        </>
      )}
    </section>
  );
}

/** Links to the form of each other cluster of this console, filled in for this guest. */
function OtherSites({ vm }: { readonly vm: ProtectedVmView }): ReactNode {
  const { cluster, clusters } = useConsole();
  const guest = `${vm.metadata.namespace ?? ""}/${vm.metadata.name}`;
  const others = clusters.clusters.filter(({ name }) => name !== cluster);
  return others.length === 0 ? (
    <p>Open the console of that site, and choose Recovery, Recover a VM, for {guest}.</p>
  ) : (
    <div className="tw-inline">
      {others.map(({ name }) => (
        <PageLink key={name} to={{ tag: "recover" }} cluster={name} query={{ guest, verb: "test" }}>
          Test it at {name}
        </PageLink>
      ))}
    </div>
  );
}

/** The index of the current step in each phase of a failback. */
const STEP_BY_PHASE = {
  CalledOff: 0,
  Overtaken: 0,
  Asked: 0,
  Sending: 1,
  Copying: 2,
  Stopping: 3,
  Finishing: 3,
  Returned: 4,
} as const;

type FailbackProps = {
  readonly vm: ProtectedVmView;
  readonly site: string;
  readonly onSent: (sent: SentOperation) => void;
};

function Failback({ vm, site, onSent }: FailbackProps): ReactNode {
  const { cluster } = useConsole();
  const status = findFailbackStatus(vm);
  const phase = status?.phase ?? "CalledOff";
  const steps = [
    ["Request it", `${site} must be up and still have the VM. Only the changes cross the WAN link.`],
    ["Send the changes", "This site's vault receives them. The VM keeps running here."],
    [`Bring the disks at ${site} up to date`, "The VM keeps running here."],
    ["Cut over", `The VM is paused here, the last changes are sent, and it boots at ${site}. No write is lost.`],
  ] as const;
  const operation =
    hasFailbackRequest(vm) || phase !== "CalledOff"
      ? cancelFailbackOperation(cluster, vm)
      : failbackOperation(cluster, vm);
  return (
    <section className="tw-section" aria-labelledby="return">
      <h2 id="return">Failback to {site}</h2>
      <StepList steps={steps} current={STEP_BY_PHASE[phase]}>
        <OperationButton operation={operation} vm={vm} onSent={onSent} />
      </StepList>
      {status !== undefined && <DescriptionList items={listFailbackFields(vm)} />}
    </section>
  );
}
