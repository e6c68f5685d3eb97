/** Where the lab's programs come from. A program that users get has the version that is shipped. */
import { basename, join } from "node:path";
import { extractVersion, HELM_VERSION, readEtcdImage } from "../../../config/release/pins.ts";
import { assert } from "../../../src/lib/assert.ts";
import { cachePath } from "../images.ts";
import { readK3sComponents } from "./k3s-components.ts";

export type GoModules = {
  /** The main package of each program, by the program's name. All have the version of the source. */
  readonly packages: Readonly<Record<string, string>>;
  /** Variables that the project's own build sets. */
  readonly stamps?: Readonly<Record<string, string>>;
  readonly tags?: readonly string[];
  /** A module whose go.mod finds its sibling modules by relative paths, and the version under which those are published. */
  readonly siblings?: { readonly of: string; readonly version: string };
  /** The only program calls `Run` of its package, and has no plugins but these. */
  readonly plugins?: readonly string[];
};

export type ProgramSource = {
  readonly name: string;
  readonly version: string;
  readonly go: GoModules;
  /** Packages of conda-forge with the same programs, which install in seconds. */
  readonly conda?: readonly string[];
};

/** `k3s` is the one that new servers get. `oldest` has the minor version of the chart's kubeVersion. */
export type KubernetesRelease = "current" | "oldest" | "k3s";

/** `current` is the newest that conda-forge has. */
export const CONDA_KUBERNETES = { current: "1.34.3", oldest: "1.32.3" } as const;
/** For users who have their own Helm. */
const HELM_4_VERSION = "4.2.0";

export const directoryOf = ({ name, version }: ProgramSource): string =>
  join(cachePath(), "kubernetes/programs", `${name}-${version}`);

export function readKubernetesRelease(): KubernetesRelease {
  const release = process.env["TWINRUN_KUBERNETES"] ?? "current";
  const isKnown = release === "current" || release === "oldest" || release === "k3s";
  assert(isKnown, `TWINRUN_KUBERNETES is current, oldest or k3s, not ${release}`);
  return release;
}

const listPackages = (parent: string, paths: readonly string[]): GoModules["packages"] =>
  Object.fromEntries(paths.map((path) => [basename(path), `${parent}/${path}`]));

function describeKubernetes(release: KubernetesRelease): ProgramSource {
  const version = release === "k3s" ? readK3sComponents().kubernetes : CONDA_KUBERNETES[release];
  const [major = "", minor = ""] = version.split(".");
  const names = ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy", "kubectl"];
  const git = "k8s.io/component-base/version.git";
  return {
    name: "kubernetes",
    version,
    go: {
      packages: listPackages("k8s.io/kubernetes/cmd", names),
      stamps: { [`${git}Version`]: `v${version}`, [`${git}Major`]: major, [`${git}Minor`]: minor },
      siblings: { of: "k8s.io/kubernetes", version: version.replace(/^1/, "0") },
    },
    ...(release !== "k3s" && { conda: ["kubernetes-server", "kubernetes-node", "kubernetes-client"] }),
  };
}

/** The programs of an etcd image, by default of the chart's. */
export const describeEtcd = (image = readEtcdImage()): ProgramSource => ({
  name: "etcd",
  version: extractVersion(image),
  go: { packages: { etcd: "go.etcd.io/etcd/server/v3", etcdctl: "go.etcd.io/etcd/etcdctl/v3" } },
});

function describeHelm(version: string): ProgramSource {
  const module = `helm.sh/helm/v${version.charAt(0)}`;
  // The Kubernetes that Helm 3's `template` and `lint` assume. Its Makefile takes that from go.mod.
  const assumed = ["chartutil", "lint/rules"].map((name) => [`${module}/pkg/${name}.k8sVersionMinor`, "37"] as const);
  const stamps = { [`${module}/internal/version.version`]: `v${version}`, ...Object.fromEntries(assumed) };
  return { name: "helm", version, go: { packages: listPackages(module, ["cmd/helm"]), stamps } };
}

function describeContainerd(): ProgramSource {
  const names = ["containerd", "ctr", "containerd-shim-runc-v2"];
  const packages = listPackages("github.com/containerd/containerd/v2/cmd", names);
  const tags = ["no_btrfs", "no_devmapper", "no_zfs"];
  return { name: "containerd", version: readK3sComponents().containerd, go: { packages, tags } };
}

function describeCniPlugins(): ProgramSource {
  const [module, version] = ["github.com/containernetworking/plugins", readK3sComponents().cniPlugins];
  const paths = ["main/bridge", "main/loopback", "main/ptp", "ipam/host-local", "ipam/static"];
  const stamps = { [`${module}/pkg/utils/buildversion.BuildVersion`]: `v${version}` };
  return { name: "cni", version, go: { packages: listPackages(`${module}/plugins`, paths), stamps } };
}

function describeKubeRouter(): ProgramSource {
  const [module, version] = ["github.com/cloudnativelabs/kube-router/v2", readK3sComponents().kubeRouter];
  const stamps = { [`${module}/pkg/version.Version`]: `v${version}` };
  return { name: "kube-router", version, go: { packages: listPackages(module, ["cmd/kube-router"]), stamps } };
}

/** With only the plugins that cluster-dns.ts uses, because those for the clouds take minutes to compile. */
function describeCoreDns(): ProgramSource {
  const module = "github.com/coredns/coredns";
  const plugins = ["errors", "ready", "kubernetes", "cache"].map((name) => `${module}/plugin/${name}`);
  const packages = { coredns: `${module}/coremain` };
  return { name: "coredns", version: readK3sComponents().coreDns, go: { packages, plugins } };
}

/** By the names that `make lab-binaries` takes. */
export const programSources = {
  kubernetes: describeKubernetes,
  etcd: (): ProgramSource => describeEtcd(),
  helm: (): ProgramSource => describeHelm(HELM_VERSION),
  helm4: (): ProgramSource => ({ ...describeHelm(HELM_4_VERSION), conda: ["kubernetes-helm"] }),
  containerd: describeContainerd,
  cni: describeCniPlugins,
  "kube-router": describeKubeRouter,
  coredns: describeCoreDns,
} satisfies Record<string, (release: KubernetesRelease) => ProgramSource>;

export type SourceName = keyof typeof programSources;
