/** The files of a support bundle and their names. Nothing is read here. */
import type { SupportBundle } from "../api/support-bundle.ts";
import type { Json } from "../../lib/json-merge.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import { encodeOutput } from "../../platform/kube/object-text.ts";
import { redactObject, redactText } from "./redaction.ts";

/** Objects of one kind, or why they are missing. */
export type Collected = {
  readonly plural: string;
  readonly objects: readonly KubeObject[];
  readonly missing?: string;
};

export type CollectedLog = {
  readonly namespace: string;
  readonly pod: string;
  readonly container: string;
  /** True if the log is from the container's previous run. */
  readonly previous: boolean;
  readonly text: string;
};

export type Bundle = {
  /** The top-level directory. */
  readonly root: string;
  readonly createdAt: string;
  readonly ownVersion: string;
  readonly collected: readonly Collected[];
  readonly logs: readonly CollectedLog[];
  /** The output of `doctor -o wide`, and the same for programs. */
  readonly doctor: { readonly text: string; readonly report: unknown };
  /** The output of `faults -o wide`. */
  readonly faults: string;
  /** Read errors other than `missing` above. */
  readonly errors: readonly string[];
};

/** Redacts everything. The first file lists what is included and what is missing. */
export function listBundleFiles(bundle: Bundle): SupportBundle["files"] {
  const { root, collected, logs, doctor, faults } = bundle;
  const objects = collected.flatMap(({ plural, objects: all }) =>
    all.map((object) => ({
      path: `${root}/objects/${plural}/${formatFileName(object)}.yaml`,
      content: `${encodeOutput(redactObject(object), "yaml")}\n`,
    })),
  );
  const texts = logs.map(({ namespace, pod, container, previous, text }) => ({
    path: `${root}/logs/${namespace}/${pod}/${container}${previous ? ".previous" : ""}.log`,
    content: redactText(text),
  }));
  return [
    { path: `${root}/README.txt`, content: formatContents(bundle) },
    { path: `${root}/doctor.txt`, content: redactText(doctor.text) },
    { path: `${root}/doctor.json`, content: `${encodeOutput(redactObject(doctor.report as Json), "json")}\n` },
    { path: `${root}/faults.txt`, content: redactText(faults) },
    ...objects,
    ...texts,
  ];
}

const formatFileName = ({ metadata }: KubeObject): string =>
  metadata.namespace === undefined ? metadata.name : `${metadata.namespace}/${metadata.name}`;

function formatContents({ createdAt, ownVersion, collected, logs, errors }: Bundle): string {
  const counts = collected.map(({ plural, objects, missing }) =>
    missing === undefined ? `  ${plural}: ${objects.length}` : `  ${plural}: unavailable (${redactText(missing)})`,
  );
  const lines = [
    "Support bundle of Twinrun",
    `created ${createdAt} by Twinrun ${ownVersion}`,
    "",
    "Secrets were not read. Passwords, tokens, keys, cloud-init, and the environment of containers were removed, as far as",
    "they can be recognized by name or format. Review the bundle before you share it.",
    "",
    "doctor.txt, doctor.json   what doctor found",
    "faults.txt                faults of the protected VMs",
    "objects/KIND/             objects as the API server has them",
    `logs/                     ${logs.length} logs of containers`,
    "",
    "objects:",
    ...counts,
    ...(errors.length === 0 ? [] : ["", "could not be collected:", ...errors.map((error) => `  ${redactText(error)}`)]),
  ];
  return `${lines.join("\n")}\n`;
}
