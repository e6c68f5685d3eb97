/** Builds the server request from the import form. */
import { type ImportRequest } from "../../api/transfer-protocol.ts";
import { findTemplate } from "../../../transfer/files/template-file.ts";
import { type OvfMachine } from "../../../transfer/core/ovf.ts";
import { usageWrong } from "../../../lib/cli-failure.ts";
import { type ChosenImages } from "./chosen-files.ts";
import { type FieldValues, listGiven } from "./transfer-fields.tsx";

export type ImportTemplate = NonNullable<ImportRequest["template"]>;

const TEMPLATE_BYTES_MAX = 256 * 1024;
const OF_A_VOLUME = ["name", "storage-class", "size", "image", "pull-secret"] as const;
const OF_A_MACHINE = [...OF_A_VOLUME, "memory", "network", "firmware", "disk-bus", "nic-model"] as const;

/** Throws UsageWrong. */
export async function readTemplateFile(file: File): Promise<ImportTemplate> {
  if (file.size > TEMPLATE_BYTES_MAX) {
    throw usageWrong(`--template must be the manifest of a ProtectedVM, and ${file.name} is longer than 256 KiB`);
  }
  return { name: file.name, content: await findTemplate(new Uint8Array(await file.arrayBuffer()), file.name) };
}

export type ImportDraft = {
  readonly cluster: string;
  readonly values: FieldValues;
  readonly images: ChosenImages;
  readonly template: ImportTemplate | undefined;
};

/** Throws UsageWrong for errors that the server could not attribute to a field. */
export function writeImportRequest({ cluster, values, images, template }: ImportDraft): ImportRequest {
  const {
    namespace = "",
    first,
    second,
    cpus,
    mode,
  } = listGiven(values, ["namespace", "first", "second", "cpus", "mode"]);
  const shared = {
    tag: "import",
    step: "check",
    cluster,
    namespace,
    isOverwriting: values["overwrite"] === "yes",
    disks: images.disks.map(({ header, identity, place }) => ({
      virtualBytes: header.virtualBytes,
      identity,
      isBlank: place === undefined,
    })),
  } as const;
  if (values["makes"] === "volume") {
    return { ...shared, isVolumeOnly: true, texts: listGiven({ ...values, nodes: first }, [...OF_A_VOLUME, "nodes"]) };
  }
  const nodes = [first, second].filter(Boolean).join(",");
  const texts = listGiven({ ...values, nodes }, [...OF_A_MACHINE, "nodes"]);
  return {
    ...shared,
    isVolumeOnly: false,
    texts,
    mode,
    template,
    cpus: parseProcessors(cpus),
    machine: images.machine && leaveOutDisks(images.machine),
  };
}

function parseProcessors(given: string | undefined): number | undefined {
  if (given !== undefined && !/^[1-9]\d{0,3}$/.test(given)) {
    throw usageWrong(`--cpus must be a whole number such as 2, not ${given}`);
  }
  return given === undefined ? undefined : Number(given);
}

function leaveOutDisks({
  name,
  cores,
  memoryBytes,
  isEfi,
  isWindows,
  diskController,
  networks,
  extras,
  configuration,
}: OvfMachine): ImportRequest["machine"] {
  return {
    name,
    cores,
    memoryBytes,
    isEfi,
    isWindows,
    diskController,
    networks: [...networks],
    extras: [...extras],
    configuration: configuration && { ...configuration, all: [...configuration.all] },
  };
}
