/** Page for growing disks, and for changing CPUs, memory, disks and networks. */
import { type ReactNode, useState } from "react";
import { FeedAlert } from "../components/feed-alert.tsx";
import { OperationProgress, type SentOperation } from "../components/operation-button.tsx";
import { classOfFeeds, formatMissingVm, PageHead } from "../components/page-head.tsx";
import { PendingResize } from "../components/pending-work.tsx";
import { ResizeForm } from "../components/resize-form.tsx";
import { useVm } from "../live.tsx";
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
      {vm !== undefined && (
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
