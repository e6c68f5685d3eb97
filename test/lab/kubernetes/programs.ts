/** Lookup of the programs that install-programs.ts has installed. The PATH plays no part, so the tests run the pinned versions. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { Failure } from "../../../src/lib/failure.ts";
import { cachePath } from "../images.ts";
import {
  directoryOf,
  type KubernetesRelease,
  programSources,
  readKubernetesRelease,
  type SourceName,
} from "./program-sources.ts";

const sourceNames = {
  etcd: "etcd",
  etcdctl: "etcd",
  "kube-apiserver": "kubernetes",
  "kube-controller-manager": "kubernetes",
  "kube-scheduler": "kubernetes",
  kubelet: "kubernetes",
  "kube-proxy": "kubernetes",
  kubectl: "kubernetes",
  helm: "helm",
  helm4: "helm4",
  containerd: "containerd",
  ctr: "containerd",
  "containerd-shim-runc-v2": "containerd",
  bridge: "cni",
  "kube-router": "kube-router",
  coredns: "coredns",
} as const satisfies Record<string, SourceName>;

export type ProgramName = keyof typeof sourceNames;

/** What a node has on its PATH, besides Debian's runc. */
export const nodePrograms = [
  ...(["kubelet", "kube-proxy", "kube-router"] as const),
  ...(["containerd", "ctr", "containerd-shim-runc-v2"] as const),
];

export class ProgramsMissing extends Failure<{
  readonly code: "ProgramsMissing";
  readonly names: readonly ProgramName[];
}> {}

export type Programs = ReadonlyMap<ProgramName, string>;

const pathOf = (name: ProgramName, release: KubernetesRelease): string =>
  join(directoryOf(programSources[sourceNames[name]](release)), name === "helm4" ? "helm" : name);

/** Returns the paths of the programs that exist. */
export const findPrograms = (names: readonly ProgramName[], release = readKubernetesRelease()): Programs =>
  new Map(names.map((name) => [name, pathOf(name, release)] as const).filter(([, path]) => existsSync(path)));

/** Returns installation instructions for missing programs, or undefined if all exist. */
export function findRemedy(names: readonly ProgramName[], release = readKubernetesRelease()): string | undefined {
  const missing = names.filter((name) => !existsSync(pathOf(name, release)));
  const sources = [...new Set(missing.map((name) => sourceNames[name]))].join(" ");
  const variable = release === "current" ? "" : ` TWINRUN_KUBERNETES=${release}`;
  const remedy = `missing ${missing.join(", ")}: run make lab-binaries PROGRAMS="${sources}"${variable}`;
  return missing.length === 0 ? undefined : remedy;
}

/** Returns the paths of all programs, or throws with installation instructions. */
export function requirePrograms(names: readonly ProgramName[], release = readKubernetesRelease()): Programs {
  const found = findPrograms(names, release);
  const missing = names.filter((name) => !found.has(name));
  const remedy = findRemedy(missing, release);
  if (remedy !== undefined) {
    throw new ProgramsMissing({ code: "ProgramsMissing", names: missing }, remedy);
  }
  return found;
}

export const requireProgram = (name: ProgramName): string => present(requirePrograms([name]).get(name), name);

/** Not for a PATH, where `bridge` would hide the one of iproute2. */
export const requireCniDirectory = (): string => dirname(requireProgram("bridge"));

/** Has the files of Debian's runc and busybox. */
export const debianRoot = (): string => join(cachePath(), "kubernetes/debian");

export const findDebianRoot = (): string | undefined => (existsSync(debianRoot()) ? debianRoot() : undefined);

export function requireDebianRoot(): string {
  const root = findDebianRoot();
  if (root === undefined) {
    const remedy = "missing runc: run make lab-binaries PROGRAMS=debian";
    throw new ProgramsMissing({ code: "ProgramsMissing", names: [] }, remedy);
  }
  return root;
}
