/** Administration of the chart's etcd: its members, and the quorum's records in it. */
import { present } from "../../src/lib/assert.ts";
import { kubectl } from "./kubectl.ts";
import { type Platform, systemNamespace } from "./platform.ts";

/** With the chart's default prefix. */
const allRecords = ["/twinrun/", "--prefix"];

const inSystem = (platform: Platform, ...command: readonly string[]): Promise<string> =>
  kubectl(platform, "--namespace", systemNamespace, ...command);

/** Runs in a member's pod, as in docs/troubleshooting/symptoms.md: the NetworkPolicy admits no other client than the quorum. */
const etcdctl = (platform: Platform, index: number, ...args: readonly string[]): Promise<string> =>
  inSystem(
    platform,
    ...["exec", `twinrun-etcd-${index}-0`, "--", "etcdctl"],
    ...["--endpoints=https://127.0.0.1:2379", "--insecure-skip-tls-verify"],
    ...["--cert=/etc/twinrun/tls/tls.crt", "--key=/etc/twinrun/tls/tls.key"],
    ...args,
  );

/** Returns the keys. The first member has to be up. */
export async function listQuorumRecords(platform: Platform): Promise<readonly string[]> {
  return (await etcdctl(platform, 0, "get", ...allRecords, "--keys-only")).split("\n").filter(Boolean);
}

export async function deleteQuorumRecords(platform: Platform): Promise<void> {
  await etcdctl(platform, 0, "del", ...allRecords);
}

/** Returns the index of the member whose pod is on the node. */
export async function findEtcdMember(platform: Platform, node: string): Promise<number> {
  const scope = ["--selector=twinrun.dev/etcd-member", `--field-selector=spec.nodeName=${node}`];
  const pods = await inSystem(platform, "get", "pods", ...scope, "--output=name");
  return Number(present(/twinrun-etcd-(\d)-0/.exec(pods)?.[1], `an etcd member on ${node}`));
}

/** Replaces a member that lost its volume, as in docs/troubleshooting/symptoms.md. */
export async function replaceEtcdMember(platform: Platform, index: number): Promise<void> {
  const name = `twinrun-etcd-${index}`;
  const member = (...args: readonly string[]): Promise<string> => etcdctl(platform, (index + 1) % 3, "member", ...args);
  await inSystem(platform, "scale", "statefulset", name, "--replicas=0");
  await inSystem(platform, "wait", "--for=delete", `pod/${name}-0`, "--timeout=90s");
  await inSystem(platform, "delete", "pvc", `data-${name}-0`);
  const id = new RegExp(`^(\\w+), \\w+, ${name},`, "m").exec(await member("list"))?.[1];
  await member("remove", present(id, "the lost member is a member"));
  const address = await inSystem(platform, "get", "service", name, "--output=jsonpath={.spec.clusterIP}");
  await member("add", name, `--peer-urls=https://${address}:2380`);
  await inSystem(platform, "set", "env", `statefulset/${name}`, "ETCD_INITIAL_CLUSTER_STATE=existing");
  await inSystem(platform, "scale", "statefulset", name, "--replicas=1");
  // Its pods are replaced by the operator, and kubectl follows only rollouts that Kubernetes does itself.
  await inSystem(platform, "wait", "--for=jsonpath={.status.readyReplicas}=1", `statefulset/${name}`, "--timeout=120s");
}
