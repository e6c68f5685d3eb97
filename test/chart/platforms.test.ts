/**
 * Requirements of strict platforms, checked for the optional components. templates.test.ts covers the default installation.
 */
import { describe, expect, test } from "@jest/globals";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import { type ChartObject, listPodSpecs, optionalParts, renderChart } from "./chart.ts";

const remedy = findRemedy(["helm"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED in platforms.test.ts: ${remedy}\n`);
}

const findObject = (objects: readonly ChartObject[], kind: string, name: string): ChartObject | undefined =>
  objects.find((object) => object.kind === kind && object.metadata.name === name);

(remedy === undefined ? describe : describe.skip)("the chart", () => {
  test.each(Object.entries(optionalParts))(
    "[gke-priority] lets its %s use a critical priority class on GKE",
    (part, expected) => {
      const none = { priorityClassName: "" };
      const critical = { ...expected, priorityClassName: "system-cluster-critical" };
      const objects = renderChart({ operator: none, quorum: none, agent: none, [part]: critical });
      expect(findObject(objects, "ResourceQuota", "twinrun-priority")).toMatchObject({
        spec: { scopeSelector: { matchExpressions: [{ values: ["system-cluster-critical"] }] } },
      });
    },
  );

  test("[openshift-users] asks OpenShift for QEMU's user in the pods that fill volumes, and leaves the users of its own pods to it", () => {
    const objects = renderChart(optionalParts, "--api-versions", "security.openshift.io/v1");
    const rule = {
      apiGroups: ["security.openshift.io"],
      resources: ["securitycontextconstraints"],
      resourceNames: ["nonroot-v2"],
      verbs: ["use"],
    };
    expect(findObject(objects, "Role", "twinrun-operator-recovery")).toMatchObject({
      rules: expect.arrayContaining([rule]),
    });
    const fixed = listPodSpecs(objects).filter(({ spec }) => /"(runAsUser|fsGroup)"/.test(JSON.stringify(spec)));
    expect(fixed.map(({ name }) => name)).toEqual(["DaemonSet twinrun-agent"]);
    expect(JSON.stringify(renderChart(optionalParts))).not.toContain("securitycontextconstraints");
  });

  test("[private-registry] takes every image from a private registry, with its Secret", () => {
    const global = { imageRegistry: "registry.example/mirror" };
    const pods = listPodSpecs(renderChart({ ...optionalParts, imagePullSecrets: ["registry"], global }));
    for (const { name, spec } of pods) {
      expect({ name, secrets: spec["imagePullSecrets"] }).toEqual({ name, secrets: [{ name: "registry" }] });
      const images = JSON.stringify(spec).match(/(?<="image":"|--[a-z]+-image=)[^"]+/g) ?? [];
      expect(images).not.toEqual([]);
      expect(images.filter((image) => !image.startsWith("registry.example/mirror/"))).toEqual([]);
    }
  });

  test("prefers control plane nodes for the operator, whose token can read Secrets", () => {
    const operator = listPodSpecs(renderChart()).find(({ name }) => name === "Deployment twinrun-operator");
    const preference = { matchExpressions: [{ key: "node-role.kubernetes.io/control-plane", operator: "Exists" }] };
    expect(operator?.spec["affinity"]).toMatchObject({
      nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ preference }] },
    });
  });

  test("replaces the operators of a failed node after 15 s instead of Kubernetes' five minutes", () => {
    const operator = listPodSpecs(renderChart()).find(({ name }) => name === "Deployment twinrun-operator");
    const tolerations = ["not-ready", "unreachable"].map((state) =>
      expect.objectContaining({ key: `node.kubernetes.io/${state}`, effect: "NoExecute", tolerationSeconds: 15 }),
    );
    expect(operator?.spec["tolerations"]).toEqual(expect.arrayContaining(tolerations));
  });

  test.each(["etcd", "arbiter"])("puts only the quorum on a witness node with the role %s", (role) => {
    const key = `node-role.kubernetes.io/${role}`;
    const specs = listPodSpecs(renderChart());
    const tolerant = specs.filter(({ spec }) => JSON.stringify(spec["tolerations"] ?? []).includes(key));
    expect(tolerant.map(({ name }) => name).sort()).toEqual([
      "Deployment twinrun-quorum",
      ...[0, 1, 2].map((member) => `StatefulSet twinrun-etcd-${member}`),
    ]);
    const nodeSelectorTerms = expect.arrayContaining([
      { matchExpressions: expect.arrayContaining([{ key, operator: "DoesNotExist" }]) },
      // An upgrade removes no agent from a node that can run VMs.
      { matchExpressions: [{ key: "kubevirt.io/schedulable", operator: "Exists" }] },
    ]);
    expect(specs.find(({ name }) => name === "DaemonSet twinrun-agent")?.spec["affinity"]).toEqual({
      nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } },
    });
  });

  test("lets editors open a WebSocket to the pod of an import or export, which takes two verbs", () => {
    const rule = { apiGroups: [""], resources: ["pods/exec"], verbs: ["get", "create"] };
    expect(findObject(renderChart(), "ClusterRole", "twinrun-transfer")).toMatchObject({
      metadata: { labels: { "rbac.authorization.k8s.io/aggregate-to-edit": "true" } },
      rules: expect.arrayContaining([rule]),
    });
  });
});
