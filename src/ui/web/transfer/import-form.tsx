/** Import form. Files are inspected as soon as they are chosen, and a dry run precedes the copy. */
import { type ReactNode, type SyntheticEvent, useEffect, useState } from "react";
import { stringify } from "yaml";
import { KUBE_SCALARS } from "../../../platform/kube/yaml-documents.ts";
import type { ImportRequest, ImportResult } from "../../api/transfer-protocol.ts";
import { summarizeNode } from "../../core/node-summary.ts";
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import { parseInspectOptions } from "../../../transfer/files/image-search.ts";
import { messageOf } from "../../../lib/failure.ts";
import { readText } from "../../../lib/json-merge.ts";
import { useConsole, useFeed } from "../live.tsx";
import { AlertBox } from "../components/alert-box.tsx";
import { type ChosenImages, inspectChosenFiles } from "./chosen-files.ts";
import { MainFields, MoreFields } from "./import-fields.tsx";
import { type ImportDraft, type ImportTemplate, readTemplateFile, buildImportRequest } from "./import-request.ts";
import { findImportId, type ImportJob } from "./import-work.ts";
import { toPageSentence } from "./page-messages.ts";
import { type FieldValues, FileField, pickNonEmpty } from "./transfer-fields.tsx";
import { requestTransferCheck } from "./transfer-socket.ts";
import { readTransferRecords } from "./unfinished-list.tsx";

type Inspection = {
  readonly images?: ChosenImages;
  readonly savedFields?: FieldValues | undefined;
  readonly problem?: string;
};

/** Inspects the files, and loads the form values of an earlier import of them. */
function useInspection(cluster: string, files: readonly File[], typed: FieldValues): Inspection {
  const [inspection, setInspection] = useState<Inspection>({});
  const {
    format,
    "max-size": sizeMax,
    configuration,
  } = pickNonEmpty({ ...inspection.savedFields, ...typed }, ["format", "max-size", "configuration"]);
  useEffect(() => {
    let isCurrent = true;
    const read = async (): Promise<Inspection> => {
      const flags = { format, "max-size": sizeMax, configuration };
      const images = await inspectChosenFiles(files, parseInspectOptions({ get: (flag) => flags[flag] }));
      const record = (await readTransferRecords()).find(({ id }) => id === findImportId(cluster, images));
      return { images, savedFields: record?.fields };
    };
    void (files.length === 0 ? Promise.resolve({}) : read())
      .catch((error: unknown) => ({ problem: messageOf(error) }))
      .then((next) => {
        if (isCurrent) {
          setInspection(next);
        }
      });
    return () => {
      isCurrent = false;
    };
  }, [cluster, files, format, sizeMax, configuration]);
  return inspection;
}

type TemplateState = { readonly template?: ImportTemplate; readonly problem?: string };

/** Returns the default field values. A template has its own name and nodes. */
function suggestValues(
  { images }: Inspection,
  { template }: TemplateState,
  namespace: string | undefined,
  nodes: readonly string[],
): FieldValues {
  const mode = readText(template?.content, "spec", "mode") ?? "FaultTolerant";
  const shared = { mode, namespace: namespace ?? "default", makes: images?.isIso === true ? "volume" : "machine" };
  return template !== undefined || images === undefined ? shared : { ...shared, ...suggestNameAndNodes(images, nodes) };
}

function suggestNameAndNodes({ machine, disks, isIso }: ChosenImages, [first, second]: readonly string[]): FieldValues {
  const name = machine === undefined ? suggestName(disks[0]?.name) : "";
  return isIso ? { name } : { name, first, second };
}

const suggestName = (fileName = ""): string =>
  fileName
    .toLowerCase()
    .replace(/[.]\w+$/, "")
    .replaceAll(/[^a-z0-9]+/g, "-")
    .slice(0, 40)
    .replaceAll(/^-|-$/g, "");

/** `formKey` identifies the form values that were checked. */
type Check = {
  readonly formKey: string;
  readonly request?: ImportRequest;
  readonly result?: ImportResult;
  readonly problem?: string;
};

async function checkImport(draft: ImportDraft): Promise<Omit<Check, "formKey">> {
  try {
    const request = buildImportRequest(draft);
    return { request, result: await requestTransferCheck<ImportResult>(request, new AbortController().signal) };
  } catch (error) {
    return { problem: messageOf(error) };
  }
}

