/** Page that exports a VM's disks to a local file. */
import { type ReactNode, type SyntheticEvent, useEffect, useState } from "react";
import { type ExportRequest, type ExportResult } from "../../api/transfer-protocol.ts";
import { writeBytes } from "../../../transfer/core/image-limits.ts";
import { messageOf } from "../../../lib/failure.ts";
import { PageLink, useConsole, useTitle } from "../live.tsx";
import { Button } from "../components/button.tsx";
import { NoticeBox } from "../components/notice-box.tsx";
import { ConfirmDialog } from "../components/confirm-dialog.tsx";
import { type ExportJob, type ExportRun, type FileForm, prepareExport } from "./export-work.ts";
import { toPageSentence, toPageWords } from "./page-words.ts";
import { RunSteps } from "./run-steps.tsx";
import { type FieldValues, listGiven, PodFields, TransferRadios, TransferField } from "./transfer-fields.tsx";
import { askForCheck } from "./transfer-socket.ts";
import { useRun } from "./transfer-run.ts";
import { discardNote, UnfinishedList } from "./unfinished-list.tsx";

type Exported = { readonly namespace: string; readonly name: string };

const FORMS = [
  ["ova", "OVA", "The VM with all its disks, for vSphere, VirtualBox or another Twinrun."],
  ["qcow2", "qcow2", "One disk, for KubeVirt, Proxmox or OpenStack."],
  ["vmdk", "VMDK", "One disk, compressed, for VMware."],
  ["raw", "raw", "One disk byte by byte. The file is as large as the disk."],
] as const;

export function ExportPage({ namespace, name }: Exported): ReactNode {
  useTitle(`Export ${name}`);
  const { cluster } = useConsole();
  const [run, setRun] = useRun<ExportJob, Blob>(`export ${cluster} ${namespace} ${name}`);
  const forget = (): void => {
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
          <h1>Export {name}</h1>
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
          <ExportForm key={cluster} namespace={namespace} name={name} onBegin={setRun} />
        </>
      ) : (
        <>
          <PauseNotice run={run} />
          <RunSteps run={run} steps={["Copy the disks", "Build the file", "Save it"]} onBack={forget}>
            {run.state.result !== undefined && <SaveStep job={run.wish} file={run.state.result} onEnd={forget} />}
          </RunSteps>
        </>
      )}
    </>
  );
}

function PauseNotice({ run: { state, wish } }: { readonly run: ExportRun }): ReactNode {
  const { name } = wish.request;
  if (!state.isPaused) {
    return null;
  }
  return state.phase === "running" ? (
    <NoticeBox tone="warning" title={`${name} is paused while its disk is compared for the last time.`} />
  ) : (
    <NoticeBox tone="warning" title={`${name} was paused when the export was interrupted.`}>
      <p>The console resumes the VM. If that fails, resume the export to unpause it.</p>
    </NoticeBox>
  );
}

type Offer = { readonly result?: ExportResult; readonly trouble?: string };

