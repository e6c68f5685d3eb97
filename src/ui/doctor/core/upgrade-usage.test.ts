import { expect, test } from "@jest/globals";
import type { VmiView } from "../../../cluster/core/objects/object-views.ts";
import type { GuestPairView } from "../../../cluster/core/objects/vm-views.ts";
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import { readPairUsage, readReplicaUsage } from "./upgrade-usage.ts";

const sides = ["a", "b"].map((node) => ({ node, vmi: { namespace: `ns-${node}`, name: `web-${node}` } }));
const notes = JSON.stringify({ retired: [{ namespace: "ns-c" }] });
const pair = {
  metadata: { annotations: { "twinrun.dev/protected-vm": "shop/web", "twinrun.dev/notes": notes } },
  spec: { guest: "web-1", sides },
  status: {
    sides: [
      { node: "c", tracking: { method: "softDirty" } },
      { node: "b", tracking: { method: "dirtyLog" } },
    ],
  },
};

test("a pair has the namespaces of its retired volumes, but not the report of a former node", () => {
  expect(readPairUsage(pair as unknown as GuestPairView)).toEqual([
    {
      guest: "web-1",
      vm: "shop/web",
      namespaces: ["ns-a", "ns-b", "ns-c"],
      sides: [{ vmi: "ns-a/web-a" }, { vmi: "ns-b/web-b", tracker: "dirtyLog" }],
    },
  ]);
});

test("a pair may lack reports, and is left out without a VM", () => {
  expect(readPairUsage(mergeJson(pair, { status: null }) as GuestPairView)).toHaveLength(1);
  expect(readPairUsage(mergeJson(pair, { metadata: { annotations: null } }) as GuestPairView)).toEqual([]);
});

const annotations = { "twinrun.dev/started-as": "standby", "twinrun.dev/hook-image": "hook:1" };
const read = (more: Json) =>
  readReplicaUsage(mergeJson({ metadata: { namespace: "shop", name: "web-a", annotations } }, more) as VmiView);

test("a replica counts from its creation until it has ended", () => {
  expect(read({})).toEqual([{ vmi: "shop/web-a", hookImage: "hook:1", memoryRaise: { limits: 0, requests: 0 } }]);
  expect(["Running", "Succeeded", "Failed"].map((phase) => read({ status: { phase } }).length)).toEqual([1, 0, 0]);
});

test("a VMI that was started without the hook is no replica", () => {
  expect(read({ metadata: { annotations: null } })).toEqual([]);
});

const memory = { guest: "1Gi" };
const cpu = { dedicatedCpuPlacement: true };
test.each<[string, Json, number, number]>([
  ["a limit", { memory, resources: { limits: { memory: "1030Mi" }, requests: { memory: "512Mi" } } }, 64, 0],
  ["a limit that is the request", { memory, resources: { limits: { memory: 2 ** 30 } } }, 70, 70],
  ["dedicated CPUs and a request", { memory, cpu, resources: { requests: { memory: "1034Mi" } } }, 60, 60],
  ["dedicated CPUs", { memory, cpu }, 70, 70],
  ["no limit", { memory }, 0, 0],
])("the raise of a VM of 1 GiB with %s", (_, domain, limitsMib, requestsMib) => {
  const memoryRaise = { limits: limitsMib * 2 ** 20, requests: requestsMib * 2 ** 20 };
  const ownedBy = (kind: string) => read({ spec: { domain }, metadata: { ownerReferences: [{ kind }] } });
  expect(ownedBy("ProtectedVM")).toMatchObject([{ memoryRaise }]);
  expect(ownedBy("VirtualMachine")).toMatchObject([{ memoryRaise: { limits: 0, requests: 0 } }]);
});
