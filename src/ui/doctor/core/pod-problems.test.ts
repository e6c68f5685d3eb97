import { expect, test } from "@jest/globals";
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import { listPodProblems, type PodFacts } from "./pod-problems.ts";

const ownedBy = (kind: string, uid = "owner"): Json => ({ ownerReferences: [{ kind, uid }] });

const buildPod = (status: Json, more: Json = {}): Json =>
  mergeJson(
    { metadata: { name: "pod", uid: "pod" }, spec: { nodeName: "node-a" }, status: { phase: "Pending", ...status } },
    more,
  );

const at = (second: number): string => new Date(second * 1_000).toISOString();

function buildEvent(second: number, text: string, uid = "pod"): Json {
  const [, type, reason, note] = /^(\w+) (\w+) ?(.*)/.exec(text) ?? [];
  return { metadata: { name: reason }, regarding: { uid }, deprecatedLastTimestamp: at(second), type, reason, note };
}

function describeAll(facts: Partial<Record<keyof PodFacts, readonly Json[]>>): string {
  const problems = listPodProblems({ pods: [], controllers: [], events: [], claims: [], ...facts } as PodFacts);
  return problems
    .map(({ isError, summary, message, log }) => {
      const quote = message ?? (log === undefined ? "" : log.previous ? "PREVIOUS LOG" : "LOG");
      return `${isError ? "error" : "wait"}: ${summary}: ${quote}`;
    })
    .join("\n");
}

const waiting = (reason: string, message?: string): Json => ({ name: "etcd", state: { waiting: { reason, message } } });
const crashing = (restartCount: number, terminated: Json = { exitCode: 1 }): Json => ({
  ...waiting("CrashLoopBackOff", "back-off 40s"),
  restartCount,
  lastState: { terminated },
});
const running = (...containerStatuses: readonly Json[]): Json => ({ phase: "Running", containerStatuses });

test.each<[string, Json, string | RegExp]>([
  [
    "a crash loop",
    running(crashing(3)),
    "error: fails in its container etcd (exit status 1, restarts: 3): PREVIOUS LOG",
  ],
  ["early restarts", running(crashing(2)), /^wait: fails/],
  ["a fresh exit", running({ ...crashing(3), state: { terminated: { exitCode: 2 } } }), /^error: .*status 2.*: LOG$/],
  ["a start after crashes", running({ ...crashing(5), state: { running: {} } }), /^wait: .* not ready: LOG$/],
  ["a termination message", running(crashing(3, { exitCode: 1, message: "no flag" })), /^error: .*: no flag$/],
  ["an OOM kill", running(crashing(3, { exitCode: 137, reason: "OOMKilled" })), /^error: .*OOMKilled at its memory/],
  [
    "a crashing init container",
    { initContainerStatuses: [{ ...crashing(3), name: "init" }], containerStatuses: [waiting("PodInitializing")] },
    /^error: fails in its container init/,
  ],
  [
    "a crashing second container",
    running({ name: "first", state: { running: {} } }, crashing(3)),
    /^error: fails in its container etcd/,
  ],
  [
    "a missing image",
    { containerStatuses: [waiting("ImagePullBackOff", "not found")] },
    "error: cannot start its container etcd (ImagePullBackOff): not found",
  ],
  [
    "a missing Secret in its environment",
    { containerStatuses: [waiting("CreateContainerConfigError", 'secret "a" not found')] },
    /^error: .*secret "a" not found$/,
  ],
  ["a kubelet's refusal", { phase: "Failed", message: "OutOfmemory" }, "wait: was ended by its node: OutOfmemory"],
  ["readiness", { ...running(crashing(9)), conditions: [{ type: "Ready", status: "True" }] }, /^$/],
  ["a node that is down", running({ name: "etcd", ready: true, state: { running: {} } }), /^$/],
  ["its work done", { phase: "Succeeded" }, /^$/],
])("a pod with %s", (_, status, expected) => {
  expect(describeAll({ pods: [buildPod(status)] })).toMatch(expected);
});

test("one exit is an error in a pod that does not restart, such as a launcher", () => {
  const status = running({ name: "hook", state: { terminated: { exitCode: 1 } } });
  expect(describeAll({ pods: [buildPod(status, { spec: { restartPolicy: "Never" } })] })).toMatch(/^error: fails/);
});

test("a pod that is being deleted, or that its workload has left behind, has no problem", () => {
  const deleted = buildPod(running(crashing(3)), { metadata: { deletionTimestamp: at(1) } });
  const evicted = buildPod({ phase: "Failed", message: "node shutdown" }, { metadata: ownedBy("ReplicaSet") });
  expect(describeAll({ pods: [deleted, evicted] })).toBe("");
});

const OWN_SECRET = 'Warning FailedMount secret "twinrun-etcd-tls" not found';
const USER_SECRET = 'Warning FailedMount secret "twinrun-console-tls" not found';

