/** The list of transfers that this browser has started and not finished. */
import { type ReactNode, useEffect, useState } from "react";
import { formatAge } from "../../../lib/age.ts";
import { useConsole, useNow } from "../live.tsx";
import { Button } from "../components/button.tsx";
import { AlertBox } from "../components/alert-box.tsx";
import { BrowserStore, type TransferRecord } from "./browser-store.ts";

/** Empty in a browser without storage. */
export const readTransferRecords = (): Promise<readonly TransferRecord[]> =>
  BrowserStore.use((store) => store.listRecords()).catch(() => []);

/** False while a tab works on the transfer. */
export const discardTransferRecord = (id: string): Promise<boolean> =>
  BrowserStore.use((store) => store.discard(id)).catch(() => false);

const TEXTS = {
  import: { remedy: "Choose the same files to resume. The copied data stays in its volumes.", buttonLabel: "Dismiss" },
  export: {
    remedy: "Export it in the same format to resume. The copied data stays in this browser for a week.",
    buttonLabel: "Discard it",
  },
} as const;

export function UnfinishedList({ tag }: Pick<TransferRecord, "tag">): ReactNode {
  const { cluster } = useConsole();
  const nowMs = useNow();
  const [records, setRecords] = useState<readonly TransferRecord[]>([]);
  const [busyId, setBusyId] = useState("");
  useEffect(() => {
    void readTransferRecords().then(setRecords);
  }, []);
  const discard = async (id: string): Promise<void> => {
    setBusyId((await discardTransferRecord(id)) ? "" : id);
    setRecords(await readTransferRecords());
  };
  return records
    .filter((record) => record.tag === tag && record.cluster === cluster)
    .map(({ id, says, atMs, templateName }) => (
      <AlertBox
        key={id}
        tone="info"
        title={`The ${tag} of ${says} began ${formatAge(Math.max(0, nowMs - atMs))} ago, and is not finished.`}
      >
        <p>
          {id === busyId ? "Another tab is running it." : TEXTS[tag].remedy}
          {templateName !== undefined && ` It had the template ${templateName}, which you have to choose again, too.`}
        </p>
        <Button variant="link" onPress={() => void discard(id)}>
          {TEXTS[tag].buttonLabel}
        </Button>
      </AlertBox>
    ));
}
