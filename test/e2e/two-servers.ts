/** The installations of docs/guides/two-servers.md on the lab. */
import { join } from "node:path";
import { PAIR_STORE_CONFIG_MAP, type PairStoreData } from "../../src/api/pair-store.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { WitnessHost } from "../lab/kubernetes/witness-host.ts";
import { kubectl, twinrun } from "./kubectl.ts";
import { chart, type Platform, startPlatform, systemNamespace } from "./platform.ts";
import { waitUntil } from "./wait-until.ts";
import { formatHostPort } from "../../src/lib/host-port.ts";

/** As a k3s server and agent. */
export const twoServers = { nodes: ["node-a", "node-b"], controlPlaneNode: "node-a" } as const;

/** The recommended layout: two k3s servers, and an etcd-only node. */
export const withWitnessNode = {
  nodes: ["node-a", "node-b", "node-w"],
  controlPlaneNode: "node-a",
  joinedNodes: { server: "node-b", witness: "node-w" },
} as const;

/** The chart values of a pair store that relies on two links. */
export const withoutWitness = { quorum: { store: "pair", witness: { kind: "none" } } } as const;

const program = join(import.meta.dirname, "../../src/main/twinrun.sh");
const witnessPort = 7400;

/** Installs the chart with default values apart from the store, and joins a witness. Resolves when the store is redundant. */
export async function installWithWitness(platform: Platform, log: (line: string) => void): Promise<WitnessHost> {
  const witness = new WitnessHost(platform.lab);
  const values = `quorum.store=pair,quorum.witness.kind=quorum,quorum.witness.endpoint=${formatHostPort({ host: witness.address, port: witnessPort })}`;
  log(`helm install twinrun charts/twinrun --set ${values}`);
  await platform.helm(["install", "twinrun", chart, "--create-namespace", "--set", values]);
  await kubectl(
    platform,
    "rollout",
    "status",
    "deployment/twinrun-operator",
    "--namespace",
    systemNamespace,
    "--timeout",
    "5m",
  );

  const invite = ["invite", "witness", "office"];
  log(`kubectl twinrun ${invite.join(" ")}`);
  const invitation = (await twinrun(platform, ...invite)).trim();
  const accept = ["join", "--dir", join(witness.directory, "data/plant")];
  log(`on the witness: twinrun ${accept.join(" ")} INVITATION`);
  await witness.execute([program, ...accept, invitation]);
  const serve = ["quorum", "--listen", `[::]:${witnessPort}`, "--store", `witness:${join(witness.directory, "data")}`];
  log(`on the witness: twinrun ${serve.join(" ")}`);
  witness.enableService([program, ...serve]);

  await platform.waitForPods(log);
  log(await waitForRedundantStore(platform));
  return witness;
}

/** Starts two nodes with a pair store. The control plane is a host of its own, so that the status stays readable. */
export function startWithoutWitness(log: (line: string) => void): Promise<Platform> {
  return startPlatform({ kinds: ["busybox"], topology: { nodes: twoServers.nodes }, values: withoutWitness, log });
}

/** Resolves with the store's message. */
export function waitForRedundantStore(platform: Platform): Promise<string> {
  const ref = { kind: kindOf("v1", "ConfigMap"), namespace: systemNamespace, name: PAIR_STORE_CONFIG_MAP };
  return waitUntil("the pair store is redundant", async () => {
    const { data } = (await platform.cluster.read<KubeObject & { readonly data?: PairStoreData }>(ref)) ?? {};
    return data?.reason === "Redundant" && data.message;
  });
}
