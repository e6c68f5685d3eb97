/** Page states of a VM during live protection. */
import type { Json } from "../../src/lib/json-merge.ts";
import type { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import type { PageState } from "./page-states.ts";
import { buildLiveVm, changeSample } from "./sample-clusters.ts";
import { ago, condition } from "./sample-installation.ts";

const path = "machines/shop/billing";

const withLive =
  (live: Json, stalled?: string) =>
  (api: FakeApiServer): void => {
    const since = ago(Date.now(), 2);
    const conditions =
      stalled === undefined
        ? [condition("Ready", "False", since, "Creating", "the VM is being protected")]
        : [
            condition("Ready", "False", since, "Stalled", stalled),
            condition("Stalled", "True", since, "RestartNeeded", stalled),
          ];
    api.put(
      buildLiveVm({ conditions, liveProtection: { sourceNode: "node-b", targetNode: "node-c", since, ...live } }),
    );
  };

export const liveStates = {
  "live-copying": {
    path,
    arrange: withLive({
      phase: "Disks",
      percent: 43.9,
      secondsLeft: 74,
      message: "waiting for the copy of the disks from node-b to node-c",
    }),
    expectedText:
      "billing runs on node-b alone. Waiting for the copy of the disks from node-b to node-c: 43 %, about 74s left.",
  },
  "live-standing": {
    path,
    arrange: withLive({
      phase: "Switch",
      percent: 100,
      message: "waiting for the switch from node-b to node-c: the quorum does not answer",
    }),
    expectedText: "The VM is paused, waiting for the switch from node-b to node-c: the quorum does not answer.",
  },
  "live-refused": {
    path,
    arrange: withLive(
      { phase: "Refused", reason: "MemoryTooBusy", neededPauseMs: 1_800, sourceNode: undefined, targetNode: undefined },
      "billing changes its memory faster than the link carries: allow a pause of 1800 ms, or one restart",
    ),
    expectedText: "billing runs without a copy. It cannot be protected while it runs.",
  },
  "live-moved": {
    path: "machines/shop/web",
    arrange: (api) => {
      const moved = { phase: "Moved", sourceNode: "node-c", targetNode: "node-b", pauseMs: 212 };
      changeSample(api, "ProtectedVM", "web", { status: { liveProtection: { ...moved, since: ago(Date.now(), 40) } } });
    },
    expectedText: "KubeVirt shows VirtualMachine web as Paused, and virtctl reaches its standby on node-c.",
  },
} satisfies Record<string, PageState>;
