import { expect, test } from "@jest/globals";
import type { ListPage, WatchEvent, WatchOptions } from "../../platform/kube/cluster.ts";
import type { KubeObject, ResourceKind } from "../../platform/kube/kube-object.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { ObjectCaches } from "./object-caches.ts";

type Listener = (event: WatchEvent<KubeObject>) => void;

/** A fake API server with these objects. `change` emits a watch event. */
function createFakeServer(objects: readonly KubeObject[]): {
  readonly cluster: ConstructorParameters<typeof ObjectCaches>[0]["cluster"];
  readonly change: (object: KubeObject) => Promise<void>;
} {
  const listeners = new Map<string, Listener>();
  const cluster = {
    listPages: <T extends KubeObject>({ kind }: { readonly kind: ResourceKind }, take: (page: ListPage<T>) => void) => {
      const items = objects.filter((object) => object.kind === kind.kind) as T[];
      take({ items, resourceVersion: "1" });
      return Promise.resolve("1");
    },
    watch: <T extends KubeObject>(
      { kind }: ResourceKind,
      { signal }: WatchOptions,
      onEvent: (event: WatchEvent<T>) => void,
    ) => {
      listeners.set(kind, onEvent as Listener);
      return new Promise<void>((resolve) => {
        signal?.addEventListener("abort", () => {
          resolve();
        });
      });
    },
    hasResource: () => Promise.resolve(true),
  };
  const change = async (object: KubeObject): Promise<void> => {
    const { kind } = object;
    while (!listeners.has(kind)) {
      await new Promise(setImmediate);
    }
    listeners.get(kind)?.({ tag: "modified", object });
  };
  return { cluster, change };
}

const buildNode = (name: string, isReady: boolean): KubeObject =>
  ({
    apiVersion: "v1",
    kind: "Node",
    metadata: { name, resourceVersion: isReady ? "2" : "1" },
    spec: {},
    status: { conditions: [{ type: "Ready", status: isReady ? "True" : "False" }] },
  }) as KubeObject;

const buildVm = (name: string, inSync: "True" | "False" | undefined): KubeObject =>
  ({
    apiVersion: "twinrun.dev/v1alpha1",
    kind: "ProtectedVM",
    metadata: { namespace: "shop", name },
    spec: { mode: "FaultTolerant", placement: {}, failover: {}, start: { order: 0 } },
    ...(inSync === undefined ? {} : { status: { conditions: [{ type: "InSync", status: inSync }] } }),
  }) as KubeObject;

test("a node that becomes ready enqueues only the VMs that wait for one", async () => {
  const vms = [buildVm("whole", "True"), buildVm("alone", "False"), buildVm("new", undefined)];
  const { cluster, change } = createFakeServer([buildNode("node-a", false), ...vms]);
  const enqueued: string[] = [];
  const caches = new ObjectCaches({
    cluster,
    namespace: "twinrun",
    log: silentLog,
    onSitesChange: () => undefined,
    onPolicyChange: () => undefined,
    onChange: (key) => enqueued.push(key),
  });
  await caches.start();
  enqueued.length = 0;
  await change(buildNode("node-a", true));
  expect(enqueued.sort()).toEqual(["shop/alone", "shop/new"]);
  await caches.stop();
});

test("a failed discovery request does not mark a kind as missing", async () => {
  const machine = {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { namespace: "shop", name: "web" },
  };
  const { cluster } = createFakeServer([machine]);
  const requested = new Set<string>();
  const hasResource = ({ kind }: ResourceKind): Promise<boolean> => {
    const isBack = requested.has(kind);
    requested.add(kind);
    return isBack ? Promise.resolve(kind !== "DataVolume") : Promise.reject(new Error("connection refused"));
  };
  const caches = new ObjectCaches({
    cluster: { ...cluster, hasResource },
    namespace: "twinrun",
    log: silentLog,
    onSitesChange: () => undefined,
    onPolicyChange: () => undefined,
    onChange: () => undefined,
  });
  await caches.start();
  expect([caches.machines.keys(), caches.hasDataVolumes]).toEqual([["shop/web"], false]);
  await caches.stop();
});
