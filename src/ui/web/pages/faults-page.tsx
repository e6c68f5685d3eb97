import { type ReactNode, useState } from "react";
import { useConsole, useVms, useNow, useTitle } from "../live.tsx";
import { FaultList } from "../components/fault-list.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { OperationProgress, type SentOperation } from "../components/operation-button.tsx";
import { classOfFeeds, summaryIfLive, formatNamespaceSuffix } from "../components/page-head.tsx";
import { warnOfUnknown } from "../../core/vm-state.ts";

export function FaultsPage(): ReactNode {
  useTitle("Faults");
  const { namespace } = useConsole();
  const nowMs = useNow();
  const { machines, feed } = useVms();
  const [sent, setSent] = useState<SentOperation | undefined>();
  const vms = machines.map(({ vm }) => vm);
  const faults = vms.flatMap(({ status }) => status?.faults ?? []);
  const open = faults.filter(({ state }) => state !== "InService").length;
  const target = vms.find(({ metadata }) => metadata.name === sent?.name && metadata.namespace === sent.namespace);
  return (
    <div className={classOfFeeds(feed)}>
      <header className="tw-head">
        <div>
          <h1>Faults</h1>
          <p className="tw-head__sentence">
            {summaryIfLive(
              feed,
              warnOfUnknown(vms) ?? formatSummary(faults.length, open, formatNamespaceSuffix(namespace)),
            )}
          </p>
        </div>
      </header>
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {sent !== undefined && <OperationProgress key={sent.id} sent={sent} vm={target} />}
      <FaultList vms={vms} nowMs={nowMs} onSent={setSent} isPage />
    </div>
  );
}

function formatSummary(all: number, open: number, where: string): string {
  if (all === 0) {
    return `Nothing has failed${where}.`;
  }
  return open === 0
    ? `All failed components${where} are back in service.`
    : `${open} of ${all} ${open === 1 ? "needs" : "need"} attention.`;
}
