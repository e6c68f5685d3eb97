import { afterEach, expect, jest, test } from "@jest/globals";
import { once } from "node:events";
import { buildGuestPair, buildProtectedVm } from "../../../test/fixtures/cluster/resources.ts";
import { type Json, mergeJson, readObjects } from "../../lib/json-merge.ts";
import type { ObjectRef } from "../../platform/kube/kube-object.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { STANDBY_ANNOTATION, UNPAUSED_GATE } from "./core/replica-labels.ts";
import { ServiceRouter, type ServiceRouterOptions } from "./service-router.ts";

const labels = { "twinrun.dev/guest": "web", app: "web" };
const podNetwork: Json = { pod: {} };
const notReady = { type: "Ready", status: "False" };
const pods = [
  { metadata: { namespace: "shop", name: "dead", labels }, spec: { nodeName: "node-a" } },
  {
    metadata: { namespace: "shop", name: "trial", labels: { "twinrun.dev/guest": "web", "twinrun.dev/trial": "1" } },
    spec: { nodeName: "node-b" },
  },
  { metadata: { namespace: "other", name: "unrelated", labels }, spec: { nodeName: "node-a" } },
  {
    metadata: {
      namespace: "shop",
      name: "promoted",
      labels: { ...labels, "kubevirt.io/created-by": "vmi-b" },
      annotations: { [STANDBY_ANNOTATION]: "true" },
    },
    spec: { nodeName: "node-b" },
    status: { conditions: [notReady, { type: UNPAUSED_GATE, status: "False" }] },
  },
];
const service: Json = { metadata: { namespace: "shop", name: "http" }, spec: { selector: { app: "web" } } };
const pair = buildGuestPair({}, { sides: [{ node: "node-b", term: 2, role: "primary", conditions: [] }] });

const cacheOf = (...items: object[]): object => ({
  get: () => items[0],
  list: () => items,
  listBy: () => items,
  onChange: () => () => undefined,
});

/** Runs a new leader after a failover, without KubeVirt. Returns its patches by their paths. */
async function route({
  network = podNetwork,
  isCertain = true,
  refused = "",
  services = [service],
  conditions = [] as readonly Json[],
  forMs = 1,
}): Promise<Json> {
  jest.useFakeTimers();
  const patches: Record<string, Json> = {};
  const stop = new AbortController();
  const cluster = {
    listPages: async ({ kind }: ObjectRef, take: (page: Json) => void) => {
      take({ items: kind.kind === "Pod" ? pods : services });
      return "1";
    },
    watch: (_kind: unknown, { signal }: { signal: AbortSignal }) => once(signal, "abort"),
    patch: async ({ name }: ObjectRef, patch: Json, { subresource = "metadata" }) => {
      if (name === refused) {
        throw new Error("refused");
      }
      patches[`${name}/${subresource}`] = patch;
      return mergeJson(pods.find(({ metadata }) => metadata.name === name) ?? services[0] ?? {}, patch);
    },
  };
  const caches = {
    pairs: cacheOf(pair),
    protectedVms: cacheOf(buildProtectedVm()),
    machines: cacheOf(),
    vmis: cacheOf({ metadata: { uid: "vmi-b" }, spec: { networks: [network] }, status: { conditions } }),
  };
  const leadership = { signal: stop.signal, isCertain: () => isCertain };
  const options = { cluster, caches, leadership, namespace: "twinrun", log: silentLog };
  const running = new ServiceRouter(options as unknown as ServiceRouterOptions).run();
  await jest.advanceTimersByTimeAsync(forMs);
  stop.abort();
  await running;
  return patches;
}

afterEach(() => {
  jest.useRealTimers();
});

test("a new leader removes the dead pod from the Service and opens the new primary's readiness gate", async () => {
  const patches = await route({});
  expect(Object.keys(patches)).toEqual(["dead/metadata", "promoted/metadata", "promoted/status"]);
  expect(patches).toMatchObject({
    "dead/metadata": { metadata: { labels: { app: null } } },
    "promoted/status": { status: { conditions: [notReady, { type: UNPAUSED_GATE, status: "True" }] } },
  });
});

test.each([
  { forMs: 4_000, gate: undefined },
  { forMs: 6_000, gate: "True" },
])("while the VMI is still Paused, virt-controller would close the gate: %j", async ({ forMs, gate }) => {
  const patches = await route({ conditions: [{ type: "Paused", status: "True" }], forMs });
  expect(patches["dead/metadata"]).toBeDefined();
  expect(readObjects(patches, "promoted/status", "status", "conditions").at(-1)?.["status"]).toBe(gate);
});

test("a refused patch does not block the other pod's", async () => {
  expect(Object.keys(await route({ refused: "dead" }))).toEqual(["promoted/metadata", "promoted/status"]);
});

test("a Service that exposes one replica gets the VM's selector and owner", async () => {
  const ownerReferences = [{ kind: "VirtualMachineInstance", name: "web-node-a" }];
  const exposed = {
    metadata: { namespace: "shop", name: "http", ownerReferences },
    spec: { selector: { "vmi.kubevirt.io/id": "web-node-a" } },
  };
  expect((await route({ services: [exposed] }))["http/metadata"]).toMatchObject({
    metadata: { ownerReferences: [{ kind: "ProtectedVM" }] },
    spec: { selector: { "vmi.kubevirt.io/id": "web" } },
  });
});

test.each([{ network: { multus: {} } }, { isCertain: false }])("nothing is written with %j", async (options) => {
  expect(await route(options)).toEqual({});
});
