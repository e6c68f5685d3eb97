/**
 * An upgrade with unchanged values takes nothing away, and loosens nothing. Each earlier release is installed with real Helm on a
 * real API server. The test records what its manifests and commands do, upgrades, and repeats them. No pod runs.
 */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { execSync, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { checkout } from "../../../config/release/version.ts";
import { present } from "../../../src/lib/assert.ts";
import { mergeJson, readObject, readObjects } from "../../../src/lib/json-merge.ts";
import { Cluster } from "../../../src/platform/kube/cluster.ts";
import { buildSourceTree } from "../../e2e/releases.ts";
import { addNode } from "../../fixtures/cluster/cluster-node.ts";
import { VaultBench } from "../../fixtures/recovery/vault-bench.ts";
import { type ControlPlane, startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { describeWith } from "../../lab/kubernetes/describe-with.ts";
import { requirePrograms } from "../../lab/kubernetes/programs.ts";
import { create, createAccount } from "../../lab/kubernetes/service-accounts.ts";
import {
  type ChartContainer,
  findPodSpec,
  type Json,
  optionalParts,
  parseObjects,
  renderChart,
  runHelm,
  runHelmWithValues,
  systemNamespace,
} from "../chart.ts";
import {
  type Installation,
  kubeconfigOf,
  mayOperatorReadSecrets,
  observeApi,
  observeCommands,
  observeOperator,
  observeVault,
  readVaultConfig,
  runPlugin,
  sampleVm,
  SHOP_VMS,
  until,
} from "../release-behavior.ts";

const TIMEOUT_MS = 600_000;
const SITES = ["first", "second"];
const values = {
  screens: { enabled: false },
  vault: {
    enabled: true,
    sites: Object.fromEntries(SITES.map((site) => [site, { guestsMax: 11 }])),
    lockedFor: "10d",
    retention: { daily: "2d" },
  },
};

const strict = {
  api: { sample: 201, recoveryTest: 201, siteFailover: 403, consent: 403 },
  operator: { secondReplica: "shop", onPodBridge: "NotProtectable" },
  commands: { status: expect.stringMatching(/AGE MODE STATE$/) },
  vault: { count: 10, lockedDays: 10 },
};
const releases = [
  {
    version: "0.1.0",
    expected: {
      api: { sample: 201, siteFailover: 201, consent: 200, editOfRunningVm: 200, operatorReadsSecrets: true },
      operator: { secondReplica: "twinrun-guests", onPodBridge: "twinrun-guests" },
      commands: { status: expect.stringMatching(/AGE$/), wide: expect.stringMatching(/MESSAGE$/) },
      vault: { count: 11, lockedDays: 2 },
    },
  },
  {
    version: "0.2.0",
    expected: {
      ...strict,
      api: { ...strict.api, editOfRunningVm: 200, restoreWithoutRequester: 200, operatorReadsSecrets: true },
    },
  },
  {
    version: "0.3.0",
    expected: {
      ...strict,
      api: { ...strict.api, editOfRunningVm: 403, restoreWithoutRequester: 403, operatorReadsSecrets: false },
    },
  },
];

let plane: ControlPlane;
let bench: VaultBench;

async function startCluster(): Promise<void> {
  const sites = SITES.map((name) => ({ service: "site", name }) as const);
  bench = await VaultBench.create([...sites, { service: "operator", name: "twinrun" }]);
  plane = await startControlPlane();
  const cluster = Cluster.fromKubeconfig(plane.kubeconfigPath);
  for (const name of [systemNamespace, "shop", "images"]) {
    await create(plane, "/api/v1/namespaces", { metadata: { name } });
    await create(plane, `/api/v1/namespaces/${name}/serviceaccounts`, { metadata: { name: "default" } });
  }
  for (const crd of parseObjects(readFileSync(join(checkout, "test/lab/kubernetes/kubevirt-crds.yaml"), "utf8"))) {
    await cluster.create(crd);
  }
  for (const [name, address] of Object.entries({ "node-a": "127.0.0.1", "node-b": "127.0.0.2", c: "127.0.0.3" })) {
    await addNode(cluster, { name, address, memory: "64Gi", namespace: systemNamespace });
  }
  cluster.close();
  const machines = "/apis/kubevirt.io/v1/namespaces/shop/virtualmachines";
  await until(async () => (await plane.admin.send("GET", machines)).status === 200);
  await create(plane, machines, {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name: "running" },
    spec: { template: { metadata: { annotations: { "twinrun.dev/guest": "running" } }, spec: { domain: {} } } },
  });
  const rule = { apiGroups: ["", "kubevirt.io"], resources: ["namespaces", "virtualmachines"], verbs: ["patch"] };
  await createAccount(plane, { namespace: "shop", name: "tenant", rules: [rule] });
  for (const name of ["twinrun-view", "twinrun-edit"]) {
    await create(plane, "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings", {
      metadata: { name },
      roleRef: { apiGroup: "rbac.authorization.k8s.io", kind: "ClusterRole", name },
      subjects: [{ kind: "ServiceAccount", namespace: "shop", name: "tenant" }],
    });
  }
}

async function stopCluster(): Promise<void> {
  await (plane as ControlPlane | undefined)?.stop();
  await bench.remove();
}

/** Runs Helm, and returns the installation, which then has the release in `tree`. */
async function helm(tree: string, args: readonly string[], given?: Json): Promise<Installation> {
  const access = ["--namespace", systemNamespace, "--kubeconfig", plane.kubeconfigPath];
  const all = [...args, "--no-hooks", ...access];
  const { status, stderr } = given === undefined ? runHelm(...all) : runHelmWithValues(given, ...all);
  expect({ status, stderr }).toMatchObject({ status: 0 });
  const manifest = parseObjects(runHelm("get", "manifest", "twinrun", ...access).stdout);
  // Lets the client notice the connections that the server closed while Helm blocked this process.
  await sleep(100);
  return { plane, tree, manifest, directory: bench.directory };
}

const deploy = (tree: string, given?: Json, ...flags: string[]): Promise<Installation> =>
  helm(tree, ["upgrade", "--install", "twinrun", join(tree, "charts/twinrun"), ...flags], given);

async function observe(installation: Installation, name: string): Promise<Json> {
  const { tree, manifest } = installation;
  return {
    api: await observeApi(installation),
    operator: await observeOperator(installation, name),
    commands: await observeCommands(installation),
    vault: await observeVault(bench, { tree, config: readVaultConfig(manifest), points: name, site: "first" }),
  };
}

/** The values about which doctor warns. */
const listWarnings = (): readonly string[] =>
  readObjects(JSON.parse(runPlugin(checkout, plane.kubeconfigPath, "doctor", "-o", "json")), "findings")
    .filter(({ check, level }) => check === "RetainedDefault" && level === "warning")
    .map(({ message }) => String(message).replace(/ .*/, ""));

/** Runs a guard as its account, and returns its exit status and output. */
async function runGuard(container: ChartContainer | undefined, account: string): Promise<string> {
  const kubeconfig = await kubeconfigOf({ plane, directory: bench.directory }, systemNamespace, account);
  const args = [...(container?.args ?? []), `--kubeconfig=${kubeconfig}`];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: checkout, encoding: "utf8" });
  return `exit ${status}\n${stdout}${stderr}`;
}

