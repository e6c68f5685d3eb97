/** hook.mode=Plugin: mutation of launcher pods by the chart's admission policy, on a real API server without nodes. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { HOOK_LABEL } from "../../src/api/vmi-contract.ts";
import { parseHookFlags } from "../../src/cluster/hook/hook-flags.ts";
import { PLUGIN_SOCKET } from "../../src/cluster/hook/hook-socket.ts";
import { present } from "../../src/lib/assert.ts";
import { readPath } from "../../src/lib/json-merge.ts";
import type { ApiResponse } from "../lab/kubernetes/api-client.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { type ChartContainer, type ChartObject, type Json, renderChart, templateChart } from "./chart.ts";

const values = { hook: { mode: "Plugin" } };
const plugins = ["--api-versions", "plugin.kubevirt.io/v1alpha1/Plugin"];
const policiesOf = (version: string): string[] => [
  "--api-versions",
  `admissionregistration.k8s.io/${version}/MutatingAdmissionPolicy`,
];
const launcher = { "kubevirt.io": "virt-launcher" };
const sockets = { name: "kubevirt-plugin-sockets", emptyDir: {} };

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("the hook as a Plugin of KubeVirt", () => {
  let plane: ControlPlane;
  let objects: readonly ChartObject[];

  function admit(spec: Json = {}, labels: Json = { ...launcher, [HOOK_LABEL]: "plugin" }): Promise<ApiResponse> {
    const base = {
      containers: [{ name: "compute", image: "launcher" }],
      volumes: [sockets],
      automountServiceAccountToken: false,
    };
    const body = { metadata: { name: "launcher", labels }, spec: { ...base, ...spec } };
    return plane.admin.send("POST", "/api/v1/namespaces/default/pods?dryRun=All", { body });
  }

  const listInitContainers = ({ body }: ApiResponse): readonly ChartContainer[] =>
    (readPath(body, "spec", "initContainers") ?? []) as readonly ChartContainer[];

  beforeAll(async () => {
    objects = renderChart(values, ...plugins, ...policiesOf("v1beta1"));
    plane = await startControlPlane({ hasMutatingPolicies: true });
    const policies = "/apis/admissionregistration.k8s.io/v1beta1/mutatingadmissionpolic";
    for (const [path, body] of [
      ["/api/v1/namespaces/default/serviceaccounts", { metadata: { name: "default" } }],
      [`${policies}ies`, objects.find(({ kind }) => kind === "MutatingAdmissionPolicy")],
      [`${policies}ybindings`, objects.find(({ kind }) => kind === "MutatingAdmissionPolicyBinding")],
    ] as const) {
      expect(await plane.admin.send("POST", `${path}?fieldValidation=Strict`, { body })).toMatchObject({ status: 201 });
    }
    // A policy takes effect a moment after it was made, and is unavailable until the API server has read the schema of pods.
    for (let response = await admit(); listInitContainers(response).length === 0; response = await admit()) {
      expect([201, 503].includes(response.status) ? undefined : response.body).toBeUndefined();
      await sleep(100);
    }
  }, 240_000);

  afterAll(() => plane.stop());

  test("a pod gets a native sidecar that listens where the Plugin calls", async () => {
    const hook = present(listInitContainers(await admit())[0], "the hook");
    const { isPlugin, socketDirectory } = parseHookFlags(hook.args ?? []);
    expect(isPlugin).toBe(true);
    expect(hook).toMatchObject({
      image: expect.stringContaining("/twinrun-hook:"),
      restartPolicy: "Always",
      securityContext: { runAsUser: 107, allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } },
    });
    expect(hook.resources).not.toHaveProperty("limits");
    expect(hook.volumeMounts).toContainEqual({ name: sockets.name, mountPath: socketDirectory, subPath: "twinrun" });
    expect(objects.find(({ kind }) => kind === "Plugin")?.spec).toMatchObject({
      condition: `"${HOOK_LABEL}" in vmi.Labels`,
      domainHooks: [{ sidecar: { socketPath: join(socketDirectory, PLUGIN_SOCKET.name) } }],
    });
  });

  test("its own init containers stay, and it gets no second hook", async () => {
    const initContainers = listInitContainers(await admit({ initContainers: [{ name: "disk", image: "disk" }] }));
    expect(initContainers.map(({ name }) => name)).toEqual(["disk", "twinrun-hook"]);
    expect(listInitContainers(await admit({ initContainers }))).toHaveLength(2);
  });

  test("a guaranteed pod stays guaranteed", async () => {
    const containers = [{ name: "compute", image: "launcher", resources: { limits: { cpu: "2", memory: "1Gi" } } }];
    const response = await admit({ containers });
    expect([listInitContainers(response).length, readPath(response.body, "status", "qosClass")]).toEqual([
      1,
      "Guaranteed",
    ]);
  });

  test.each([launcher, { [HOOK_LABEL]: "plugin" }])("a pod with only %j is left alone", async (labels) => {
    const response = await admit({}, labels);
    expect([response.status, listInitContainers(response)]).toEqual([201, []]);
  });

  test("without KubeVirt's feature gate the pod is refused, so no guest starts without the hook", async () => {
    const message: unknown = expect.stringContaining(sockets.name);
    expect(await admit({ volumes: [] })).toMatchObject({ status: 422, body: { message } });
  });

  test("the chart takes the newest version of the policy, and names what a cluster lacks", () => {
    const newest = renderChart(values, ...plugins, ...policiesOf("v1"), ...policiesOf("v1beta1"));
    expect(newest.find(({ kind }) => kind === "MutatingAdmissionPolicy")?.apiVersion).toMatch(/[/]v1$/);
    expect(templateChart(values, ...plugins).stderr).toContain(
      "admissionregistration.k8s.io/v1/MutatingAdmissionPolicy",
    );
    expect(templateChart(values, ...policiesOf("v1")).stderr).toContain("plugin.kubevirt.io/v1alpha1/Plugin");
  });
});
