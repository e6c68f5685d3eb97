/** Helpers that render the chart with Helm. */
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse, parseAllDocuments } from "yaml";
import type { ProberSettings } from "../../src/monitoring/api/prober-settings.ts";
import { present } from "../../src/lib/assert.ts";
import { parseOperatorFlags } from "../../src/operator/operator-flags.ts";
import { requirePrograms } from "../lab/kubernetes/programs.ts";

export type Json = Readonly<Record<string, unknown>>;
export type ChartObject = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: {
    readonly name: string;
    readonly namespace?: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly spec?: Json;
};
export type ChartContainer = {
  readonly name: string;
  readonly image: string;
  readonly args?: readonly string[];
  readonly command?: readonly string[];
  readonly env?: readonly { readonly name: string; readonly value?: string }[];
  readonly resources?: Json;
  readonly securityContext?: Json;
  readonly volumeMounts?: readonly { readonly name: string; readonly mountPath: string }[];
};
export type PodSpec = Json & {
  readonly containers: readonly ChartContainer[];
  readonly initContainers?: readonly ChartContainer[];
  readonly securityContext?: Json;
  readonly affinity?: Json;
};

const root = join(import.meta.dirname, "../..");
export const chartPath = join(root, "charts/twinrun");
/** The namespace used in all examples. */
export const systemNamespace = "twinrun";

type HelmResult = { readonly status: number | null; readonly stdout: string; readonly stderr: string };

/** The minimal values that enable each optional component. */
export const optionalParts = {
  vault: { enabled: true },
  watchdog: { enabled: true, alertmanagers: [{ url: "http://alertmanager:9093" }] },
  console: { enabled: true, address: "https://twinrun.example.org", tlsSecret: "console-tls" },
};

export function runHelm(...args: string[]): HelmResult {
  const helm = present(requirePrograms(["helm"]).get("helm"), "helm");
  return spawnSync(helm, args, { encoding: "utf8", maxBuffer: 64 * 2 ** 20 });
}

/** Runs `helm template` and returns its exit status and output. */
export function templateChart(values: Json = {}, ...more: string[]): HelmResult {
  return runHelmWithValues(values, "template", "twinrun", chartPath, ...more);
}

/** Runs Helm in the system namespace. */
export function runHelmWithValues(values: Json, ...args: string[]): HelmResult {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-chart-"));
  try {
    const file = join(directory, "values.json");
    writeFileSync(file, JSON.stringify(values));
    return runHelm("--namespace", systemNamespace, ...args, "--values", file);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

export function renderChart(values: Json = {}, ...more: string[]): ChartObject[] {
  const { status, stdout, stderr } = templateChart(values, ...more);
  if (status !== 0) {
    throw new Error(`helm template failed: ${stderr}`);
  }
  return parseObjects(stdout);
}

export function parseObjects(text: string): ChartObject[] {
  return parseAllDocuments(text).flatMap((document) => {
    const value = document.toJS() as ChartObject | null;
    return value === null ? [] : [value];
  });
}

/** Lists the pod specs of all workloads in the chart. */
export function listPodSpecs(objects: readonly ChartObject[]): { readonly name: string; readonly spec: PodSpec }[] {
  return objects.flatMap(({ kind, metadata, spec }) => {
    const template = spec?.["template"] as { readonly spec: PodSpec } | undefined;
    const pod = kind === "Pod" ? (spec as PodSpec) : template?.spec;
    return pod === undefined ? [] : [{ name: `${kind} ${metadata.name}`, spec: pod }];
  });
}

export function findPodSpec(objects: readonly ChartObject[], name: string): PodSpec {
  return present(listPodSpecs(objects).find((each) => each.name === name)?.spec, name);
}

/** The chart's prober settings as parsed by the operator, or undefined if probing is disabled. */
export function readProberSettings(objects: readonly ChartObject[]): ProberSettings | undefined {
  const { env = [] } = present(findPodSpec(objects, "Deployment twinrun-operator").containers[0], "the operator");
  const environment = Object.fromEntries(env.map(({ name, value }) => [name, value]));
  return parseOperatorFlags(["--namespace=n", "--identity=i", "--hook-image=h"], environment).probing;
}

/** Renders NOTES.txt. `helm template` omits it, so a copy of the chart embeds it in a manifest. */
export function renderNotes(...more: string[]): string {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-notes-"));
  try {
    cpSync(chartPath, directory, { recursive: true });
    const template = "templates/notes.yaml";
    writeFileSync(
      join(directory, template),
      'notes: {{ include (print .Template.BasePath "/NOTES.txt") . | toJson }}\n',
    );
    const { status, stdout, stderr } = runHelm("template", "twinrun", directory, "--show-only", template, ...more);
    if (status !== 0) {
      throw new Error(`helm template failed: ${stderr}`);
    }
    return (parse(stdout) as { readonly notes: string }).notes;
  } finally {
    rmSync(directory, { recursive: true });
  }
}
