/** Builds the server request from the import form. */
import type { ImportRequest } from "../../api/transfer-protocol.ts";
import { findTemplate } from "../../../transfer/files/template-file.ts";
import type { OvfMachine } from "../../../transfer/core/ovf.ts";
import { decodeText } from "../../../lib/decode-text.ts";
import { messageOf } from "../../../lib/failure.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { validateCount } from "../../core/form-fields.ts";
import type { ChosenImages } from "./chosen-files.ts";
import { type FieldValues, pickNonEmpty } from "./transfer-fields.tsx";

export type ImportTemplate = NonNullable<ImportRequest["template"]>;

const TEMPLATE_BYTES_MAX = 256 * 1024;
const VOLUME_FIELDS = ["name", "storage-class", "size", "image", "pull-secret"] as const;
const VM_FIELDS = [...VOLUME_FIELDS, "memory", "network", "firmware", "disk-bus", "nic-model"] as const;

/** Throws UsageWrong. */
export async function readTemplateFile(file: File): Promise<ImportTemplate> {
  if (file.size > TEMPLATE_BYTES_MAX) {
    throw usageError(`--template must be the manifest of a ProtectedVM, and ${file.name} is longer than 256 KiB`);
  }
  let text: string;
  try {
    text = decodeText(new Uint8Array(await file.arrayBuffer()));
  } catch (error) {
    throw usageError(`${file.name} cannot be read (${messageOf(error)})`);
  }
  return { name: file.name, content: await findTemplate(text, file.name) };
}

export type ImportDraft = {
  readonly cluster: string;
  readonly values: FieldValues;
  readonly images: ChosenImages;
  readonly template: ImportTemplate | undefined;
};

/** Throws UsageWrong for errors that the server could not attribute to a field. */
export function buildImportRequest({ cluster, values, images, template }: ImportDraft): ImportRequest {
  const {
    namespace = "",
    first,
    second,
    cpus,
    mode,
  } = pickNonEmpty(values, ["namespace", "first", "second", "cpus", "mode"]);
  const shared = {
    tag: "import",
    step: "check",
    cluster,
    namespace,
    isOverwriting: values["overwrite"] === "yes",
    disks: images.disks.map(({ header, identity, location }, index) => ({
      virtualBytes: header.virtualBytes,
      identity,
      isBlank: location === undefined,
      traits: images.traits[index],
    })),
  } as const;
  if (images.isIso || values["makes"] === "volume") {
    return {
      ...shared,
      isVolumeOnly: true,
      texts: pickNonEmpty({ ...values, nodes: first }, [...VOLUME_FIELDS, "nodes"]),
    };
  }
  const nodes = [first, second].filter(Boolean).join(",");
  const texts = pickNonEmpty({ ...values, nodes }, [...VM_FIELDS, "nodes"]);
  return {
    ...shared,
    isVolumeOnly: false,
    texts,
    mode,
    template,
    keepsIdentity: values["keep-identity"] === "yes" && images.machine?.identity !== undefined,
    cpus: parseCpus(cpus),
    machine: images.machine && omitDisks(images.machine),
  };
}

function parseCpus(given: string | undefined): number | undefined {
  if (given !== undefined && validateCount(given, 1, 9_999) !== undefined) {
    throw usageError(`--cpus must be a whole number such as 2, not ${given}`);
  }
  return given === undefined ? undefined : Number(given);
}

function omitDisks({
  name,
  cores,
  memoryBytes,
  isEfi,
  isBios,
  isWindows,
  diskController,
  networks,
  extras,
  identity,
  configuration,
}: OvfMachine): ImportRequest["machine"] {
  return {
    name,
    cores,
    memoryBytes,
    isEfi,
    isBios,
    isWindows,
    diskController,
    networks: [...networks],
    extras: [...extras],
    identity,
    configuration: configuration && { ...configuration, all: [...configuration.all] },
  };
}
