/** Page for growing disks, and for changing CPUs, memory, disks and networks. */
import { type ReactNode, useState } from "react";
import { CHANGE_TASK_ANNOTATION, findChangeTask } from "../../api/change-task.ts";
import { CHANGING_LABEL } from "../../api/console-protocol.ts";
import { encodeReprotection } from "../../core/reprotection.ts";
import { call } from "../api-client.ts";
import { AlertBox } from "../components/alert-box.tsx";
import { ConfirmButton } from "../components/confirm-button.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { OperationProgress, type SentOperation } from "../components/operation-button.tsx";
import { classOfFeeds, formatMissingVm, PageHead } from "../components/page-head.tsx";
import { PendingResize } from "../components/pending-work.tsx";
import { ResizeForm } from "../components/resize-form.tsx";
import { useUnprotectedVms } from "../components/unprotected-vms.tsx";
import { useConsole, useVm } from "../live.tsx";
import { asProtectedVm, createFormObject } from "../new-objects.ts";
import type { VmAddress } from "../route.ts";

const SUMMARY =
  "Disks grow and CDs change while the VM runs. Other changes need one restart, and are rolled back if the VM does not start.";

export function ChangePage(address: VmAddress): ReactNode {
  const { machine, feed } = useVm(address);
  const [sent, setSent] = useState<SentOperation | undefined>();
  const vm = machine?.vm;
  const hardware = vm?.status?.hardware;
  return (
    <div className={classOfFeeds(feed)}>
      <PageHead
        title={`Change ${address.name}`}
        description={vm === undefined ? formatMissingVm(feed.phase) : SUMMARY}
        of={address}
      />
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {sent !== undefined && <OperationProgress key={sent.id} sent={sent} vm={vm} />}
      {vm === undefined ? (
        <UnfinishedChange {...address} />
      ) : (
        <>
          <PendingResize vm={vm} onSent={setSent} />
          {hardware === undefined ? (
            <p>The operator has not reported the hardware yet. Wait until the VM has its replicas.</p>
          ) : (
            <ResizeForm key={sent?.id} vm={vm} hardware={hardware} onSent={setSent} />
          )}
        </>
      )}
    </div>
  );
}

/** See change-task.ts. */
function UnfinishedChange({ namespace, name }: VmAddress): ReactNode {
  const { cluster } = useConsole();
  const machine = useUnprotectedVms().objects.find(
    (each) =>
      each.metadata.namespace === namespace &&
      [each.metadata.name, findChangeTask(each)?.protection.name].includes(name),
  );
  const task = machine && findChangeTask(machine);
  if (machine === undefined || task === undefined) {
    return null;
  }
  const protect = async (): Promise<void> => {
    await createFormObject(cluster, asProtectedVm(encodeReprotection(task, machine)), false);
    const patch = { metadata: { labels: { [CHANGING_LABEL]: null }, annotations: { [CHANGE_TASK_ANNOTATION]: null } } };
    await call({ verb: "patch", cluster, kind: "VirtualMachine", namespace, name: machine.metadata.name, patch });
  };
  const explains = [
    "It restarts once, and gets its previous protection settings.",
    ...(task.isChanged ? [] : ["Its hardware was not changed. Request the change again afterwards."]),
  ];
  return (
    <AlertBox tone="warning" title="Its protection was ended for a hardware change that was not finished.">
      <ConfirmButton
        label="Restart and protect"
        isDangerous
        confirmation={{ asks: `Protect ${name} again?`, explains }}
        onConfirm={protect}
      />
    </AlertBox>
  );
}
