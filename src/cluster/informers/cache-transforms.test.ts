/** Tests the planners on cached copies of raw API objects. */
import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import type { PairView } from "../core/guest/pair-view.ts";
import { findStartFailure } from "../core/sides/start-failure.ts";
import { planThaw } from "../../operator/core/replicas/thaw.ts";
import { type RawObject, trimLauncher, trimVmi } from "./cache-transforms.ts";
import { trimPodWarning } from "./pod-warnings.ts";

const instance = {
  apiVersion: "kubevirt.io/v1",
  kind: "VirtualMachineInstance",
  metadata: { namespace: "shop", name: "web-node-b", uid: "uid-1", labels: { "twinrun.dev/guest": "web" } },
  status: { phase: "Running", nodeName: "node-b", fsFreezeStatus: "frozen" },
} as RawObject;

test("[thaw-after-failover] a guest that was frozen when it was taken over is thawed", () => {
  const at = "2026-11-28T02:00:00Z";
  const primary = {
    vmiName: { namespace: "shop", name: "web-node-b" },
    report: { lastTakeover: { at, term: 2 } },
  };
  const view = { primary: { ...primary, vmi: trimVmi(instance) }, notes: {} } as unknown as PairView;
  const context = { observed: { nowMs: Date.parse(at) + 5_000 } };
  expect(planThaw({ view, context }).actions).toEqual([{ tag: "thawInstance", name: primary.vmiName }]);
});

const terminated = {
  exitCode: 128,
  reason: "StartError",
  message: 'exec "/usr/bin/container-disk": no such file',
  startedAt: "1970-01-01T00:00:00Z",
  finishedAt: "2026-11-28T02:00:00Z",
  containerID: "containerd://1",
};

test.each([
  { when: "an image volume is missing", state: { terminated }, message: ["StartError: exec", "no such file"] },
  {
    when: "an image cannot be had",
    state: { waiting: { reason: "ImagePullBackOff", message: 'Back-off pulling image "a"' } },
    message: /ImagePullBackOff: Back-off pulling image "a"$/,
  },
  { when: "it has just been made", state: { waiting: { reason: "PodInitializing" } }, message: undefined },
  { when: "all is well", state: { running: { startedAt: "2026-11-28T02:00:00Z" } }, message: undefined },
])("[pod-start-error] the pod's error is reported when $when", ({ state, message }) => {
  const pod = {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "virt-launcher-web", labels: { "kubevirt.io/created-by": "uid-1" } },
    status: { initContainerStatuses: [{ name: "container-disk-binary", state }] },
  } as RawObject;
  const failure = findStartFailure([trimLauncher(pod)], trimVmi(instance));
  expect(failure?.message).toEqual(message === undefined ? undefined : textWith(message));
  expect(findStartFailure([trimLauncher(pod)], { ...instance, metadata: { name: "other", uid: "uid-2" } })).toBe(
    undefined,
  );
});

const creationTimestamp = "2026-11-28T02:00:00Z";
const buildLauncher = (status: object): RawObject =>
  ({
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "virt-launcher-web", creationTimestamp, labels: { "kubevirt.io/created-by": "uid-1" } },
    status,
  }) as RawObject;

test("a sandbox error counts without its wrapping, and only until a container has started", () => {
  const event = {
    apiVersion: "v1",
    kind: "Event",
    metadata: { name: "event" },
    involvedObject: { name: "virt-launcher-web" },
    reason: "FailedCreatePodSandBox",
    message: `network for sandbox "0a1b": 'ContainerID:"0a1b" ERRORED: namespace isolation enabled\n': StdinData: {}`,
  };
  const find = (state: object): string | undefined => {
    const pod = trimLauncher(buildLauncher({ containerStatuses: [{ name: "compute", state }] }));
    return findStartFailure([{ ...pod, warning: trimPodWarning(event).message }], trimVmi(instance))?.message;
  };
  expect(find({ waiting: { reason: "ContainerCreating" } })).toMatch(
    /FailedCreatePodSandBox: namespace isolation enabled$/,
  );
  expect(find({ running: {} })).toBeUndefined();
});

test("a kubelet's rejection of the pod is known", () => {
  const pod = trimLauncher(buildLauncher({ reason: "OutOfmemory", message: "Pod was rejected" }));
  expect(findStartFailure([pod], trimVmi(instance))).toEqual({
    message: textWith("OutOfmemory"),
    failedAtMs: Date.parse(creationTimestamp),
  });
});
