/** Failover times on a cluster, read from the agent log of the surviving node. */
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { present } from "../../src/lib/assert.ts";
import { kubectl } from "../e2e/kubectl.ts";
import { type Platform, systemNamespace } from "../e2e/platform.ts";

const podKind = kindOf("v1", "Pod");
const agentSelector = "app.kubernetes.io/component=agent";
const isRunning = /^activating -> alone/;

/** Milliseconds from `faultAtMs` (Unix time) until network output was released, for each VM that failed over. */
export async function readTakeovers(platform: Platform, node: string, faultAtMs: number): Promise<readonly number[]> {
  const scope = { namespace: systemNamespace, labelSelector: agentSelector, fieldSelector: `spec.nodeName=${node}` };
  const { items } = await platform.cluster.list<KubeObject>(podKind, scope);
  const { metadata } = present(items[0], `an agent on ${node}`);
  const log = await kubectl(platform, "logs", "--namespace", systemNamespace, metadata.name);
  return log.split("\n").flatMap((line) => {
    const { msg, time } = parseLine(line);
    const atMs = new Date(time).getTime();
    return isRunning.test(msg) && atMs >= faultAtMs ? [Math.round(atMs - faultAtMs)] : [];
  });
}

function parseLine(line: string): { readonly msg: string; readonly time: string | number } {
  try {
    const { msg, time } = JSON.parse(line) as { readonly msg?: string; readonly time?: string | number };
    return { msg: msg ?? "", time: time ?? 0 };
  } catch {
    return { msg: "", time: 0 }; // Node's own output is not JSON.
  }
}
