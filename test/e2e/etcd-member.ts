/** Administration of the chart's etcd: its members, and the quorum's records in it. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { kubectl } from "./kubectl.ts";
import { type Platform, systemNamespace } from "./platform.ts";

type Member = { readonly ID: string; readonly name?: string };

const encodeKey = (key: string): string => Buffer.from(key).toString("base64");
/** The chart's default prefix. "0" follows "/". */
const allRecords = { key: encodeKey("/twinrun/"), range_end: encodeKey("/twinrun0") };

const inSystem = (platform: Platform, ...command: readonly string[]): Promise<string> =>
  kubectl(platform, "--namespace", systemNamespace, ...command);

const readAddress = (platform: Platform, index: number): Promise<string> =>
  inSystem(platform, "get", "service", `twinrun-etcd-${index}`, "--output=jsonpath={.spec.clusterIP}");

/** Makes one of etcdctl's API calls to a member, from node-a. Both have to be up. */
async function callEtcd<Response>(platform: Platform, index: number, call: string, body: object): Promise<Response> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-etcd-"));
  try {
    const { data } = JSON.parse(await inSystem(platform, "get", "secret", "twinrun-etcd-tls", "--output=json")) as {
      readonly data: Readonly<Record<string, string>>;
    };
    for (const [file, content] of Object.entries(data)) {
      writeFileSync(join(directory, file), Buffer.from(content, "base64"), { mode: 0o600 });
    }
    const files = ["--cacert", "ca.crt", "--cert", "tls.crt", "--key", "tls.key"].map((each) =>
      each.startsWith("--") ? each : join(directory, each),
    );
    const url = `https://${await readAddress(platform, index)}:2379/v3/${call}`;
    const curl = ["curl", "-sS", "--fail-with-body", ...files, "-d", JSON.stringify(body), url];
    return JSON.parse(await platform.lab.nodeExec("node-a", curl)) as Response;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** Returns the keys. */
export async function listQuorumRecords(platform: Platform): Promise<readonly string[]> {
  type Range = { readonly kvs?: readonly { readonly key: string }[] };
  const { kvs = [] } = await callEtcd<Range>(platform, 0, "kv/range", allRecords);
  return kvs.map(({ key }) => Buffer.from(key, "base64").toString());
}

export async function deleteQuorumRecords(platform: Platform): Promise<void> {
  await callEtcd(platform, 0, "kv/deleterange", allRecords);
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
  const callOther = (call: string, body: object): Promise<{ readonly members: readonly Member[] }> =>
    callEtcd(platform, (index + 1) % 3, `cluster/member/${call}`, body);
  await inSystem(platform, "scale", "statefulset", name, "--replicas=0");
  await inSystem(platform, "wait", "--for=delete", `pod/${name}-0`, "--timeout=90s");
  await inSystem(platform, "delete", "pvc", `data-${name}-0`);
  const lost = (await callOther("list", {})).members.find((member) => member.name === name);
  await callOther("remove", { ID: present(lost, "the lost member is a member").ID });
  await callOther("add", { peerURLs: [`https://${await readAddress(platform, index)}:2380`] });
  await inSystem(platform, "set", "env", `statefulset/${name}`, "ETCD_INITIAL_CLUSTER_STATE=existing");
  await inSystem(platform, "scale", "statefulset", name, "--replicas=1");
  // Its pods are replaced by the operator, and kubectl follows only rollouts that Kubernetes does itself.
  await inSystem(platform, "wait", "--for=jsonpath={.status.readyReplicas}=1", `statefulset/${name}`, "--timeout=120s");
}
