/** The chart with the defaults of each release, rendered without a cluster. long/upgrade-behavior.test.ts runs the upgrades. */
import { expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { listDefaultSets } from "../../config/release/default-sets.ts";
import { listEarlierReleases } from "../../config/release/tags.ts";
import { present } from "../../src/lib/assert.ts";
import { mergeJson, readPath } from "../../src/lib/json-merge.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { requirePrograms } from "../lab/kubernetes/programs.ts";
import { type ChartObject, chartPath, findPodSpec, type Json, optionalParts, renderChart } from "./chart.ts";
import { renderRelease } from "./earlier-chart.ts";
import { indexManifest, kustomizeBasePath, overlayPathOf, renderKustomizeBase } from "./kustomize.ts";

/** Why an upgrade may add these policies without a row in files/stricter-defaults.yaml. */
const HARMLESS_POLICIES: Readonly<Record<string, string>> = {
  "twinrun-guest-stops": "only delays KubeVirt's deletion of a VMI until the engines know of the stop",
  "twinrun-replica-pods": "restricts only the operator",
  "twinrun-vm-services": "restricts only the operator",
  "twinrun-snapshot-requests": "without requireRequester, denies only a forged requester",
  "twinrun-unprotected-migrations": "denies a migration that would stay pending forever",
  "twinrun-vault-commands": "restricts only the roles that were added with it",
};

/** Kustomize adds empty lines to folded text, and drops the last newline of a patch. Those texts are JSON or CEL. */
const normalize = (manifest: string): unknown =>
  JSON.parse(JSON.stringify(Object.fromEntries(indexManifest(manifest))), (_key, value: unknown) =>
    typeof value === "string" ? value.replaceAll(/\n+/g, "\n").trimEnd() : value,
  );

const listDenyingPolicies = (objects: readonly ChartObject[]): readonly string[] =>
  objects
    .filter(({ spec }) => (spec?.["validationActions"] as readonly string[] | undefined)?.includes("Deny") === true)
    .map(({ metadata }) => metadata.name);

const listWildcardListeners = (objects: readonly ChartObject[]): readonly string[] =>
  JSON.stringify(objects)
    .replaceAll('\\"', "")
    .match(/(=|host: )(\[?::\]?|0[.]0[.]0[.]0)(:|, port: )\d+/g) ?? [];

const readQuorumTolerations = (objects: readonly ChartObject[]): unknown =>
  ["Deployment twinrun-quorum", "StatefulSet twinrun-etcd-0"].map((name) => findPodSpec(objects, name)["tolerations"]);

describeWith(["helm", "kubectl"], import.meta.filename)("sets of defaults", () => {
  test.each(listDefaultSets())("the overlay for %s equals the chart (make generate)", (version) => {
    const kubectl = present(requirePrograms(["kubectl"]).get("kubectl"), "kubectl");
    const built = execFileSync(kubectl, ["kustomize", overlayPathOf(version)], {
      encoding: "utf8",
      maxBuffer: 2 ** 26,
    });
    const namespace = readFileSync(join(kustomizeBasePath, "../namespace.yaml"), "utf8");
    const rendered = namespace + renderKustomizeBase({ compatibilityVersion: version });
    expect(normalize(built)).toEqual(normalize(rendered));
  });

  // Of two commits with one version, the later one defines the defaults.
  test.each([...new Set(listEarlierReleases().map(({ version }) => version))])(
    "those of %s listen and run where that release did, and add no denying policy without a reason",
    (version) => {
      // Without a cluster, a chart from 0.4.0 on assumes the defaults of 0.3.0.
      const before = renderRelease(version, {
        ...optionalParts,
        ...(version < "0.4.0" ? {} : { compatibilityVersion: version }),
      });
      const after = renderChart({ ...optionalParts, compatibilityVersion: version });
      const known = [...listDenyingPolicies(before), ...Object.keys(HARMLESS_POLICIES)];
      expect(listDenyingPolicies(after).filter((name) => !known.includes(name))).toEqual([]);
      expect(readQuorumTolerations(after)).toEqual(readQuorumTolerations(before));
      expect(JSON.stringify(after).includes("--no-relax-conntrack")).toBe(version < "0.4.0");
      expect(listWildcardListeners(before)).not.toEqual([]);
      expect(listWildcardListeners(after).toSorted()).toEqual(listWildcardListeners(before).toSorted());
    },
  );

  test("without a version, they are those of 0.3.0, and the guard demands nothing that 0.3.0 did not record", () => {
    const readRecord = (objects: readonly ChartObject[]): unknown =>
      present(
        objects.find(({ metadata }) => metadata.name === "twinrun-defaults"),
        "the record",
      );
    const readGuard = (objects: readonly ChartObject[]): readonly string[] =>
      present(findPodSpec(objects, "Deployment twinrun-operator").initContainers?.[0]?.args, "the guard");
    const objects = renderChart(optionalParts);
    expect(readRecord(objects)).toEqual(readRecord(renderChart({ ...optionalParts, compatibilityVersion: "0.3.0" })));
    const demands = readGuard(objects).filter((flag) => !flag.startsWith("--reverted="));
    expect(readGuard(renderRelease("0.3.0", optionalParts))).toEqual(expect.arrayContaining(demands));
  });

  test("each value can be set, so that an administrator can decide on it", () => {
    const rows = parse(readFileSync(join(chartPath, "files/stricter-defaults.yaml"), "utf8")) as Json;
    const flags = Object.entries(rows).map(
      ([name, row]) => `--set-json=${name}=${JSON.stringify(readPath(row, "default"))}`,
    );
    const [record] = renderChart(
      { compatibilityVersion: "0.1.0" },
      ...flags,
      "--show-only=templates/defaults-record.yaml",
    );
    expect(record).toMatchObject({ data: { retained: "{}\n" } });
  });

  test("null removes the quorum's tolerations", () => {
    const objects = renderChart({ compatibilityVersion: "0.4.0", quorum: { tolerations: null } });
    expect(JSON.stringify(readQuorumTolerations(objects))).not.toContain("node-role");
  });

  test("a dual-stack Service gets IPv6 listeners, also with the defaults of 0.2.0", () => {
    const values = { compatibilityVersion: "0.2.0", vault: { service: { ipFamilyPolicy: "PreferDualStack" } } };
    expect(listWildcardListeners(renderChart(mergeJson(optionalParts, values)))).toContain("host: ::, port: 7443");
  });

  test("a new installation's agent avoids port 9443, which OpenShift's control plane uses", () => {
    const agent = findPodSpec(renderChart({ compatibilityVersion: "0.4.0" }), "DaemonSet twinrun-agent");
    expect(agent.containers[0]?.args).toContain("--metrics=[::]:7002");
    expect(JSON.stringify(agent)).not.toContain("9443");
  });

  test.each<[string, Json | null, unknown]>([
    ["0.3.0", {}, "20m"],
    ["0.4.0", {}, "500m"],
    ["0.4.0", null, "500m"],
    ["0.4.0", { requests: { cpu: 1 } }, 1],
    ["0.4.0", { limits: { cpu: "200m" } }, "200m"],
  ])(
    "with those of %s and the resources %j, the pair store requests %s CPU",
    (compatibilityVersion, resources, cpu) => {
      const values = { compatibilityVersion, quorum: { store: "pair", witness: { kind: "none" }, resources } };
      const objects = renderChart(values, "--show-only=templates/quorum/pair.yaml");
      expect(
        readPath(findPodSpec(objects, "DaemonSet twinrun-quorum").containers[0], "resources", "requests", "cpu"),
      ).toBe(cpu);
    },
  );
});
