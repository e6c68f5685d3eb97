/** Values and upgrades on a real API server. It has no nodes, so no hook runs; test/e2e/upgrade-scenario.ts runs them. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "@jest/globals";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { listEarlierReleases } from "../../config/release/tags.ts";
import { mergeJson, readText } from "../../src/lib/json-merge.ts";
import { extractCommit } from "../e2e/releases.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import {
  type ChartObject,
  chartPath,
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

function runOnServer(args: readonly string[], values: Json = {}): ReturnType<typeof runHelm> {
  const all = [...args, "--namespace", systemNamespace, "--kubeconfig", plane.kubeconfigPath];
  return Object.keys(values).length === 0 ? runHelm(...all) : runHelmWithValues(values, ...all);
}

function helm(args: readonly string[], values?: Json): string {
  const { status, stdout, stderr } = runOnServer(args, values);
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

  describe.each(listEarlierReleases())("an installation of $name", ({ name: release }) => {
    const installed = {
      imagePullSecrets: ["registry"],
      networkPolicies: { enabled: false },
      operator: { replicas: 1, resources: { limits: null } },
      agent: { nodeSelector: null, handOverTimeoutMs: 0 },
    };
    const upgrade = ["upgrade", "twinrun", chartPath, "--no-hooks"];
    const readManifest = (): ChartObject[] => parseObjects(helm(["get", "manifest", "twinrun"]));
    /** With access to the cluster, as Helm has it. Call it before the installation, so that no lookup finds that. */
    const renderNew = (values: Json): ChartObject[] =>
      renderChart(values, "--no-hooks", "--dry-run=server", `--kubeconfig=${plane.kubeconfigPath}`);
    const added = mergeJson(optionalParts, {
      commonLabels: { team: "infra" },
      vault: { image: { tag: "own" }, retention: { daily: "5d" }, resources: { limits: { memory: "4Gi" } } },
      probing: { resources: { limits: { cpu: 2 } } },
    });
    let tree: string;
    let expected: readonly ChartObject[];

    function install(values: Json): ChartObject[] {
      helm(["install", "twinrun", join(tree, "charts/twinrun")], values);
      return readManifest();
    }

    function expectRefusedUpgrade(flag: string, names: readonly string[]): void {
      const before = helm(["history", "twinrun"]);
      const { status, stderr } = runOnServer([...upgrade, flag]);
      expect({ status, unnamed: names.filter((name) => !stderr.includes(name)) }).toEqual({ status: 1, unnamed: [] });
      expect(helm(["history", "twinrun"])).toBe(before);
    }

    function expectRollback(manifest: readonly ChartObject[]): void {
      helm(["rollback", "twinrun", "1", "--no-hooks"]);
      expect(readManifest()).toEqual(manifest);
    }

    beforeAll(() => {
      tree = mkdtempSync(join(tmpdir(), "twinrun-earlier-"));
      extractCommit(release, tree, "charts");
      expected = renderNew(installed);
    });

    afterEach(() => {
      helm(["uninstall", "twinrun", "--no-hooks", "--ignore-not-found"]);
    });

    afterAll(() => {
      rmSync(tree, { recursive: true });
    });

    test("with its own defaults equals a new one after either kind of upgrade, and rolls back", () => {
      // --reuse-values also passes the defaults that have changed since, as the manual warns.
      const expectedWithReuse = renderNew({ ...installed, ...added, quorum: { etcd: { image: { tag: "3.6.5-0" } } } });
      const before = install(installed);
      helm([...upgrade, "--reset-then-reuse-values"]);
      expect(readManifest()).toEqual(expected);
      expectRollback(before);

      // The installed chart's defaults arrive as values, including those that are removed.
      expectRefusedUpgrade("--reuse-values", ["compatibilityVersion", "create", "podSecurity"]);
      const dropped = { compatibilityVersion: null, guests: { create: null, podSecurity: null } };
      helm([...upgrade, "--reuse-values"], { ...added, ...dropped });
      expect(readManifest()).toEqual(expectedWithReuse);
    });

    test("with the defaults of 0.2.0 is refused until its removed values are dropped, and keeps its claims", async () => {
      const before = install({ ...installed, compatibilityVersion: "0.2.0", guests: { cdDrive: true } });
      const shared = "/api/v1/namespaces/twinrun-guests";
      const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };
      await plane.admin.send("POST", `${shared}/persistentvolumeclaims`, {
        body: { metadata: { name: "disk" }, spec },
      });
      expectRefusedUpgrade("--reset-then-reuse-values", ["compatibilityVersion", "cdDrive"]);

      helm([...upgrade, "--reset-then-reuse-values", "--set=compatibilityVersion=null,guests.cdDrive=null"]);
      expect(readManifest()).toEqual(expected);
      for (const path of [shared, `${shared}/persistentvolumeclaims/disk`]) {
        const { status, body } = await plane.admin.send("GET", path);
        expect([path, status, readText(body, "metadata", "deletionTimestamp")]).toEqual([path, 200, undefined]);
      }
      const role = "/apis/rbac.authorization.k8s.io/v1/namespaces/twinrun-guests/roles/twinrun-operator";
      expect(await plane.admin.send("GET", role)).toMatchObject({ status: 404 });

      expectRollback(before);
      expect(await plane.admin.send("GET", role)).toMatchObject({ status: 200 });
    });

    test("is also upgraded on a cluster with VMs", () => {
      expect(existsSync(join(import.meta.dirname, `../e2e/long/upgrade-${release.replaceAll(".", "-")}.test.ts`))).toBe(
        true,
      );
    });
  });
});