test.each<[string, readonly string[], RegExp]>([
  ["ContainerCreating", [USER_SECRET], /^error: has not started \(FailedMount\): secret "twinrun-console-tls"/],
  ["ContainerCreating", [OWN_SECRET], /^wait: .*twinrun-etcd-tls/],
  ["ContainerCreating", [USER_SECRET, OWN_SECRET], /^error: .*twinrun-console-tls/],
  ["ContainerCreating", [OWN_SECRET, "Warning FailedMount Unable to attach or mount volumes"], /^wait: .*etcd-tls/],
  ["ContainerCreating", ["Warning FailedCreatePodSandBox no bridge"], /^error: .*no bridge$/],
  ["ContainerCreating", [USER_SECRET, "Normal Pulling image a"], /^wait: has not started \(Pulling\): image a$/],
  ["ContainerCreating", ["Warning FailedScheduling no node"], /^wait: has not started: $/],
  ["ErrImagePull", ["Normal Pulling", "Warning Failed"], /^error/],
  ["ErrImagePull", ["Warning Failed", "Normal Pulling"], /^wait/],
])("a pod in %s with the events %j", (reason, texts, expected) => {
  const events = [...texts.map((text, index) => buildEvent(index + 1, text)), buildEvent(9, USER_SECRET, "namesake")];
  expect(describeAll({ pods: [buildPod({ containerStatuses: [waiting(reason)] })], events })).toMatch(expected);
});

test.each<[string, readonly string[], string]>([
  ["Bound", ["Warning ProvisioningFailed no class"], "error: is not scheduled: 0/3 nodes"],
  ["Pending", ["Normal WaitForFirstConsumer"], "error: is not scheduled: 0/3 nodes"],
  ["Pending", ["Normal ExternalProvisioning soon"], "wait: waits for its claim data: soon"],
  ["Pending", ["Normal FailedBinding no volume"], "error: waits for its claim data: no volume"],
  [
    "Pending",
    ["Warning ProvisioningFailed no class", "Normal ExternalProvisioning"],
    "error: waits for its claim data: no class",
  ],
])("an unscheduled pod whose claim is %s with the events %j", (phase, texts, expected) => {
  const conditions = [{ type: "PodScheduled", status: "False", message: "0/3 nodes" }];
  const spec = { nodeName: null, volumes: [{ persistentVolumeClaim: { claimName: "data" } }] };
  const claims = [{ metadata: { name: "data", uid: "claim" }, status: { phase } }];
  const events = texts.map((text, index) => buildEvent(index + 1, text, "claim"));
  expect(describeAll({ pods: [buildPod({ conditions }, { spec })], claims, events })).toBe(expected);
});

test.each<[string, Json, RegExp]>([
  ["StatefulSet", { status: { updateRevision: "a" } }, /^error/],
  ["StatefulSet", { status: { updateRevision: "b" } }, /^wait: is outdated/],
  ["StatefulSet", { metadata: { generation: 2 }, status: { observedGeneration: 1, updateRevision: "a" } }, /^wait/],
  ["DaemonSet", { metadata: { annotations: { "deprecated.daemonset.template.generation": "1" } } }, /^error/],
  ["DaemonSet", { metadata: { annotations: { "deprecated.daemonset.template.generation": "2" } } }, /^wait/],
])("a crashing pod of a %s with %j", (kind, fields, expected) => {
  const labels = { "controller-revision-hash": "a", "pod-template-generation": "1" };
  const pods = [buildPod(running(crashing(9)), { metadata: { labels, ...ownedBy(kind) } })];
  expect(describeAll({ pods, controllers: [mergeJson({ kind, metadata: { uid: "owner" } }, fields)] })).toMatch(
    expected,
  );
});

test("of a Deployment's crashing pods, only those of the newest ReplicaSet have an error", () => {
  const pods = [1, 2].map((second) =>
    buildPod(running(crashing(second + 3)), {
      metadata: { creationTimestamp: at(second), ...ownedBy("ReplicaSet", `set-${second}`) },
    }),
  );
  expect(describeAll({ pods })).toMatch(/^error: .*restarts: 5.*\nwait: is outdated.*restarts: 4/);
});

test.each(["StatefulSet", "DaemonSet", "Job", "VirtualMachineInstance"])("a %s that cannot create a pod", (kind) => {
  const controllers = [{ kind, metadata: { uid: "owner" }, status: { desiredNumberScheduled: 1 } }];
  const events = [buildEvent(1, "Warning FailedCreate violates PodSecurity", "owner")];
  expect(describeAll({ controllers, events })).toBe("error: cannot create a pod: violates PodSecurity");
  expect(describeAll({ controllers, events: [...events, buildEvent(2, "Normal SuccessfulCreate", "owner")] })).toBe("");
  const pods = [buildPod({ phase: "Succeeded" }, { metadata: ownedBy(kind) })];
  expect(describeAll({ controllers, events, pods })).toBe("");
});

test("a Deployment that cannot create a pod", () => {
  const conditions = [{ type: "ReplicaFailure", status: "True", message: "exceeded quota" }];
  const controllers = [{ kind: "Deployment", metadata: {}, status: { conditions } }];
  expect(describeAll({ controllers })).toBe("error: cannot create a pod: exceeded quota");
});
