/** The operator's caches of networks and pod events, on a real API server with the chart's permissions. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "@jest/globals";
import { findStartFailure } from "../../../src/cluster/core/sides/start-failure.ts";
import { cachedKinds, ObjectCaches } from "../../../src/cluster/informers/object-caches.ts";
import type { Json } from "../../../src/lib/json-merge.ts";
import { Cluster } from "../../../src/platform/kube/cluster.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { silentLog } from "../../../src/platform/telemetry/log.ts";
import { chartPath, runHelm } from "../../chart/chart.ts";
import { until } from "../../fixtures/replication/agent-host.ts";
import { startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { customResourceDefinitions } from "../../lab/kubernetes/kubevirt/custom-resources.ts";

const cause = "namespace isolation enabled, annotation violates permission";

test("[pod-sandbox-error] the operator sees attachments, and the latest sandbox error of a replica's pod", async () => {
  const plane = await startControlPlane();
  const admin = Cluster.fromKubeconfig(plane.kubeconfigPath);
  const subject = "/CN=system:serviceaccount:twinrun:twinrun-operator";
  const cluster = Cluster.fromKubeconfig(
    plane.writeKubeconfig("operator", await plane.ca.issue({ name: "operator", subject })),
  );
  const ignore = (): void => undefined;
  const caches = new ObjectCaches({
    cluster,
    namespace: "twinrun",
    log: silentLog,
    onChange: ignore,
    onSitesChange: ignore,
    onPolicyChange: ignore,
  });
  const create = (kind: string, name: string, fields: Json = {}, labels = {}): Promise<KubeObject> =>
    admin.create({ apiVersion: "v1", kind, metadata: { namespace: "default", name, labels }, ...fields });
  try {
    await Promise.all(customResourceDefinitions.map((each) => admin.create(each as KubeObject)));
    const place = ["--namespace", "twinrun", "--create-namespace", "--kubeconfig", plane.kubeconfigPath];
    expect(runHelm("install", "twinrun", chartPath, ...place)).toMatchObject({
      status: 0,
    });
    while (!(await admin.hasResource(cachedKinds.attachment))) {
      await sleep(50);
    }
    const spec = { config: '{ "type": "bridge" }' };
    await create("NetworkAttachmentDefinition", "lan", { apiVersion: "k8s.cni.cncf.io/v1", spec });
    await create("ServiceAccount", "default");
    const labels = { "twinrun.dev/guest": "web", "kubevirt.io/created-by": "uid-1" };
    const pod = await create(
      "Pod",
      "virt-launcher-web",
      { spec: { containers: [{ name: "compute", image: "launcher" }] } },
      labels,
    );
    const involvedObject = { kind: "Pod", namespace: "default", name: pod.metadata.name, uid: pod.metadata.uid };
    const event = { involvedObject, type: "Warning", reason: "FailedCreatePodSandBox" };
    const message = `Failed to create pod sandbox: failed to setup network for sandbox "0a1b": ${cause}`;
    await create("Event", "newer", { ...event, message, lastTimestamp: "2026-11-28T02:00:10Z" });
    await create("Event", "older", { ...event, message: "timeout", lastTimestamp: "2026-11-28T02:00:00Z" });

    await caches.start();
    expect(caches.findAttachment?.("default/lan")).toEqual({ spec });
    const vmi = {
      apiVersion: "kubevirt.io/v1",
      kind: "VirtualMachineInstance",
      metadata: { name: "web", uid: "uid-1" },
    };
    const failure = await until("the error is known", () => findStartFailure(caches.listLaunchers("web"), vmi));
    expect(failure.message).toContain(`FailedCreatePodSandBox: ${cause}`);
  } finally {
    await caches.stop();
    cluster.close();
    admin.close();
    await plane.stop();
  }
}, 240_000);