/** Runs the pre-upgrade hook as Argo CD renders it, without access to the cluster. */
async function runHook(more: Json): Promise<string> {
  const objects = renderChart({ ...values, agent: { surge: false }, ...more });
  const role = objects.find(({ kind, metadata }) => kind === "ClusterRole" && metadata.name === "twinrun-upgrade");
  const rules = readObjects(role, "rules") as unknown as Parameters<typeof createAccount>[1]["rules"];
  await createAccount(plane, { namespace: systemNamespace, name: "guard", rules });
  return await runGuard(findPodSpec(objects, "Job twinrun-upgrade").containers[0], "guard");
}

const runInitContainer = (): Promise<string> =>
  runGuard(findPodSpec(renderChart(values), "Deployment twinrun-operator").initContainers?.[0], "twinrun-operator");

async function createOperatorPod({ manifest }: Installation): Promise<void> {
  const operator = manifest.find(({ kind, metadata }) => kind === "Deployment" && metadata.name === "twinrun-operator");
  await create(plane, `/api/v1/namespaces/${systemNamespace}/pods`, {
    metadata: { ...readObject(operator, "spec", "template", "metadata"), name: "operator" },
    spec: { containers: [{ name: "operator", image: "none" }] },
  });
}

describeWith(["etcd", "kube-apiserver", "helm", "kubectl"], import.meta.filename)("stricter defaults", () => {
  describe.each(releases)("an installation of $version", ({ version, expected }) => {
    let earlier: Installation;
    let recorded: Json;
    let upgraded: Installation;

    beforeAll(async () => {
      await startCluster();
      const tree = join(bench.directory, version);
      buildSourceTree(version, tree);
      earlier = await deploy(tree, values);
      await createOperatorPod(earlier);
      recorded = await observe(earlier, "before");
    }, TIMEOUT_MS);
    afterAll(stopCluster, TIMEOUT_MS);

    test("behaves as that release did", () => {
      expect(recorded).toMatchObject(expected);
    });

    test(
      "is upgraded by manifests that were rendered without a version only if it has the defaults of 0.3.0",
      async () => {
        const refusal = new RegExp(`^exit 1.*guests.namespace.* --set compatibilityVersion=${version}`, "s");
        const result = version === "0.3.0" ? /^exit 0/ : refusal;
        expect(await runHook({})).toMatch(result);
        expect(await runInitContainer()).toMatch(result);
        expect(await runHook({ compatibilityVersion: version })).toMatch(/^exit 0/);
      },
      TIMEOUT_MS,
    );

    if (version === "0.1.0") {
      test(
        "is not upgraded until the printed command has allowed its clones",
        async () => {
          const dataVolumeTemplates = [
            { metadata: { name: "web-system" }, spec: { source: { pvc: { namespace: "images", name: "debian" } } } },
          ];
          const changes = {
            metadata: { name: "clone" },
            spec: { virtualMachineTemplate: { spec: { dataVolumeTemplates } } },
          };
          await create(plane, SHOP_VMS, mergeJson(sampleVm, changes));
          const refusal = await runHook({ compatibilityVersion: version });
          expect(refusal).toMatch(/^exit 1/);
          const kubectl = present(requirePrograms(["kubectl"]).get("kubectl"), "kubectl");
          const env = { PATH: dirname(kubectl), HOME: bench.directory, KUBECONFIG: plane.kubeconfigPath };
          execSync(present(/kubectl create .*/.exec(refusal)?.[0], "a command"), { env });
          expect(await runHook({ compatibilityVersion: version })).toMatch(/^exit 0/);
        },
        TIMEOUT_MS,
      );
    }

    test(
      "does the same after an upgrade with unchanged values",
      async () => {
        upgraded = await deploy(checkout, values);
        expect(await observe(upgraded, "after")).toEqual(recorded);
        // Only manifests that are rendered without access to the cluster have the guard in the operator's pod.
        const rendered = JSON.stringify(
          renderChart({ ...values, compatibilityVersion: version }, "--no-hooks"),
          (key, value: unknown) =>
            key === "initContainers" && readObjects({ value }, "value")[0]?.["name"] === "check-defaults"
              ? undefined
              : value,
        );
        expect(upgraded.manifest).toEqual(JSON.parse(rendered));
      },
      TIMEOUT_MS,
    );

    test(
      "has a vault that does the same without the chart, with its file unchanged",
      async () => {
        const trial = { tree: checkout, config: readVaultConfig(earlier.manifest), points: "before", site: "second" };
        expect(await observeVault(bench, trial)).toEqual(recorded["vault"]);
      },
      TIMEOUT_MS,
    );

    test(
      "stays the same through a rollback and further upgrades",
      async () => {
        expect(await observeApi(await helm(earlier.tree, ["rollback", "twinrun", "1"]))).toEqual(recorded["api"]);
        expect(await observeApi(await deploy(checkout, undefined, "--reuse-values"))).toEqual(recorded["api"]);
        expect((await deploy(checkout, values)).manifest).toEqual(upgraded.manifest);
      },
      TIMEOUT_MS,
    );

    test(
      "gets doctor's warnings until the administrator decides, and never returns to an earlier default",
      async () => {
        const warnings = listWarnings();
        const names = ["guests.namespace", "agent.deriveUplinks", "admissionPolicies.denyStaleCopies"];
        expect(names.filter((name) => warnings.includes(name))).toEqual(version === "0.3.0" ? [] : names);
        expect(warnings.includes("vault.requireConsent")).toBe(version === "0.1.0");
        await deploy(checkout, values, "--set", "vault.requireConsent=true,agent.deriveUplinks=false");
        expect(listWarnings()).toEqual(warnings.filter((name) => !/requireConsent|deriveUplinks/.test(name)));
        expect(await observeApi(await deploy(checkout, values))).toMatchObject({ siteFailover: 403 });
      },
      TIMEOUT_MS,
    );
  });

  describe("a new installation", () => {
    beforeAll(startCluster, TIMEOUT_MS);
    afterAll(stopCluster, TIMEOUT_MS);

    test(
      "has them all, also after an upgrade",
      async () => {
        const installed = await deploy(checkout, values);
        expect(await observe(installed, "new")).toMatchObject({
          ...strict,
          api: { ...strict.api, editOfRunningVm: 403, restoreWithoutRequester: 403 },
        });
        expect((await deploy(checkout, values)).manifest).toEqual(installed.manifest);
        expect(listWarnings()).toEqual([]);
        await createOperatorPod(installed);
        expect(await runInitContainer()).toMatch(/^exit 0/);
      },
      TIMEOUT_MS,
    );

    test(
      "lets the operator read Secrets only in its own namespace, with every component",
      async () => {
        await deploy(checkout, { ...optionalParts, ...values });
        const namespaces = [systemNamespace, "shop", "kube-system", "twinrun-guests", ""];
        const results = await Promise.all(namespaces.map((namespace) => mayOperatorReadSecrets(plane, namespace)));
        expect(namespaces.filter((_name, index) => results[index] === true)).toEqual([systemNamespace]);
      },
      TIMEOUT_MS,
    );
  });
});