export function ImportForm({ onStart }: { readonly onStart: (job: ImportJob) => void }): ReactNode {
  const { cluster, namespace } = useConsole();
  const nodes = useFeed<Node>("Node")
    .objects.map((node) => summarizeNode(node, []))
    .filter(({ isReady, maintenance }) => isReady && maintenance === undefined)
    .map(({ node }) => node.metadata.name)
    .toSorted();
  const [files, setFiles] = useState<readonly File[]>([]);
  const [typed, setTyped] = useState<FieldValues>({});
  const [templateState, setTemplate] = useState<TemplateState>({});
  const [lastCheck, setCheck] = useState<Check>({ formKey: "" });
  const inspection = useInspection(cluster, files, typed);
  const { images } = inspection;
  const { template } = templateState;
  const values = { ...suggestValues(inspection, templateState, namespace, nodes), ...inspection.savedFields, ...typed };
  const form = {
    values,
    change: (name: string, value: string) => {
      setTyped({ ...typed, [name]: value });
    },
  };
  const formKey = JSON.stringify([values, template, images && findImportId(cluster, images)]);
  const check = lastCheck.formKey === formKey ? lastCheck : undefined;
  const chooseFiles = (chosen: readonly File[]): void => {
    setFiles(chosen);
    // Other files may not be able to become a volume, and then the field is not shown.
    setTyped(Object.fromEntries(Object.entries(typed).filter(([name]) => name !== "makes")));
  };
  const chooseTemplate = (file: File | undefined): void => {
    void (file === undefined ? Promise.resolve({}) : readTemplateFile(file).then((read) => ({ template: read })))
      .catch((error: unknown) => ({ problem: messageOf(error) }))
      .then(setTemplate);
  };
  const submit = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (images === undefined || templateState.problem !== undefined) {
      return;
    }
    const draft = { cluster, values, images, template };
    if (check?.request !== undefined && check.result !== undefined) {
      onStart(buildJob(draft, check.request, check.result.name));
      return;
    }
    setCheck({ formKey });
    void checkImport(draft).then((outcome) => {
      setCheck((now) => (now.formKey === formKey ? { formKey, ...outcome } : now));
    });
  };
  return (
    <form className="tw-form" onSubmit={submit}>
      <FileField
        label="Files"
        hint="An OVA, an OVF with its files, an ISO, or disks (qcow2, VMDK, raw) in the order of their names."
        isMultiple
        onChoose={chooseFiles}
      />
      <ErrorAlert message={inspection.problem} />
      {images !== undefined && <MainFields form={form} images={images} nodes={nodes} />}
      {files.length > 0 && <MoreFields form={form} onTemplate={chooseTemplate} />}
      <ErrorAlert message={templateState.problem} />
      {images !== undefined && <CheckOutcome check={check} />}
    </form>
  );
}

function buildJob({ cluster, values, images, template }: ImportDraft, request: ImportRequest, name: string): ImportJob {
  const description = `${images.ovfPackage?.path ?? images.disks.map((disk) => disk.name).join(", ")} as ${request.namespace}/${name}`;
  // Overwriting must be requested each time.
  const fields = Object.fromEntries(
    Object.entries(values).flatMap(([field, value = ""]) => (field === "overwrite" ? [] : [[field, value]])),
  );
  return {
    request,
    images,
    record: {
      id: findImportId(cluster, images),
      tag: "import",
      cluster,
      says: description,
      fields,
      templateName: template?.name,
      atMs: Date.now(),
    },
  };
}

function ErrorAlert({ message }: { readonly message: string | undefined }): ReactNode {
  return message === undefined ? null : <AlertBox tone="danger" title={toPageSentence(message)} />;
}

function CheckOutcome({ check }: { readonly check: Check | undefined }): ReactNode {
  const { result, problem } = check ?? {};
  const isChecking = check !== undefined && result === undefined && problem === undefined;
  return (
    <>
      <ErrorAlert message={problem} />
      {isChecking && <AlertBox tone="info" title="Running a dry run in the cluster." />}
      {result !== undefined && (
        <AlertBox tone="info" title="The dry run succeeded. Nothing has been created yet.">
          {result.notes.map((note) => (
            <p key={note}>{toPageSentence(note)}</p>
          ))}
          <details className="tw-transfer__created">
            <summary>Objects to create</summary>
            <pre className="tw-yaml" tabIndex={0} aria-label="Objects to create">
              {result.objects.map((object) => stringify(object, { compat: KUBE_SCALARS })).join("---\n")}
            </pre>
          </details>
        </AlertBox>
      )}
      <button type="submit" className="pf-v6-c-button pf-m-primary">
        <span className="pf-v6-c-button__text">{result === undefined ? "Check" : `Import ${result.name}`}</span>
      </button>
    </>
  );
}
