/** Reads the facts of core/kubelet-checks.ts through the API server, which needs the permission to get nodes/proxy. */
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { type Json, readPath, readText } from "../../lib/json-merge.ts";
import { known, type Known } from "../../lib/known.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type { HostFacts } from "./core/host-checks.ts";
import { type ClusterReader, findObject, kinds, listObjects, tryLookup } from "../../platform/kube/cluster-reader.ts";
import type { KubeletFacts } from "./core/kubelet-checks.ts";
import type { DoctorContext } from "./doctor-context.ts";

/** A node that has just failed is still Ready. */
const TIMEOUT_MS = 5_000;
const CONCURRENCY = 16;

const hasKubelet = (node: Node): boolean =>
  isNodeReady(node) && Number(readPath(node, "status", "daemonEndpoints", "kubeletEndpoint", "Port")) > 0;

/** Returns the facts by node, without the nodes whose kubelet cannot respond. */
export async function readKubeletFacts(
  { cluster, call }: DoctorContext,
  nodes: readonly Node[],
): Promise<ReadonlyMap<string, KubeletFacts>> {
  const facts = new Map<string, KubeletFacts>();
  const readNode = async (node: Node): Promise<void> => {
    const { name } = node.metadata;
    const read = (path: string): Promise<Known<Json>> =>
      tryLookup(
        cluster.readPath<Json>(`/api/v1/nodes/${name}/proxy/${path}`, undefined, { ...call, timeoutMs: TIMEOUT_MS }),
      );
    const [config, stats] = await Promise.all([read("configz"), read("stats/summary")]);
    facts.set(name, { config, stats, host: await readHostFacts({ cluster, call }, node) });
  };
  const queried = nodes.filter(hasKubelet);
  for (let at = 0; at < queried.length; at += CONCURRENCY) {
    await Promise.all(queried.slice(at, at + CONCURRENCY).map(readNode));
  }
  return facts;
}

async function readHostFacts(reader: ClusterReader, node: Node): Promise<HostFacts> {
  const { name } = node.metadata;
  const monitorsCertificates = /[+](k3s|rke2)/.test(readText(node, "status", "nodeInfo", "kubeletVersion") ?? "");
  const scope = { namespace: "default", fieldSelector: `involvedObject.kind=Node,involvedObject.name=${name}` };
  const events = monitorsCertificates
    ? await tryLookup(listObjects<KubeObject>(reader, kindOf("v1", "Event"), scope))
    : known([]);
  const lease = await tryLookup(
    findObject<KubeObject>(reader, { kind: kinds.lease, namespace: "kube-node-lease", name }),
  );
  return { lease, events, nowMs: Date.now() };
}
