/** Page that exports a VM's disks to a local file. */
import { type ReactNode, type SyntheticEvent, useEffect, useState } from "react";
import type { ExportRequest, ExportResult } from "../../api/transfer-protocol.ts";
import { formatImageBytes } from "../../../transfer/core/image-limits.ts";
import { messageOf } from "../../../lib/failure.ts";
import { PageLink, useConsole, useTitle } from "../live.tsx";
import { Button } from "../components/button.tsx";
import { AlertBox } from "../components/alert-box.tsx";
import { ConfirmDialog } from "../components/confirm-dialog.tsx";
import { type ExportJob, type ExportRun, type ExportFileFormat, prepareExport } from "./export-work.ts";
import { toPageSentence, toPageText } from "./page-messages.ts";
import { RunSteps } from "./run-steps.tsx";
import { type FieldValues, pickNonEmpty, PodFields, TransferRadios, TransferField } from "./transfer-fields.tsx";
import { requestTransferCheck } from "./transfer-socket.ts";
import { useRun } from "./transfer-run.ts";
import { discardTransferRecord, UnfinishedList } from "./unfinished-list.tsx";
import { useUrlState } from "../use-url-state.ts";
import { FIRMWARE_DISK } from "../../../lib/firmware-image.ts";

type ExportTarget = { readonly namespace: string; readonly name: string };

const FORMATS = [
  ["ova", "OVA", "The VM with all its disks and any TPM keys, for vSphere, VirtualBox or another Twinrun."],
  ["qcow2", "qcow2", "One disk, for KubeVirt, Proxmox or OpenStack."],
  ["vmdk", "VMDK", "One disk, compressed, for VMware."],
  ["raw", "raw", "One disk byte by byte. The file is as large as the disk."],
] as const;

export function ExportPage({ namespace, name }: ExportTarget): ReactNode {
  const [{ retired }] = useUrlState("retired");
  const subject = retired === "" ? name : `retired volume ${retired}`;
  useTitle(`Export ${subject}`);
  const { cluster } = useConsole();
  const [run, setRun] = useRun<ExportJob, Blob>(`export ${cluster} ${namespace} ${name} ${retired}`.trim());
  const reset = (): void => {
    setRun(undefined);
  };
  return (
    <>
      <nav aria-label="Breadcrumb" className="tw-crumbs">
        <PageLink to={{ tag: "machines" }}>Virtual machines</PageLink> <span aria-hidden="true">›</span> {namespace}{" "}
        <span aria-hidden="true">›</span> <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>
      </nav>
      <header className="tw-head">
        <div>
          <h1>Export {subject}</h1>
          <p className="tw-head__sentence">
            {run?.isBusy === true
              ? "Keep this tab open; you can use other console pages in it."
              : "Its disks are copied into this browser, and then you save the file. An interrupted export can be resumed."}
          </p>
        </div>
      </header>
      {run === undefined ? (
        <>
          <UnfinishedList tag="export" />
          <ExportForm key={cluster + retired} namespace={namespace} name={name} retired={retired} onStart={setRun} />
        </>
      ) : (
        <>
          <PauseAlert run={run} />
          <RunSteps run={run} steps={["Copy the disks", "Build the file", "Save it"]} onBack={reset}>
            {run.state.result !== undefined && <SaveStep job={run.job} file={run.state.result} onEnd={reset} />}
          </RunSteps>
        </>
      )}
    </>
  );
}

function PauseAlert({ run: { state, job } }: { readonly run: ExportRun }): ReactNode {
  const { name } = job.request;
  if (!state.isPaused) {
    return null;
  }
  return state.phase === "running" ? (
    <AlertBox tone="warning" title={`${name} is paused while its disk is compared for the last time.`} />
  ) : (
    <AlertBox tone="warning" title={`${name} was paused when the export was interrupted.`}>
      <p>The console resumes the VM. If that fails, resume the export to unpause it.</p>
    </AlertBox>
  );
}

type CheckState = { readonly result?: ExportResult; readonly problem?: string };

type ExportFormProps = ExportTarget & {
  /** The claim of a retired volume, or empty for the VM's current disks. */
  readonly retired: string;
  readonly onStart: (run: ExportRun) => void;
};

const formatSubmitLabel = (name: string, retired: string): string => `Export ${retired === "" ? name : retired}`;

