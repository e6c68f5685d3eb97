import { expect, test } from "@jest/globals";
import { failureWith } from "../../test/fixtures/messages.ts";
import type { ProtectedVm } from "../api/protected-vm.ts";
import { type Json, readText } from "../lib/json-merge.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { authorizeDataVolume } from "./clone-authorization.ts";

const foreign = { namespace: "bank", name: "db" };
const stored: Readonly<Record<string, Json>> = {
  "shop/direct": { spec: { source: { pvc: foreign } } },
  "shop/alias": { spec: { source: { dataSource: { name: "direct" } } }, status: { source: { snapshot: foreign } } },
  "shop/empty": { spec: { source: {} } },
  "bank/relative": { spec: { source: { pvc: { name: "db" } } } },
  "/bound": { spec: { claimRef: foreign } },
  "/reserved": { spec: { claimRef: { namespace: "shop" } } },
  "/available": { spec: {} },
};

/** `grants` are `ACCOUNT RESOURCE`: what a service account of `shop` may create in `bank`. */
async function authorize(spec: Json, grants: readonly string[] = [], instance: Json = {}): Promise<unknown> {
  const cluster = {
    read: async ({ namespace = "", name }: { namespace?: string; name: string }) => stored[`${namespace}/${name}`],
    create: async ({ spec: review }: Json) => {
      const account = readText(review, "user")?.replace("system:serviceaccount:shop:", "") ?? "";
      const attribute = (name: string): string => readText(review, "resourceAttributes", name) ?? "";
      const allowed = attribute("namespace") === "bank" && grants.includes(`${account} ${attribute("resource")}`);
      return { status: { allowed } };
    },
  };
  const metadata = { namespace: "shop", name: "web" };
  const owner = { metadata, spec: { virtualMachineTemplate: { spec: { template: { spec: instance } } } } };
  const object = { apiVersion: "cdi.kubevirt.io/v1beta1", kind: "DataVolume", metadata, spec };
  return (await authorizeDataVolume(cluster as unknown as Cluster, object, owner as unknown as ProtectedVm)).spec;
}

const refTo = (name: string, namespace?: string): Json => ({ sourceRef: { kind: "DataSource", name, namespace } });

test.each<[string, Json, string]>([
  ["a foreign claim", { source: { pvc: foreign } }, "source.pvc"],
  ["a foreign snapshot beside an own claim", { source: { pvc: { name: "a" }, snapshot: foreign } }, "source.snapshot"],
  ["an own DataSource with a foreign target", refTo("direct"), "sourceRef"],
  ["an alias of a DataSource", refTo("alias"), "sourceRef"],
  ["a foreign DataSource whose target has no namespace", refTo("relative", "bank"), "sourceRef"],
  ["a DataSource without a target", refTo("empty"), "shop/empty"],
  ["a missing DataSource", refTo("missing"), "shop/missing"],
  ["a sourceRef without a name", refTo(""), "sourceRef"],
  ["a foreign dataSourceRef", { pvc: { dataSourceRef: foreign } }, "pvc.dataSourceRef"],
  ["a foreign PersistentVolume", { pvc: { volumeName: "bound" } }, "pvc.volumeName"],
])("%s is refused", async (_what, spec, name) => {
  await expect(authorize(spec)).rejects.toThrow(failureWith("CloneRefused", name));
});

test.each<Json>([
  { source: { http: { url: "https://images.example/a.raw" } } },
  { source: { pvc: { namespace: "shop", name: "db" } } },
  { storage: { dataSourceRef: { name: "db" } } },
  { storage: { volumeName: "available" } },
  { storage: { volumeName: "reserved" } },
])("%j needs no permission", async (spec) => {
  expect(await authorize(spec)).toEqual(spec);
});

test.each<[string, string[], Json, boolean]>([
  ["pvc", ["default datavolumes"], {}, true],
  ["pvc", ["default pods"], {}, true],
  ["snapshot", ["default datavolumes"], {}, true],
  ["snapshot", ["default pods"], {}, false],
  ["snapshot", ["default pods", "default pvcs"], {}, true],
  ["pvc", ["default datavolumes"], { serviceAccountName: "cloner" }, false],
  ["pvc", ["cloner datavolumes"], { serviceAccountName: "cloner" }, true],
  ["pvc", ["cloner datavolumes"], { volumes: [{ serviceAccount: { serviceAccountName: "cloner" } }] }, true],
])("a foreign %s with the grants %j and the instance %j is allowed: %s", async (kind, grants, instance, isAllowed) => {
  const [{ status }] = await Promise.allSettled([authorize({ source: { [kind]: foreign } }, grants, instance)]);
  expect(status).toBe(isAllowed ? "fulfilled" : "rejected");
});

test("the DataVolume names the source that was checked, and not its DataSource", async () => {
  expect(await authorize(refTo("relative", "bank"), ["default datavolumes"])).toEqual({ source: { pvc: foreign } });
});
