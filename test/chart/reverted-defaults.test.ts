/** The defaults that a release gave to every installation (`addedLater`), for each history that an installation can have. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { checkout } from "../../config/release/version.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, parseJsonObject, readObject, readText } from "../../src/lib/json-merge.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { create } from "../lab/kubernetes/service-accounts.ts";
import { type ChartObject, findPodSpec, renderChart, systemNamespace } from "./chart.ts";
import { renderRelease } from "./earlier-chart.ts";

const TIMEOUT_MS = 300_000;
const API = `/api/v1/namespaces/${systemNamespace}`;
const OF_0_3_0 = ["listenOnIPv6", "admissionPolicies.denyStaleCopies"];
const OF_0_4_0 = ["guests.moveEitherReplica", "guests.uniqueHostnames", "agent.relaxConntrack", "detectWindowsDisks"];
const SHOWN = ["defaults-record.yaml", "operator/deployment.yaml"].map((name) => `--show-only=templates/${name}`);
let plane: ControlPlane;

const find = (objects: readonly ChartObject[], kind: string): ChartObject =>
  present(
    objects.find((object) => object.kind === kind),
    kind,
  );

async function replace(plural: string, name: string, object: Json): Promise<void> {
  await plane.admin.send("DELETE", `${API}/${plural}/${name}`);
  await create(plane, `${API}/${plural}`, object);
}

/** Creates the objects from which an upgrade learns about the installation. */
async function install(objects: readonly ChartObject[]): Promise<void> {
  await replace("configmaps", "twinrun-defaults", find(objects, "ConfigMap"));
  await replace("pods", "operator", {
    metadata: { ...readObject(find(objects, "Deployment").spec, "template", "metadata"), name: "operator" },
    spec: { containers: [{ name: "operator", image: "none" }] },
  });
}

/** Upgrades as Helm does with access to the cluster, and returns the values that have the new default. */
async function upgrade(values: Json): Promise<readonly string[]> {
  const objects = renderChart(values, ...SHOWN, "--dry-run=server", `--kubeconfig=${plane.kubeconfigPath}`);
  await install(objects);
  const recorded = parseJsonObject(readText(find(objects, "ConfigMap"), "data", "values"));
  return [...OF_0_3_0, ...OF_0_4_0].filter((name) => recorded[name] === true);
}

/** Runs the guard of manifests that were rendered without access to the cluster. */
function runGuard(values: Json): string {
  const [guard] = findPodSpec(renderChart(values, ...SHOWN), "Deployment twinrun-operator").initContainers ?? [];
  const args = [...present(guard?.args, "the guard"), `--kubeconfig=${plane.kubeconfigPath}`];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: checkout, encoding: "utf8" });
  return `exit ${status}: ${stdout}${stderr}`;
}

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("an upgrade", () => {
  beforeAll(async () => {
    plane = await startControlPlane();
    await create(plane, "/api/v1/namespaces", { metadata: { name: systemNamespace } });
    await create(plane, `${API}/serviceaccounts`, { metadata: { name: "default" } });
    for (const name of ["node-a", "node-b", "node-c"]) {
      await create(plane, "/api/v1/nodes", { metadata: { name } });
    }
  }, TIMEOUT_MS);
  afterAll(() => plane.stop(), TIMEOUT_MS);

  test.each<[string, string, Json, readonly string[]]>([
    ["0.4.0", "0.4.0", {}, [...OF_0_3_0, ...OF_0_4_0]],
    ["0.4.0", "0.3.0", {}, OF_0_3_0],
    ["0.4.0", "0.2.0", { compatibilityVersion: "0.2.0" }, []],
    ["0.3.0", "0.3.0", {}, OF_0_3_0],
    ["0.3.0", "0.2.0", { compatibilityVersion: "0.2.0" }, OF_0_3_0],
  ])(
    "of %s with the defaults of %s and the values %j has %j, and so has the next",
    async (release, compatibilityVersion, values, expected) => {
      await install(renderRelease(release, { compatibilityVersion }, ...SHOWN));
      expect([await upgrade(values), await upgrade(values)]).toEqual([expected, expected]);
    },
    TIMEOUT_MS,
  );

  test(
    "without access to the cluster is stopped if it would turn off what 0.3.0 gave to the defaults of 0.2.0",
    async () => {
      const values = { compatibilityVersion: "0.2.0" };
      await install(renderRelease("0.3.0", values, ...SHOWN));
      expect(runGuard(values)).toMatch(/^exit 1.*denyStaleCopies.*listenOnIPv6/);
      expect(runGuard({ ...values, listenOnIPv6: true, admissionPolicies: { denyStaleCopies: true } })).toMatch(
        /^exit 0/,
      );
      await install(renderRelease("0.4.0", values, ...SHOWN));
      expect(runGuard(values)).toMatch(/^exit 0/);
    },
    TIMEOUT_MS,
  );

  test(
    "of 0.4.0 is stopped if a replica's network may depend on its hostname",
    async () => {
      await install(renderRelease("0.4.0", {}, ...SHOWN));
      expect(runGuard({})).toMatch(/^exit 0/);
      for (const name of ["db", "db-7bceaa"]) {
        const labels = { "twinrun.dev/guest": "db-1", "vm.kubevirt.io/name": name };
        await replace("pods", name, {
          metadata: { name, labels },
          spec: { containers: [{ name: "compute", image: "none" }] },
        });
      }
      expect(runGuard({})).toMatch(/^exit 1.*guests.uniqueHostnames.*db-1/);
      expect(runGuard({ guests: { uniqueHostnames: true } })).toMatch(/^exit 0/);
    },
    TIMEOUT_MS,
  );
});
