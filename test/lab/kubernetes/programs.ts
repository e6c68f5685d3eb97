/** Lookup of Kubernetes binaries, in the order documented in build.sh. etcd comes from KUBEBUILDER_ASSETS or the PATH. */
import { accessSync, constants, existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parseEnv } from "node:util";
import { assert, present } from "../../../src/lib/assert.ts";
import { Failure } from "../../../src/lib/failure.ts";
import { cachePath } from "../images.ts";

export type ProgramName =
  | "etcd"
  | "kube-apiserver"
  | "kube-controller-manager"
  | "kube-scheduler"
  | "kubelet"
  | "kube-proxy"
  | "kubectl"
  | "helm"
  | "helm4";

export class ProgramsMissing extends Failure<{
  readonly code: "ProgramsMissing";
  readonly names: readonly ProgramName[];
}> {}

export type Programs = ReadonlyMap<ProgramName, string>;

/** Returns the paths of the binaries that exist. */
export function findPrograms(names: readonly ProgramName[]): Programs {
  return new Map(
    names.flatMap((name) => {
      const path = listCandidates(name).find(isExecutable);
      return path === undefined ? [] : [[name, path] as const];
    }),
  );
}

/** Returns installation instructions for missing binaries, or undefined if all exist. */
export function findRemedy(names: readonly ProgramName[]): string | undefined {
  const found = findPrograms(names);
  const missing = names.filter((name) => !found.has(name));
  const toBuild = missing.filter((name) => name !== "etcd" && name !== "helm4");
  const remedies = [
    ...(missing.includes("etcd") ? ["make for-api"] : []),
    ...(missing.includes("helm4") ? ["make for-helm4"] : []),
    ...(toBuild.length > 0 ? [`make lab-binaries PROGRAMS="${toBuild.join(" ")}"`] : []),
  ];
  return missing.length === 0 ? undefined : `missing ${missing.join(", ")}: run ${remedies.join(" and ")}`;
}

/** Returns the paths of all binaries, or throws with installation instructions. */
export function requirePrograms(names: readonly ProgramName[]): Programs {
  const remedy = findRemedy(names);
  const found = findPrograms(names);
  if (remedy !== undefined) {
    throw new ProgramsMissing({ code: "ProgramsMissing", names: names.filter((name) => !found.has(name)) }, remedy);
  }
  return found;
}

function listCandidates(name: ProgramName): string[] {
  const inPath = (process.env["PATH"] ?? "").split(":").map((directory) => join(directory, name));
  const directory = process.env["TWINRUN_KUBERNETES_DIR"] ?? "";
  const named = (subdirectory = ""): string[] => (directory === "" ? [] : [join(directory, subdirectory, name)]);
  const fromConda = (pin: Pin): string => join(cachePath(), "kubernetes/conda-forge", readPin(pin), name);
  const built = join(builtDirectory(), name);
  switch (name) {
    case "etcd":
      return [...listAssets(name), ...inPath];
    case "kubectl":
      return [...named(), ...inPath, ...listAssets(name), fromConda("current"), built];
    case "helm":
      return [...named(), ...inPath, fromConda("helm"), built];
    case "helm4":
      return [...named(), join(cachePath(), `helm-${readPin("helm4")}/bin/helm`)];
    default:
      return usesOldestKubernetes()
        ? [...named("oldest"), fromConda("oldest")]
        : [...named(), ...(name === "kube-apiserver" ? listAssets(name) : []), fromConda("current"), built];
  }
}

function usesOldestKubernetes(): boolean {
  const release = process.env["TWINRUN_KUBERNETES"] ?? "";
  assert(["", "current", "oldest"].includes(release), `TWINRUN_KUBERNETES is current or oldest, not ${release}`);
  return release === "oldest";
}

type Pin = "current" | "oldest" | "helm" | "helm4";

export function readPin(pin: Pin): string {
  return present(parseEnv(readFileSync(join(import.meta.dirname, "conda-forge.env"), "utf8"))[pin], pin);
}

/** Ignores an incomplete set, which would pair untested versions of etcd and the API server. */
function listAssets(name: ProgramName): string[] {
  const directory = process.env["KUBEBUILDER_ASSETS"];
  const isSet =
    directory !== undefined && ["kube-apiserver", "etcd"].every((each) => isExecutable(join(directory, each)));
  return isSet ? [join(directory, name)] : [];
}

/** Finds the Debian packages that build.sh unpacks: containerd, runc, the CNI plugins and busybox. */
export function findDebianRoot(): string | undefined {
  const root = join(cachePath(), "kubernetes/debian");
  return existsSync(root) ? root : undefined;
}

export function requireDebianRoot(): string {
  const root = findDebianRoot();
  if (root === undefined) {
    const remedy = "missing containerd: run make lab-binaries PROGRAMS=debian";
    throw new ProgramsMissing({ code: "ProgramsMissing", names: [] }, remedy);
  }
  return root;
}

/** Environment with the binaries of {@link requireDebianRoot} on the PATH. */
export function debianEnvironment(): NodeJS.ProcessEnv {
  const root = requireDebianRoot();
  return { ...process.env, PATH: `${root}/usr/bin:${root}/usr/sbin:${process.env["PATH"] ?? ""}` };
}

/** Output directory of build.sh. */
const builtDirectory = (): string => join(cachePath(), "kubernetes", readBuiltVersion());

export function readBuiltVersion(): string {
  const text = readFileSync(join(import.meta.dirname, "go.mod"), "utf8");
  return /^(?:require)?\s+k8s[.]io\/kubernetes (v\S+)/m.exec(text)?.[1] ?? "";
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
