/** Replacement of a member of the chart's etcd. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { kubectl } from "./kubectl.ts";
import { type Platform, systemNamespace } from "./platform.ts";

type Member = { readonly ID: string; readonly name?: string };

/** Replaces a member that lost its volume, as in docs/troubleshooting/symptoms.md, with the API calls that etcdctl makes. */
export async function replaceEtcdMember(platform: Platform, index: number): Promise<void> {
  const name = `twinrun-etcd-${index}`;
  const inSystem = (...command: readonly string[]): Promise<string> =>
    kubectl(platform, "--namespace", systemNamespace, ...command);
  await inSystem("scale", "statefulset", name, "--replicas=0");
  await inSystem("wait", "--for=delete", `pod/${name}-0`, "--timeout=90s");
  await inSystem("delete", "pvc", `data-${name}-0`);
  const directory = mkdtempSync(join(tmpdir(), "twinrun-etcd-"));
  const callEtcd = async (call: string, body: object): Promise<{ readonly members: readonly Member[] }> => {
    const other = await inSystem(
      "get",
      "service",
      `twinrun-etcd-${(index + 1) % 3}`,
      "--output=jsonpath={.spec.clusterIP}",
    );
    const files = ["--cacert", "ca.crt", "--cert", "tls.crt", "--key", "tls.key"].map((each) =>
      each.startsWith("--") ? each : join(directory, each),
    );
    const url = `https://${other}:2379/v3/cluster/member/${call}`;
    const output = await platform.lab.nodeExec("node-a", ["curl", "-sS", ...files, "-d", JSON.stringify(body), url]);
    return JSON.parse(output) as { readonly members: readonly Member[] };
  };
  try {
    const { data } = JSON.parse(await inSystem("get", "secret", "twinrun-etcd-tls", "--output=json")) as {
      readonly data: Readonly<Record<string, string>>;
    };
    for (const [file, content] of Object.entries(data)) {
      writeFileSync(join(directory, file), Buffer.from(content, "base64"), { mode: 0o600 });
    }
    const lost = (await callEtcd("list", {})).members.find((member) => member.name === name);
    await callEtcd("remove", { ID: present(lost, "the lost member is a member").ID });
    const own = await inSystem("get", "service", name, "--output=jsonpath={.spec.clusterIP}");
    await callEtcd("add", { peerURLs: [`https://${own}:2380`] });
  } finally {
    rmSync(directory, { recursive: true });
  }
  await inSystem("set", "env", `statefulset/${name}`, "ETCD_INITIAL_CLUSTER_STATE=existing");
  await inSystem("scale", "statefulset", name, "--replicas=1");
  // Its pods are replaced by the operator, and kubectl follows only rollouts that Kubernetes does itself.
  await inSystem("wait", "--for=jsonpath={.status.readyReplicas}=1", `statefulset/${name}`, "--timeout=120s");
}
