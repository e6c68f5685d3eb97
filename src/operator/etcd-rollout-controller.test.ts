import { expect, test } from "@jest/globals";
import type { Cluster } from "../platform/kube/cluster.ts";
import { listEtcdMembers } from "./etcd-rollout-controller.ts";

test.each([
  ["is not scheduled", undefined, false],
  ["is being created", { waiting: { reason: "ContainerCreating" } }, false],
  ["runs", { running: { startedAt: "2027-01-01T00:00:00Z" } }, false],
  ["has exited", { terminated: { reason: "Error" } }, true],
  ["waits for its next start", { waiting: { reason: "CrashLoopBackOff" } }, true],
  ["lacks its image", { waiting: { reason: "ImagePullBackOff" } }, true],
])("whether a member that %s runs or is failing", async (what, state, isFailing) => {
  const metadata = { name: "twinrun-etcd-0", labels: { "twinrun.dev/etcd-member": "0" } };
  // One object stands for both the StatefulSet and its pod.
  const items = [{ metadata, status: { containerStatuses: state && [{ state }] } }];
  const cluster = { list: () => Promise.resolve({ items }), read: () => Promise.resolve() } as unknown as Cluster;
  const members = await listEtcdMembers({ cluster, namespace: "twinrun", signal: new AbortController().signal });
  expect(members).toMatchObject([{ pod: { isRunning: what === "runs", isFailing } }]);
});
