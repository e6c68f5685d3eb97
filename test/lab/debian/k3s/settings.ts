/** What the stand-in for k3s knows of its host: its flags, k3s's paths, and the files that the lab shares. */
import { existsSync } from "node:fs";
import { hostname } from "node:os";
import { parseArgs } from "node:util";
import { present } from "../../../../src/lib/assert.ts";

export const dataPath = "/var/lib/rancher/k3s";
export const storagePath = `${dataPath}/storage`;
export const clusterToken = "lab-token";
/** The image with which local-path creates a volume. */
export const helperImage = "docker.io/rancher/mirrored-library-busybox:1.38.0";

/** Names in the site's shared directory. Every cluster of a site has the same CAs. */
export const sharedNames = { pki: "pki", withoutPods: "without-pods" } as const;

export type K3sSettings = {
  readonly node: string;
  readonly address: string;
  /** The port of the pod network. */
  readonly port: string;
  readonly joinAddress: string | undefined;
  readonly hasEtcd: boolean;
  readonly hasApiServer: boolean;
  readonly taints: readonly object[];
  /** False for tests that need only etcd, the API server and containerd, which take a fraction of the CPU time. */
  readonly hasPods: boolean;
};

const [text, flag] = [{ type: "string" }, { type: "boolean" }] as const;

/** Throws for a flag that the stand-in would ignore. */
export function readSettings([role, ...args]: readonly string[]): K3sSettings {
  const ofAgent = { server: text, "node-ip": text, "flannel-iface": text, "node-taint": text };
  const ofServer = {
    ...ofAgent,
    "cluster-init": flag,
    "disable-apiserver": flag,
    "disable-controller-manager": flag,
    "disable-scheduler": flag,
  };
  const { values } = parseArgs({ args, options: (role === "server" ? ofServer : ofAgent) as typeof ofServer });
  const [key, value, effect] = values["node-taint"]?.split(/[=:]/) ?? [];
  return {
    node: hostname(),
    address: present(values["node-ip"], "--node-ip"),
    port: present(values["flannel-iface"], "--flannel-iface"),
    joinAddress: values.server === undefined ? undefined : new URL(values.server).hostname,
    hasEtcd: role === "server",
    hasApiServer: role === "server" && values["disable-apiserver"] !== true,
    taints: key === undefined ? [] : [{ key, value, effect }],
    hasPods: !existsSync(`/opt/lab/${sharedNames.withoutPods}`),
  };
}
