/** Page that imports a VM from local files, or an ISO into a volume. */
import { type ReactNode, useEffect, useState } from "react";
import type { ImportResult } from "../../api/transfer-protocol.ts";
import { messageOf } from "../../../lib/failure.ts";
import { navigate, PageLink, useConsole, useTitle } from "../live.tsx";
import { Button } from "../components/button.tsx";
import { AlertBox } from "../components/alert-box.tsx";
import { formatRoutePath } from "../route.ts";
import { ImportForm } from "./import-form.tsx";
import { type ImportJob, prepareImport, protectImport } from "./import-work.ts";
import { toPageSentence } from "./page-messages.ts";
import { RunSteps } from "./run-steps.tsx";
import { useRun } from "./transfer-run.ts";
import { discardTransferRecord, UnfinishedList } from "./unfinished-list.tsx";

export function ImportPage(): ReactNode {
  useTitle("Import a VM");
  const { cluster } = useConsole();
  const [run, setRun] = useRun<ImportJob, ImportResult>(`import ${cluster}`);
  const reset = (): void => {
    setRun(undefined);
  };
  return (
    <>
      <nav aria-label="Breadcrumb" className="tw-crumbs">
        <PageLink to={{ tag: "machines" }}>Virtual machines</PageLink>
      </nav>
      <header className="tw-head">
        <div>
          <h1>Import a VM</h1>
          <p className="tw-head__sentence tw-transfer__line">
            {run === undefined
              ? "This browser reads the files and uploads their disks to the cluster. An interrupted import can be resumed."
              : `${run.job.record.says}.${run.isBusy ? " Keep this tab open; you can use other console pages in it." : ""}`}
          </p>
        </div>
      </header>
      {run === undefined ? (
        <UnfinishedList tag="import" />
      ) : (
        <RunSteps
          run={run}
          steps={["Check the files", "Copy the disks", run.job.request.isVolumeOnly ? "Use it" : "Protect it"]}
          onBack={reset}
        >
          {run.state.result !== undefined && <LastStep job={run.job} result={run.state.result} onEnd={reset} />}
        </RunSteps>
      )}
      {/* The form stays mounted, so that going back to it preserves its files and fields. */}
      <div hidden={run !== undefined}>
        <ImportForm
          key={`${cluster} ${String(run?.state.phase === "done")}`}
          onStart={(job) => {
            setRun(prepareImport(job));
          }}
        />
      </div>
    </>
  );
}

type LastStepProps = { readonly job: ImportJob; readonly result: ImportResult; readonly onEnd: () => void };

function LastStep({ job, result: { name }, onEnd }: LastStepProps): ReactNode {
  const { cluster, namespace, isVolumeOnly } = job.request;
  const { id } = job.record;
  const [problem, setProblem] = useState("");
  const [isSending, setSending] = useState(false);
  useEffect(() => {
    if (isVolumeOnly) {
      void discardTransferRecord(id);
    }
  }, [isVolumeOnly, id]);
  const protect = async (): Promise<void> => {
    setSending(true);
    try {
      await protectImport(job);
      await discardTransferRecord(id);
      navigate(formatRoutePath({ cluster, page: { tag: "machine", namespace, name } }));
      onEnd();
    } catch (error) {
      setProblem(messageOf(error));
      setSending(false);
    }
  };
  return (
    <>
      <p>
        {isVolumeOnly
          ? `The volume ${name} in namespace ${namespace} holds the image. A VM can attach it as a ${job.images.isIso ? "CD" : "disk"}.`
          : `The disks are imported. Protecting ${name} starts it, and creates its standby on the second node.`}
      </p>
      {problem !== "" && <AlertBox tone="danger" title={toPageSentence(problem)} />}
      <div className="tw-head__actions">
        {!isVolumeOnly && (
          <Button
            variant="primary"
            disabledReason={isSending ? "In progress." : undefined}
            onPress={() => void protect()}
          >
            Protect {name}
          </Button>
        )}
        {job.images.isIso && (
          <PageLink to={{ tag: "create" }} className="pf-v6-c-button pf-m-primary">
            Create a VM
          </PageLink>
        )}
        <Button variant={isVolumeOnly ? "secondary" : "link"} onPress={onEnd}>
          {isVolumeOnly ? "Import something else" : "Not now"}
        </Button>
      </div>
    </>
  );
}
