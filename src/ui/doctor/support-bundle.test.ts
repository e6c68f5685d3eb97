import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildPod } from "../../../test/fixtures/ui/doctor-facts.ts";
import { FakeApiServer, type FakeObject } from "../../../test/fixtures/cluster/fake-api-server.ts";
import { buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { GUEST_LABEL } from "../../api/vmi-contract.ts";
import { Cluster } from "../../platform/kube/cluster.ts";
import { collectBundle } from "./support-bundle.ts";

test("a bundle names the logs that do not fit into it, and has none of a guest's pod", async () => {
  const api = await FakeApiServer.open({ token: "anna" });
  const access = { server: api.url, tls: {}, headers: { authorization: "Bearer token" } };
  const cluster = new Cluster({ read: async () => access, invalidate: () => undefined });
  const pods = ["node-a", "node-b"].map((node) => buildPod("agent", node));
  const labels = { "app.kubernetes.io/name": "twinrun" };
  const spec = { containers: [{ name: "agent" }] };
  api.put(...pods.map((pod) => ({ ...pod, metadata: { ...pod.metadata, labels }, spec })));
  const launcher = { name: "virt-launcher", namespace: "shop", labels: { [GUEST_LABEL]: "web-1" } };
  api.put({ ...buildPod("guest", "node-a"), metadata: launcher, spec } as FakeObject);
  const vms = [{ ...buildVmView(), status: { guest: "web-1" } }];
  try {
    const context = { cluster, call: {}, systemNamespace: "twinrun", ownVersion: "0.1.0" };
    const { files } = await collectBundle(context, { vms, tailLines: 7, sinceMs: 60_000, logsBytesMax: 1 });
    const [first = "", second = ""] = pods.map(({ metadata }) => metadata.name);
    expect(files.map(({ path }) => path).filter((path) => path.endsWith(".log"))).toEqual([
      expect.stringContaining(`/logs/twinrun/${first}/agent.log`),
    ]);
    const notes = String(files[0]?.content).split("\n");
    expect(notes).toContainEqual(textWith(`${first}/agent`));
    expect(notes).toContainEqual(textWith(`${second}/agent`));
    expect(files.some(({ path }) => path.endsWith("pods/shop/virt-launcher.yaml"))).toBe(true);
    expect(files[0]?.content).not.toContain("virt-launcher");

    expect(api.requests.map(({ path }) => path).filter((path) => path.includes("/log?"))).toEqual([
      expect.stringContaining("tailLines=7&sinceSeconds=60&limitBytes=1"),
    ]);
  } finally {
    cluster.close();
    await api.close();
  }
});
