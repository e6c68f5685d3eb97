/** Values and upgrades on a real API server. It has no nodes, so no hook runs; test/e2e/upgrade-scenario.ts runs them. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { listEarlierReleases } from "../../config/release/tags.ts";
import { mergeJson } from "../../src/lib/json-merge.ts";
import { extractCommit } from "../e2e/releases.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import {
  type ChartObject,
  chartPath,
  findPodSpec,
  type Json,
  optionalParts,
  parseObjects,
  renderChart,
  runHelm,
  runHelmWithValues,
  systemNamespace,
} from "./chart.ts";
import { copyUnvalidatedChart, expectRefusal, podValues, renderWith, type ValueCase } from "./value-cases.ts";

let plane: ControlPlane;
let unvalidated: string;

function helm(args: readonly string[], values?: Json): string {
  const all = [...args, "--namespace", systemNamespace, "--kubeconfig", plane.kubeconfigPath];
  const { status, stdout, stderr } = values === undefined ? runHelm(...all) : runHelmWithValues(values, ...all);
  expect({ status, stderr }).toEqual({ status: 0, stderr: expect.not.stringContaining("Error") });
  return stdout;
}

/** The API server's responses to the workloads and Services that it refuses. */
async function listRefusals(objects: readonly ChartObject[]): Promise<unknown[]> {
  const responses = [];
  for (const body of objects.filter(({ apiVersion, kind }) => apiVersion === "apps/v1" || kind === "Service")) {
    const group = body.kind === "Service" ? "/api/v1" : "/apis/apps/v1";
    const path = `${group}/namespaces/${systemNamespace}/${body.kind.toLowerCase()}s`;
    responses.push(await plane.admin.send("POST", `${path}?dryRun=All&fieldValidation=Strict`, { body }));
  }
  return responses.filter(({ status }) => status !== 201);
}

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("on an API server", () => {
  beforeAll(async () => {
    unvalidated = copyUnvalidatedChart();
    plane = await startControlPlane();
    await plane.admin.send("POST", "/api/v1/namespaces", { body: { metadata: { name: systemNamespace } } });
    for (const name of ["a", "b", "c"]) {
      await plane.admin.send("POST", "/api/v1/nodes", { body: { metadata: { name } } });
    }
  });

  afterAll(async () => {
    rmSync(unvalidated, { recursive: true });
    await (plane as ControlPlane | undefined)?.stop();
  });

  test.each<ValueCase>([
    ["operator.resources.requests.memory", "537M"],
    ["agent.resources", { requests: { "devices.kubevirt.io/kvm": 1 } }],
    ["agent.tolerations", [{ key: "a", operator: "Exists", value: "b" }]],
    ["agent.tolerations", [{ effect: "NoSchedule" }]],
    ["agent.tolerations", [{ key: "a", tolerationSeconds: 5 }]],
    ["agent.stateDirectory", "/var/../twinrun"],
    ["agent.extraVolumes", [{ name: "tmp", emptyDir: {} }]],
    ["agent.extraVolumeMounts", [{ name: "missing", mountPath: "/a" }]],
    ["operator.extraEnv", [{ name: "A", value: "a", valueFrom: { fieldRef: { fieldPath: "metadata.name" } } }]],
    ["operator.affinity", { nodeAffinity: { required: {} } }],
    ["operator.priorityClassName", "High"],
    ["commonLabels", { owner: "ann@example.org" }],
  ])("Helm and Kubernetes refuse %s: %j", async (field, value) => {
    expectRefusal(field, value);
    expect(await listRefusals(renderWith(field, value, unvalidated))).not.toEqual([]);
  });

  test.each<ValueCase>([
    ["operator.resources", { requests: { memory: "0.5Gi", cpu: "700m" }, limits: { cpu: 0.7 } }],
    ["quorum", { ...podValues, etcd: podValues }],
    ["vault", { service: { type: "ClusterIP", nodePort: 30_443 }, encryptionSecret: "1", storageClassName: "true" }],
    ["agent.stateDirectory", "/var/a, b"],
    ["screens.port", 443],
  ])("Helm and Kubernetes accept %s: %j", async (field, value) => {
    expect(await listRefusals(renderWith(field, value))).toEqual([]);
  });

  describe.each(listEarlierReleases())("an installation of $name", ({ name: release, version }) => {
    const installed = {
      imagePullSecrets: ["registry"],
      networkPolicies: { enabled: false },
      operator: { replicas: 1, resources: { limits: null } },
      agent: { nodeSelector: null, handOverTimeoutMs: 0 },
    };
    const added = mergeJson(optionalParts, {
      commonLabels: { team: "infra" },
      vault: { image: { tag: "own" }, retention: { daily: "5d" }, resources: { limits: { memory: "4Gi" } } },
      probing: { resources: { limits: { cpu: 2 } } },
    });
    const readManifest = (): ChartObject[] => parseObjects(helm(["get", "manifest", "twinrun"]));
    const findImage = (objects: readonly ChartObject[]): unknown =>
      findPodSpec(objects, "DaemonSet twinrun-agent").containers[0]?.image;

    beforeAll(() => {
      const tree = mkdtempSync(join(tmpdir(), "twinrun-earlier-"));
      try {
        extractCommit(release, tree, "charts");
        helm(["install", "twinrun", join(tree, "charts/twinrun")], installed);
      } finally {
        rmSync(tree, { recursive: true });
      }
    });

    afterAll(() => {
      helm(["uninstall", "twinrun", "--no-hooks"]);
    });

    test.each(["--reuse-values", "--reset-then-reuse-values"])(
      "equals a new one with its defaults after %s, and rolls back",
      (flag) => {
        const before = findImage(readManifest());
        // This flag also keeps the defaults that have changed since, as the release notes explain.
        const vault = { lockedFor: "10d", tests: { patienceSeconds: 300 } };
        const watchdog = { runbookUrl: "https://github.com/twinrun/twinrun/blob/main/docs/watchdog.md" };
        // A vault that is added after the upgrade is new.
        const defaults = { compatibilityVersion: version, vault: { limitNamespaces: true } };
        const changed = { "0.1.0": { vault, watchdog }, "0.2.0": { watchdog } }[release] ?? {};
        const tolerations = [
          { key: "node-role.kubernetes.io/control-plane", operator: "Exists", effect: "NoSchedule" },
        ];
        const quorum = {
          ...(version < "0.4.0" && { tolerations }),
          ...(version < "0.6.0" && { etcd: { image: { tag: "3.6.5-0" } } }),
        };
        const reused = flag === "--reuse-values" ? { ...changed, quorum } : {};
        for (const values of [{}, added]) {
          helm(["upgrade", "twinrun", chartPath, flag, "--no-hooks"], values);
          const upgraded = readManifest();
          const expected = { ...installed, ...mergeJson(defaults, mergeJson(values, reused)) };
          const rendered = renderChart(expected, "--no-hooks");
          // Manifests that are rendered without a cluster have the upgrade guard as an init container. Helm runs it as a hook.
          const operator: { initContainers?: unknown } = findPodSpec(rendered, "Deployment twinrun-operator");
          delete operator.initContainers;
          expect(upgraded).toEqual(rendered);
          expect(findImage(upgraded)).not.toBe(before);
          expect(findPodSpec(upgraded, "DaemonSet twinrun-agent")).not.toHaveProperty("nodeSelector");
        }
        helm(["rollback", "twinrun", "1", "--no-hooks"]);
        expect(findImage(readManifest())).toBe(before);
      },
    );

    test("is also upgraded on a cluster with VMs", () => {
      expect(existsSync(join(import.meta.dirname, `../e2e/long/upgrade-${release.replaceAll(".", "-")}.test.ts`))).toBe(
        true,
      );
    });
  });
});
