/** The list of transfers that this browser has started and not finished. */
import { type ReactNode, useEffect, useState } from "react";
import { writeAge } from "../../../lib/age.ts";
import { useConsole, useNow } from "../live.tsx";
import { Button } from "../components/button.tsx";
import { NoticeBox } from "../components/notice-box.tsx";
import { BrowserStore, type TransferNote } from "./browser-store.ts";

/** Empty in a browser without storage. */
export const readNotes = (): Promise<readonly TransferNote[]> =>
  BrowserStore.use((store) => store.listNotes()).catch(() => []);

/** False while a tab works on the transfer. */
export const discardNote = (id: string): Promise<boolean> =>
  BrowserStore.use((store) => store.discard(id)).catch(() => false);

const WORDS = {
  import: { remedy: "Choose the same files to resume. The copied data stays in its volumes.", verb: "Dismiss" },
  export: {
    remedy: "Export it in the same format to resume. The copied data stays in this browser for a week.",
    verb: "Discard it",
  },
} as const;

export function UnfinishedList({ tag }: Pick<TransferNote, "tag">): ReactNode {
  const { cluster } = useConsole();
  const nowMs = useNow();
  const [notes, setNotes] = useState<readonly TransferNote[]>([]);
  const [busyId, setBusyId] = useState("");
  useEffect(() => {
    void readNotes().then(setNotes);
  }, []);
  const discard = async (id: string): Promise<void> => {
    setBusyId((await discardNote(id)) ? "" : id);
    setNotes(await readNotes());
  };
  return notes
    .filter((note) => note.tag === tag && note.cluster === cluster)
    .map(({ id, says, atMs, templateName }) => (
      <NoticeBox
        key={id}
        tone="info"
        title={`The ${tag} of ${says} began ${writeAge(Math.max(0, nowMs - atMs))} ago, and is not finished.`}
      >
        <p>
          {id === busyId ? "Another tab is running it." : WORDS[tag].remedy}
          {templateName !== undefined && ` It had the template ${templateName}, which you have to choose again, too.`}
        </p>
        <Button look="link" onPress={() => void discard(id)}>
          {WORDS[tag].verb}
        </Button>
      </NoticeBox>
    ));
}
