/** The clusters and the changes of store that Helm refuses for a pair store, which it looks up on a real API server. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import { buildPairOn } from "../../fixtures/cluster/pairs-on.ts";
import { type ControlPlane, startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { describeWith } from "../../lab/kubernetes/describe-with.ts";
import { create } from "../../lab/kubernetes/service-accounts.ts";
import { chartPath, type Json, runHelmWithValues, systemNamespace } from "../chart.ts";

const withPair = (quorum: Json): Json => ({ quorum: { store: "pair", witness: { kind: "none" }, ...quorum } });

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("a pair store on an API server", () => {
  let plane: ControlPlane;
  const selected = withPair({ nodeSelector: { pair: "yes" } });

  /** Returns Helm's error, or "". */
  function upgrade(values: Json): string {
    const command = ["upgrade", "--install", "twinrun", chartPath, "--no-hooks", "--kubeconfig", plane.kubeconfigPath];
    const all = { ...values, admissionPolicies: { enabled: false }, screens: { enabled: false } };
    const { status, stderr } = runHelmWithValues(all, ...command);
    return status === 0 ? "" : stderr;
  }

  beforeAll(async () => {
    plane = await startControlPlane();
    await create(plane, "/api/v1/namespaces", { metadata: { name: systemNamespace } });
    for (const [name, pair] of Object.entries({ a: "yes", b: "yes", c: "no", d: "thin", e: "thin" })) {
      const links = pair === "thin" ? "lan=192.0.2.1" : "direct=198.51.100.1";
      await create(plane, "/api/v1/nodes", {
        metadata: { name, labels: { pair }, annotations: { "twinrun.dev/replication-links": links } },
        status: { addresses: ["192.0.2.1", "2001:db8::1"].map((address) => ({ type: "InternalIP", address })) },
      });
    }
  });

  afterAll(async () => {
    await (plane as ControlPlane | undefined)?.stop();
  });

  test("Helm refuses more or fewer than two nodes", () => {
    expect(upgrade(withPair({}))).toContain("quorum.nodeSelector matches 5 [a b c d e]");
    expect(upgrade(withPair({ nodeSelector: { pair: "no" } }))).toContain("quorum.nodeSelector matches 1 [c]");
  });

  test("Helm refuses one link without a witness", () => {
    expect(upgrade(withPair({ nodeSelector: { pair: "thin" } }))).toContain("needs two independent links");
  });

  test("while a VM is protected, Helm refuses a change of store or directory", async () => {
    const pairs = `/apis/twinrun.dev/v1alpha1/namespaces/${systemNamespace}/guestpairs`;
    expect(upgrade({})).toBe("");
    await create(plane, pairs, buildPairOn("web", {}));
    expect(upgrade(selected)).toContain("cannot import the records of another store");
    await plane.admin.send("DELETE", pairs);
    expect(upgrade(selected)).toBe("");
    await create(plane, pairs, buildPairOn("web", {}));
    await create(plane, `/apis/discovery.k8s.io/v1/namespaces/${systemNamespace}/endpointslices`, {
      metadata: { name: "twinrun-pair-store" },
      addressType: "IPv4",
      endpoints: [],
    });
    expect(upgrade({})).toContain("no other store can import its records");
    expect(upgrade(mergeJson(selected, { quorum: { pair: { directory: "/srv/pair" } } }))).toContain("must stay");
  }, 180_000);
});
