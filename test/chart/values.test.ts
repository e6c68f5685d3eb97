/** The values that most charts have, and the chart as a dependency of another. */
import { expect, test } from "@jest/globals";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import {
  chartPath,
  findPodSpec,
  type Json,
  listPodSpecs,
  optionalParts,
  parseObjects,
  readProberSettings,
  renderChart,
  runHelmWithValues,
  templateChart,
} from "./chart.ts";
import { defaultsPath, generateDefaults, generateSchema, schemaPath } from "./generated-values.ts";
import { podValues, renderWith, zoneAffinity } from "./value-cases.ts";

type GroupSchema = { readonly properties?: Readonly<Record<string, GroupSchema>> };

const allParts = { ...optionalParts, certManager: { enabled: true } };
const allApis = ["monitoring.coreos.com/v1", "security.openshift.io/v1"].map((api) => `--api-versions=${api}`);

describeWith(["helm"], import.meta.filename)("the chart", () => {
  test("has current generated files (make generate)", () => {
    expect(readFileSync(defaultsPath, "utf8")).toBe(generateDefaults());
    expect(JSON.parse(readFileSync(schemaPath, "utf8"))).toEqual(generateSchema());
  });

  test("refuses an unknown name in every group of values", () => {
    const listGroups = ({ properties = {} }: GroupSchema, path: readonly string[]): (readonly string[])[] => [
      path,
      ...Object.entries(properties).flatMap(([key, each]) => (each.properties ? listGroups(each, [...path, key]) : [])),
    ];
    // A parent chart's global values are not this chart's to refuse.
    const groups = listGroups(generateSchema(), []).filter(([first]) => first !== "global");
    const nameOf = (path: readonly string[]): string => `unknown-${path.join("-")}-name`;
    const { status, stderr } = templateChart(
      {},
      ...groups.map((path) => `--set=${[...path, nameOf(path)].join(".")}=1`),
    );
    expect(groups).toContainEqual(["quorum", "pair"]);
    expect({ status, unnamed: groups.filter((path) => !stderr.includes(nameOf(path))) }).toEqual({
      status: 1,
      unnamed: [],
    });
  });

  test("removes the quorum's tolerations for a null", () => {
    const objects = renderChart({ quorum: { tolerations: null } });
    expect(findPodSpec(objects, "StatefulSet twinrun-etcd-0")).not.toHaveProperty("tolerations");
  });

  test("takes pull secrets as names, as objects and from global", () => {
    const values = { imagePullSecrets: [{ name: "a" }, "b"], global: { imagePullSecrets: ["a", { name: "1" }] } };
    const objects = renderChart({ ...optionalParts, ...values });
    for (const { spec } of listPodSpecs(objects)) {
      expect(spec["imagePullSecrets"]).toEqual([{ name: "a" }, { name: "b" }, { name: "1" }]);
    }
    expect(readProberSettings(objects)?.pullSecrets).toEqual(["a", "b", "1"]);
    expect(findPodSpec(objects, "Deployment twinrun-operator").containers[0]?.args).toContain("--pull-secrets=a,b,1");
  });

  test("puts common labels and annotations on every object, and into no immutable field", () => {
    const [labels, annotations] = [{ team: "infra", "app.kubernetes.io/part-of": "infra" }, { owner: "a: b" }];
    const values = { ...allParts, commonLabels: labels, commonAnnotations: annotations };
    for (const { metadata, spec = {} } of renderChart(values, ...allApis)) {
      expect(metadata).toMatchObject({ labels, annotations });
      expect(JSON.stringify([spec["selector"], spec["volumeClaimTemplates"]])).not.toContain("infra");
      if ("template" in spec) {
        expect(spec["template"]).toMatchObject({ metadata: { labels } });
      }
    }
  });

  test.each([
    ["operator", "Deployment twinrun-operator"],
    ["agent", "DaemonSet twinrun-agent"],
    ["quorum", "Deployment twinrun-quorum"],
    ["quorum.etcd", "StatefulSet twinrun-etcd-2"],
    ["vault", "StatefulSet twinrun-vault"],
    ["watchdog", "Deployment twinrun-watchdog"],
    ["console", "Deployment twinrun-console"],
  ])("adds variables, volumes and affinity to %s", (field, name) => {
    expect(findPodSpec(renderWith(field, podValues), name)).toMatchObject({
      affinity: zoneAffinity,
      volumes: expect.arrayContaining(podValues.extraVolumes),
      containers: [
        {
          env: expect.arrayContaining([{ name: "RETRIES", value: "1000000" }, podValues.extraEnv[1]]),
          envFrom: podValues.extraEnvFrom,
          volumeMounts: expect.arrayContaining(podValues.extraVolumeMounts),
        },
      ],
    });
  });

  test("takes extraEnv as a map, and an image's registry", () => {
    const objects = renderWith("vault", { extraEnv: { TZ: "UTC" }, image: { registry: "mirror:5000", tag: "a" } });
    expect(findPodSpec(objects, "StatefulSet twinrun-vault").containers).toMatchObject([
      { env: [{ name: "TZ", value: "UTC" }], image: "mirror:5000/twinrun/twinrun-vault:a" },
    ]);
  });

  test("keeps the quorum's replicas on separate nodes, whatever else is requested", () => {
    const apart = (...keys: string[]): Json => ({
      podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: keys.map((topologyKey) => ({ topologyKey })) },
    });
    const spread = { maxSkew: 1, topologyKey: "zone", whenUnsatisfiable: "DoNotSchedule" };
    const objects = renderWith("quorum", { affinity: apart("rack"), topologySpreadConstraints: [spread] });
    expect(findPodSpec(objects, "Deployment twinrun-quorum")).toMatchObject({
      affinity: apart("rack", "kubernetes.io/hostname"),
      topologySpreadConstraints: [
        { ...spread, labelSelector: { matchLabels: { "app.kubernetes.io/component": "quorum" } } },
      ],
    });
  });

  test("uses the release's namespace only for Helm's own commands if namespaceOverride is set", () => {
    const { stdout } = templateChart({ ...allParts, namespaceOverride: "own" }, ...allApis, "--namespace=parent-ns");
    expect(stdout.match(/.*parent-ns.*/g)).toEqual([expect.stringContaining("helm rollback")]);
  });

  test.each(["twinrun", "failover"])("renders the same objects as a dependency named %s", (alias) => {
    const parent = mkdtempSync(join(tmpdir(), "twinrun-parent-"));
    const render = (values: Json): unknown => {
      const { stdout, stderr } = runHelmWithValues(values, "template", "twinrun", parent);
      // Helm 3.19.0 warns about any null in a dependency's values, and applies it.
      expect(stderr.replace(/^coalesce[.]go.*resources[.]limits.*\n/, "")).toBe("");
      return parseObjects(stdout);
    };
    try {
      const dependencies = [{ name: "twinrun", version: ">=0.0.0-0", alias, condition: `${alias}.enabled` }];
      const chart = { apiVersion: "v2", name: "platform", version: "9.0.0", appVersion: "9", dependencies };
      writeFileSync(join(parent, "Chart.yaml"), JSON.stringify(chart));
      cpSync(chartPath, join(parent, "charts/twinrun"), { recursive: true });
      const global = { imageRegistry: "mirror.example", imagePullSecrets: ["mirror"], domain: "example.org" };
      const values = { ...optionalParts, enabled: true, operator: { resources: { limits: null } } };
      expect(render({ global, [alias]: values })).toEqual(renderChart({ global, ...values }));
      expect(render({ [alias]: { enabled: false } })).toEqual([]);
    } finally {
      rmSync(parent, { recursive: true });
    }
  });
});