function ExportForm({ namespace, name, retired, onStart }: ExportFormProps): ReactNode {
  const { cluster } = useConsole();
  const [values, setValues] = useState<FieldValues>({ format: "ova", retired });
  const form = {
    values,
    change: (field: string, value: string) => {
      setValues({ ...values, [field]: value });
    },
  };
  /** The fields for the check request. A new object triggers another check. */
  const [checkedFields, setCheckedFields] = useState<ExportRequest["texts"]>(pickNonEmpty(values, ["retired"]));
  const [{ result, problem }, setCheck] = useState<CheckState>({});
  const [isConfirming, setConfirming] = useState(false);
  useEffect(() => {
    const abort = new AbortController();
    setCheck({});
    const request = {
      tag: "export",
      step: "check",
      cluster,
      namespace,
      name,
      texts: checkedFields,
      isOva: true,
      isLive: true,
      wasPaused: false,
    } as const;
    requestTransferCheck<ExportResult>(request, abort.signal).then(
      (response) => {
        setCheck({ result: response });
      },
      (error: unknown) => {
        if (!abort.signal.aborted) {
          setCheck({ problem: messageOf(error) });
        }
      },
    );
    return () => {
      abort.abort();
    };
  }, [cluster, namespace, name, checkedFields]);
  const disks = result?.disks.map(({ disk }) => disk).filter((disk) => disk !== FIRMWARE_DISK) ?? [];
  const fileFormat = values["format"] as ExportFileFormat;
  const isOva = fileFormat === "ova";
  const needsDisk = !isOva && disks.length > 1 && retired === "";
  const texts = pickNonEmpty(values, ["image", "pull-secret", "retired"]);
  const start = (isLive: boolean): void => {
    const disk = needsDisk ? (values["disk"] ?? disks[0]) : undefined;
    const request = { tag: "export", step: "copy", cluster, namespace, name, isOva, isLive, wasPaused: false } as const;
    const fileName = `${[name, disk, retired].filter(Boolean).join("-")}.${fileFormat}`;
    onStart(
      prepareExport({ ...request, texts: { ...texts, ...pickNonEmpty({ disk }, ["disk"]) } }, fileFormat, fileName),
    );
  };
  const submit = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (result === undefined) {
      setCheckedFields(texts);
    } else if (result.question === undefined) {
      start(false);
    } else {
      setConfirming(true);
    }
  };
  return (
    <>
      <form className="tw-form" onSubmit={submit}>
        <CheckAlert name={name} result={result} problem={problem} />
        {result !== undefined && <TransferRadios form={form} name="format" legend="Format" options={FORMATS} />}
        {needsDisk && (
          <TransferField form={{ ...form, values: { disk: disks[0], ...values } }} name="disk" choices={disks} />
        )}
        <details className="tw-transfer__more">
          <summary>More settings</summary>
          <PodFields form={form} />
        </details>
        <button type="submit" className="pf-v6-c-button pf-m-primary">
          <span className="pf-v6-c-button__text">
            {result === undefined ? "Check again" : formatSubmitLabel(name, retired)}
          </span>
        </button>
      </form>
      {isConfirming && (
        <PauseDialog
          confirmation={result?.question}
          onConfirm={() => {
            start(true);
          }}
          onClose={() => {
            setConfirming(false);
          }}
        />
      )}
    </>
  );
}

type CheckAlertProps = {
  readonly name: string;
  readonly result: ExportResult | undefined;
  readonly problem: string | undefined;
};

function CheckAlert({ name, result, problem }: CheckAlertProps): ReactNode {
  if (problem !== undefined) {
    return <AlertBox tone="danger" title={toPageSentence(problem)} />;
  }
  if (result === undefined) {
    return <AlertBox tone="info" title="Locating the VM's disks." />;
  }
  return result.question === undefined ? null : (
    <AlertBox tone="warning" title={`${name} is running, so it is paused for the last part of the copy.`}>
      <p>For a cleanly unmounted disk, shut down the guest OS first.</p>
    </AlertBox>
  );
}

type PauseDialogProps = {
  readonly confirmation: ExportResult["question"];
  readonly onConfirm: () => void;
  readonly onClose: () => void;
};

function PauseDialog({ confirmation, onConfirm, onClose }: PauseDialogProps): ReactNode {
  return (
    confirmation && (
      <ConfirmDialog
        confirmation={{ asks: toPageText(confirmation.asks), explains: confirmation.explains.map(toPageText) }}
        confirmLabel="Export"
        isDangerous={false}
        onClose={onClose}
        onConfirm={() => {
          onConfirm();
          return Promise.resolve();
        }}
      />
    )
  );
}

type SaveStepProps = { readonly job: ExportJob; readonly file: Blob; readonly onEnd: () => void };

/** The stored blocks are discarded when the file is saved. The browser keeps their content for as long as the file is in use. */
function SaveStep({ job: { id, fileName }, file, onEnd }: SaveStepProps): ReactNode {
  const [address, setAddress] = useState<string | undefined>();
  useEffect(() => {
    const url = URL.createObjectURL(file);
    setAddress(url);
    return () => {
      URL.revokeObjectURL(url);
    };
  }, [file]);
  return (
    <>
      <p>
        {fileName} is ready ({formatImageBytes(file.size)}). Once you have saved it, this browser keeps no copy.
      </p>
      <div className="tw-head__actions">
        <a
          className="pf-v6-c-button pf-m-primary"
          href={address}
          download={fileName}
          onClick={() => void discardTransferRecord(id)}
        >
          Save {fileName}
        </a>
        <Button variant="link" onPress={onEnd}>
          Back to the form
        </Button>
      </div>
    </>
  );
}