function ExportForm({
  namespace,
  name,
  onBegin,
}: Exported & { readonly onBegin: (run: ExportRun) => void }): ReactNode {
  const { cluster } = useConsole();
  const [values, setValues] = useState<FieldValues>({ format: "ova" });
  const form = {
    values,
    change: (field: string, value: string) => {
      setValues({ ...values, [field]: value });
    },
  };
  /** The fields for the check request. A new object triggers another check. */
  const [asked, setAsked] = useState<ExportRequest["texts"]>({});
  const [{ result, trouble }, setOffer] = useState<Offer>({});
  const [isAsking, setAsking] = useState(false);
  useEffect(() => {
    const leaving = new AbortController();
    setOffer({});
    const request = {
      tag: "export",
      step: "check",
      cluster,
      namespace,
      name,
      texts: asked,
      isOva: true,
      isLive: true,
      wasPaused: false,
    } as const;
    askForCheck<ExportResult>(request, leaving.signal).then(
      (answer) => {
        setOffer({ result: answer });
      },
      (error: unknown) => {
        if (!leaving.signal.aborted) {
          setOffer({ trouble: messageOf(error) });
        }
      },
    );
    return () => {
      leaving.abort();
    };
  }, [cluster, namespace, name, asked]);
  const disks = result?.disks.map(({ disk }) => disk) ?? [];
  const fileForm = values["format"] as FileForm;
  const isOva = fileForm === "ova";
  const needsDisk = !isOva && disks.length > 1;
  const texts = listGiven(values, ["image", "pull-secret"]);
  const begin = (isLive: boolean): void => {
    const disk = needsDisk ? (values["disk"] ?? disks[0]) : undefined;
    const request = { tag: "export", step: "copy", cluster, namespace, name, isOva, isLive, wasPaused: false } as const;
    const fileName = `${[name, disk].filter(Boolean).join("-")}.${fileForm}`;
    onBegin(prepareExport({ ...request, texts: { ...texts, ...listGiven({ disk }, ["disk"]) } }, fileForm, fileName));
  };
  const submit = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (result === undefined) {
      setAsked(texts);
    } else if (result.question === undefined) {
      begin(false);
    } else {
      setAsking(true);
    }
  };
  return (
    <>
      <form className="tw-form" onSubmit={submit}>
        <OfferNotice name={name} result={result} trouble={trouble} />
        {result !== undefined && <TransferRadios form={form} name="format" legend="Format" options={FORMS} />}
        {needsDisk && (
          <TransferField form={{ ...form, values: { disk: disks[0], ...values } }} name="disk" choices={disks} />
        )}
        <details className="tw-transfer__more">
          <summary>More settings</summary>
          <PodFields form={form} />
        </details>
        <button type="submit" className="pf-v6-c-button pf-m-primary">
          <span className="pf-v6-c-button__text">{result === undefined ? "Check again" : `Export ${name}`}</span>
        </button>
      </form>
      {isAsking && (
        <PauseDialog
          question={result?.question}
          onConfirm={() => {
            begin(true);
          }}
          onClose={() => {
            setAsking(false);
          }}
        />
      )}
    </>
  );
}

type OfferNoticeProps = {
  readonly name: string;
  readonly result: ExportResult | undefined;
  readonly trouble: string | undefined;
};

function OfferNotice({ name, result, trouble }: OfferNoticeProps): ReactNode {
  if (trouble !== undefined) {
    return <NoticeBox tone="danger" title={toPageSentence(trouble)} />;
  }
  if (result === undefined) {
    return <NoticeBox tone="info" title="Locating the VM's disks." />;
  }
  return result.question === undefined ? null : (
    <NoticeBox tone="warning" title={`${name} is running, so it is paused for the last part of the copy.`}>
      <p>For a cleanly unmounted disk, shut down the guest OS first.</p>
    </NoticeBox>
  );
}

type PauseDialogProps = {
  readonly question: ExportResult["question"];
  readonly onConfirm: () => void;
  readonly onClose: () => void;
};

function PauseDialog({ question, onConfirm, onClose }: PauseDialogProps): ReactNode {
  return (
    question && (
      <ConfirmDialog
        question={{ asks: toPageWords(question.asks), explains: question.explains.map(toPageWords) }}
        verb="Export"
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
    const made = URL.createObjectURL(file);
    setAddress(made);
    return () => {
      URL.revokeObjectURL(made);
    };
  }, [file]);
  return (
    <>
      <p>
        {fileName} is ready ({writeBytes(file.size)}). Once you have saved it, this browser keeps no copy.
      </p>
      <div className="tw-head__do">
        <a
          className="pf-v6-c-button pf-m-primary"
          href={address}
          download={fileName}
          onClick={() => void discardNote(id)}
        >
          Save {fileName}
        </a>
        <Button look="link" onPress={onEnd}>
          Back to the form
        </Button>
      </div>
    </>
  );
}
