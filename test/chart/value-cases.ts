/** The chart with every component switched on and one value changed. */
import { expect } from "@jest/globals";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { mergeJson } from "../../src/lib/json-merge.ts";
import {
  type ChartObject,
  chartPath,
  type Json,
  optionalParts,
  parseObjects,
  runHelmWithValues,
  templateChart,
} from "./chart.ts";

export type ValueCase = [field: string, value: unknown];

const base = mergeJson(optionalParts, {
  crds: { install: false },
  admissionPolicies: { enabled: false },
  vault: { copies: { endpoint: "https://s3.example.org", bucket: "copies" }, copiesSecret: "copies" },
});

const buildValues = (field: string, value: unknown): Json =>
  mergeJson(base, field.split(".").reduceRight((inner, name) => ({ [name]: inner }), value) as Json);

export function renderWith(field: string, value: unknown, chart = chartPath): ChartObject[] {
  const { status, stdout, stderr } = runHelmWithValues(buildValues(field, value), "template", "twinrun", chart);
  expect({ status, stderr }).toEqual({ status: 0, stderr: expect.any(String) });
  return parseObjects(stdout);
}

/** The schema names the field as a/b, a template as a.b. */
export function expectRefusal(field: string, value: unknown): void {
  const { status, stderr } = templateChart(buildValues(field, value));
  expect({ status, stderr }).toEqual({ status: 1, stderr: expect.stringMatching(field.replaceAll(".", "[./]")) });
}

/** Shows what a refused value would lead to. The caller removes the directory. */
export function copyUnvalidatedChart(): string {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-unvalidated-"));
  cpSync(chartPath, directory, { recursive: true });
  rmSync(join(directory, "values.schema.json"));
  rmSync(join(directory, "templates/validation.yaml"));
  return directory;
}

export const zoneAffinity = {
  nodeAffinity: {
    requiredDuringSchedulingIgnoredDuringExecution: {
      nodeSelectorTerms: [{ matchExpressions: [{ key: "zone", operator: "In", values: ["a"] }] }],
    },
  },
};

/** Pod values that every component accepts. */
export const podValues = {
  affinity: zoneAffinity,
  extraEnv: [
    { name: "RETRIES", value: 1_000_000 },
    { name: "HTTPS_PROXY", valueFrom: { secretKeyRef: { name: "proxy", key: "url" } } },
  ],
  extraEnvFrom: [{ configMapRef: { name: "settings" } }],
  extraVolumes: [{ name: "trust", configMap: { name: "trust" } }],
  extraVolumeMounts: [{ name: "trust", mountPath: "/etc/trust" }],
};
