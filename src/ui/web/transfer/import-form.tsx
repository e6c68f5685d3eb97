/** Import form. Files are inspected as soon as they are chosen, and a dry run precedes the copy. */
import { type ReactNode, type SyntheticEvent, useEffect, useState } from "react";
import { stringify } from "yaml";
import { type ImportRequest, type ImportResult } from "../../api/transfer-protocol.ts";
import { summarizeNode } from "../../core/node-summary.ts";
import { type Node } from "../../../cluster/core/objects/object-views.ts";
import { parseLooking } from "../../../transfer/files/image-search.ts";
import { messageOf } from "../../../lib/failure.ts";
import { readText } from "../../../lib/json-merge.ts";
import { useConsole, useFeed } from "../live.tsx";
import { NoticeBox } from "../components/notice-box.tsx";
import { type ChosenImages, lookAtFiles } from "./chosen-files.ts";
import { MainFields, MoreFields } from "./import-fields.tsx";
import { type ImportDraft, type ImportTemplate, readTemplateFile, writeImportRequest } from "./import-request.ts";
import { findImportId, type ImportJob } from "./import-work.ts";
import { toPageSentence } from "./page-words.ts";
import { type FieldValues, FileField, listGiven } from "./transfer-fields.tsx";
import { askForCheck } from "./transfer-socket.ts";
import { readNotes } from "./unfinished-list.tsx";

type Look = {
  readonly images?: ChosenImages;
  readonly remembered?: FieldValues | undefined;
  readonly trouble?: string;
};

/** Inspects the files, and loads the form values of an earlier import of them. */
function useLook(cluster: string, files: readonly File[], typed: FieldValues): Look {
  const [look, setLook] = useState<Look>({});
  const {
    format,
    "max-size": sizeMax,
    configuration,
  } = listGiven({ ...look.remembered, ...typed }, ["format", "max-size", "configuration"]);
  useEffect(() => {
    let isWanted = true;
    const read = async (): Promise<Look> => {
      const flags = { format, "max-size": sizeMax, configuration };
      const images = await lookAtFiles(files, parseLooking({ get: (flag) => flags[flag] }));
      const note = (await readNotes()).find(({ id }) => id === findImportId(cluster, images));
      return { images, remembered: note?.fields };
    };
    void (files.length === 0 ? Promise.resolve({}) : read())
      .catch((error: unknown) => ({ trouble: messageOf(error) }))
      .then((next) => {
        if (isWanted) {
          setLook(next);
        }
      });
    return () => {
      isWanted = false;
    };
  }, [cluster, files, format, sizeMax, configuration]);
  return look;
}

type TemplateLook = { readonly template?: ImportTemplate; readonly trouble?: string };

/** Returns the default field values. A template has its own name and nodes. */
function suggestValues(
  { images }: Look,
  { template }: TemplateLook,
  namespace: string | undefined,
  nodes: readonly string[],
): FieldValues {
  const mode = readText(template?.content, "spec", "mode") ?? "FaultTolerant";
  const shared = { mode, namespace: namespace ?? "default", makes: images?.isIso === true ? "volume" : "machine" };
  return template !== undefined || images === undefined ? shared : { ...shared, ...suggestPlace(images, nodes) };
}

