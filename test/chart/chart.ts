/** What Helm makes of the chart. */
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse, parseAllDocuments } from "yaml";
import { type ProberSettings } from "../../src/monitoring/api/prober-settings.ts";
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
/** Where every example has it. */
export const systemNamespace = "twinrun";

type Ran = { readonly status: number | null; readonly stdout: string; readonly stderr: string };

/** The least that switches each optional component on. */
export const optionalParts = {
  vault: { enabled: true },
  watchdog: { enabled: true, alertmanagers: [{ url: "http://alertmanager:9093" }] },
  console: { enabled: true, address: "https://twinrun.example.org", tlsSecret: "console-tls" },
};

export function runHelm(...args: string[]): Ran {
  const helm = present(requirePrograms(["helm"]).get("helm"), "helm");
  return spawnSync(helm, args, { encoding: "utf8", maxBuffer: 64 * 2 ** 20 });
}

/** What `helm template` prints, or says why it does not. */
export function templateChart(values: Json = {}, ...more: string[]): Ran {
  return runHelmWithValues(values, "template", "twinrun", chartPath, ...more);
}

/** Runs Helm in the system namespace. */
export function runHelmWithValues(values: Json, ...args: string[]): Ran {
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

/** Everything of the chart that makes pods, and their spec. */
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

/** What the operator makes of the chart's settings for probers; undefined where it is to probe nothing. */
export function readProberSettings(objects: readonly ChartObject[]): ProberSettings | undefined {
  const { env = [] } = present(findPodSpec(objects, "Deployment twinrun-operator").containers[0], "the operator");
  const environment = Object.fromEntries(env.map(({ name, value }) => [name, value]));
  return parseOperatorFlags(["--namespace=n", "--identity=i", "--hook-image=h"], environment).probing;
}

/** What Helm prints after an installation, which `helm template` leaves out: a copy of the chart has it in a manifest. */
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
