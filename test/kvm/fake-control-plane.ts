/** Fake control plane for a PodCluster's agents in the `make kvm` machine, which is too slow for kube-apiserver. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Json, mergeJson, readObjects, readPath } from "../../src/lib/json-merge.ts";
import { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import type { Lab } from "../lab/hosts.ts";
import type { PodPlane } from "../lab/pod-cluster.ts";

/** Merges like a GuestPair: each agent applies its own item of `sides`, and a spec change increments the generation. */
function mergePair(pair: Json, patch: Json): Json {
  const applied = readObjects(patch, "status", "sides");
  const others = readObjects(pair, "status", "sides").filter(({ node }) =>
    applied.every((side) => side["node"] !== node),
  );
  const generation = Number(readPath(pair, "metadata", "generation") ?? 1) + ("spec" in patch ? 1 : 0);
  return mergeJson(mergeJson(pair, patch), { metadata: { generation }, status: { sides: [...others, ...applied] } });
}

export async function startFakeControlPlane(lab: Lab): Promise<PodPlane> {
  // Agents send no token over plain HTTP.
  const server = await FakeApiServer.open({ "": "anonymous" });
  server.merge = mergePair;
  const url = server.url.origin;
  const kubeconfigPath = join(lab.diskDirectory("q"), "kubeconfig");
  const kubeconfig = {
    "current-context": "played",
    clusters: [{ name: "played", cluster: { server: url } }],
    contexts: [{ name: "played", context: { cluster: "played" } }],
  };
  writeFileSync(kubeconfigPath, JSON.stringify(kubeconfig));
  const send: PodPlane["admin"]["send"] = async (method, path, request) => {
    const body = request?.body;
    const headers = { connection: "close" };
    const response = await fetch(url + path, {
      method,
      headers,
      body: body === undefined ? null : JSON.stringify(body),
    });
    return { status: response.status, body: await response.json() };
  };
  return { url, kubeconfigPath, admin: { send }, stop: () => server.close() };
}
