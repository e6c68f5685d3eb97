/** Consistency of the chart's files with the rest of the repository. Needs no Helm. */
import { describe, expect, test } from "@jest/globals";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { customResources } from "../../src/api/custom-resources.ts";

const root = join(import.meta.dirname, "../..");
const chartPath = join(root, "charts/twinrun");
const readFiles = (...names: readonly string[]): string =>
  names.map((name) => readFileSync(join(chartPath, "files", name), "utf8")).join("\n");
const alerts = parse(readFiles("alerts.yaml", "fleet-rules.yaml")) as {
  readonly alert?: string;
  readonly expr: string;
  readonly summary?: string;
}[];

describe("the files of the chart", () => {
  test("its CRDs are those of crds/ (make generate)", () => {
    const files = customResources.map(({ plural }) => `${plural}.yaml`).sort();
    expect(readdirSync(join(chartPath, "files/crds")).sort()).toEqual(files);
    for (const file of files) {
      expect(readFileSync(join(chartPath, "files/crds", file), "utf8")).toBe(
        readFileSync(join(root, "crds", file), "utf8"),
      );
    }
  });

  test("its version is that of package.json", () => {
    const { version } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { version: string };
    const chart = parse(readFileSync(join(chartPath, "Chart.yaml"), "utf8")) as Readonly<Record<string, unknown>>;
    expect(chart).toMatchObject({ version, appVersion: version });
    expect(JSON.stringify(chart["annotations"])).toContain(`twinrun/twinrun:${version}`);
  });

  test("alerts and dashboard use only metrics that exist", () => {
    const known = new Set(
      [
        "agent/agent",
        "operator/operator",
        "monitoring/operator/probe",
        "recovery/vault/vault",
        "monitoring/watchdog/watchdog",
        "platform/net/certificate",
      ].flatMap((name) =>
        [...readFileSync(join(root, `src/${name}-metrics.ts`), "utf8").matchAll(/"(twinrun_[a-z_]+)"/g)].map(
          (match) => match[1],
        ),
      ),
    );
    const dashboard = readFiles("dashboard.json", "fleet-dashboard.json");
    const text = [dashboard, ...alerts.flatMap(({ expr, summary }) => [expr, summary])].join("\n");
    const named = [...text.matchAll(/twinrun_[a-z_]+/g)].map(([name]) => name.replace(/(?<=_seconds)_bucket$/, ""));
    expect(named.length).toBeGreaterThan(20);
    expect(named.filter((name) => !known.has(name))).toEqual([]);
  });

  test("every alert has a runbook", () => {
    const runbooks = readFileSync(join(root, "docs/troubleshooting/alerts.md"), "utf8");
    const names = [...new Set(alerts.flatMap(({ alert }) => alert ?? []))];
    expect(runbooks.match(/(?<=^### )\w+(?=\n\n[^#\n])/gm)?.toSorted()).toEqual(names.toSorted());
  });
});