function suggestPlace({ machine, disks, isIso }: ChosenImages, [first, second]: readonly string[]): FieldValues {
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

/** `asked` identifies the form values that were checked. */
type Check = {
  readonly asked: string;
  readonly request?: ImportRequest;
  readonly result?: ImportResult;
  readonly trouble?: string;
};

async function checkImport(draft: ImportDraft): Promise<Omit<Check, "asked">> {
  try {
    const request = writeImportRequest(draft);
    return { request, result: await askForCheck<ImportResult>(request, new AbortController().signal) };
  } catch (error) {
    return { trouble: messageOf(error) };
  }
}

export function ImportForm({ onBegin }: { readonly onBegin: (job: ImportJob) => void }): ReactNode {
  const { cluster, namespace } = useConsole();
  const nodes = useFeed<Node>("Node")
    .objects.map((node) => summarizeNode(node, []))
    .filter(({ isReady, maintenance }) => isReady && maintenance === undefined)
    .map(({ node }) => node.metadata.name)
    .toSorted();
  const [files, setFiles] = useState<readonly File[]>([]);
  const [typed, setTyped] = useState<FieldValues>({});
  const [ofTemplate, setTemplate] = useState<TemplateLook>({});
  const [lastCheck, setCheck] = useState<Check>({ asked: "" });
  const look = useLook(cluster, files, typed);
  const { images } = look;
  const { template } = ofTemplate;
  const values = { ...suggestValues(look, ofTemplate, namespace, nodes), ...look.remembered, ...typed };
  const form = {
    values,
    change: (name: string, value: string) => {
      setTyped({ ...typed, [name]: value });
    },
  };
  const asked = JSON.stringify([values, template, images && findImportId(cluster, images)]);
  const check = lastCheck.asked === asked ? lastCheck : undefined;
  const chooseFiles = (chosen: readonly File[]): void => {
    setFiles(chosen);
    // Other files may not be able to become a volume, and then the field is not shown.
    setTyped(Object.fromEntries(Object.entries(typed).filter(([name]) => name !== "makes")));
  };
  const chooseTemplate = (file: File | undefined): void => {
    void (file === undefined ? Promise.resolve({}) : readTemplateFile(file).then((read) => ({ template: read })))
      .catch((error: unknown) => ({ trouble: messageOf(error) }))
      .then(setTemplate);
  };
  const submit = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (images === undefined || ofTemplate.trouble !== undefined) {
      return;
    }
    const draft = { cluster, values, images, template };
    if (check?.request !== undefined && check.result !== undefined) {
      onBegin(describeJob(draft, check.request, check.result.name));
      return;
    }
    setCheck({ asked });
    void checkImport(draft).then((answer) => {
      setCheck((now) => (now.asked === asked ? { asked, ...answer } : now));
    });
  };
  return (
    <form className="tw-form" onSubmit={submit}>
      <FileField
        label="Files"
        hint="An OVA, an OVF with its files, an ISO, or disks (qcow2, VMDK, raw) in the order of their names."
        takesSeveral
        onChoose={chooseFiles}
      />
      <Refusal says={look.trouble} />
      {images !== undefined && <MainFields form={form} images={images} nodes={nodes} />}
      {files.length > 0 && <MoreFields form={form} onTemplate={chooseTemplate} />}
      <Refusal says={ofTemplate.trouble} />
      {images !== undefined && <CheckOutcome check={check} />}
    </form>
  );
}

function describeJob(
  { cluster, values, images, template }: ImportDraft,
  request: ImportRequest,
  name: string,
): ImportJob {
  const says = `${images.ovfPackage?.path ?? images.disks.map((disk) => disk.name).join(", ")} as ${request.namespace}/${name}`;
  // Overwriting must be requested each time.
  const fields = Object.fromEntries(
    Object.entries(values).flatMap(([field, value = ""]) => (field === "overwrite" ? [] : [[field, value]])),
  );
  return {
    request,
    images,
    note: {
      id: findImportId(cluster, images),
      tag: "import",
      cluster,
      says,
      fields,
      templateName: template?.name,
      atMs: Date.now(),
    },
  };
}

function Refusal({ says }: { readonly says: string | undefined }): ReactNode {
  return says === undefined ? null : <NoticeBox tone="danger" title={toPageSentence(says)} />;
}

function CheckOutcome({ check }: { readonly check: Check | undefined }): ReactNode {
  const { result, trouble } = check ?? {};
  const isAsking = check !== undefined && result === undefined && trouble === undefined;
  return (
    <>
      <Refusal says={trouble} />
      {isAsking && <NoticeBox tone="info" title="Running a dry run in the cluster." />}
      {result !== undefined && (
        <NoticeBox tone="info" title="The dry run succeeded. Nothing has been created yet.">
          {result.notes.map((note) => (
            <p key={note}>{toPageSentence(note)}</p>
          ))}
          <details className="tw-transfer__made">
            <summary>Objects to create</summary>
            <pre className="tw-yaml" tabIndex={0} aria-label="Objects to create">
              {result.objects.map((object) => stringify(object)).join("---\n")}
            </pre>
          </details>
        </NoticeBox>
      )}
      <button type="submit" className="pf-v6-c-button pf-m-primary">
        <span className="pf-v6-c-button__text">{result === undefined ? "Check" : `Import ${result.name}`}</span>
      </button>
    </>
  );
}
