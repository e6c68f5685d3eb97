/** The lab's programs have the versions that users get, or docs/reference/compatibility.md lists the difference. */
import { expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { extractVersion, HELM_VERSION, readEtcdImage, readHostPin } from "../../config/release/pins.ts";
import { present } from "../../src/lib/assert.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { readK3sComponents } from "../lab/kubernetes/k3s-components.ts";
import { CONDA_KUBERNETES } from "../lab/kubernetes/program-sources.ts";
import { nodePrograms, type ProgramName, requireDebianRoot, requireProgram } from "../lab/kubernetes/programs.ts";
import { read } from "../repository.ts";

const STAND_IN = "A stand-in";

/** The version that users get, and the one that the lab runs. */
type Versions = Readonly<Record<string, readonly [string, string]>>;

function askVersion(path: string, ...args: readonly string[]): string {
  const { stdout, stderr } = spawnSync(path, args, { encoding: "utf8" });
  return extractVersion(stdout + stderr);
}

const ask = (name: ProgramName, ...args: readonly string[]): string => askVersion(requireProgram(name), ...args);

/** Debian's updates change the rest. */
const minorOf = (version: string): string => version.replace(/[.]\d+$/, "");

/** Twinrun writes their command lines or their configuration, so no row excuses a difference. */
function listDriven(): Versions {
  const [etcd, { containerd, cniPlugins }] = [extractVersion(readEtcdImage()), readK3sComponents()];
  return {
    etcd: [etcd, ask("etcd", "--version")],
    etcdctl: [etcd, ask("etcdctl", "version")],
    helm: [HELM_VERSION, ask("helm", "version")],
    ctr: [containerd, ask("ctr", "--version")],
    bridge: [cniPlugins, ask("bridge")],
  };
}

function listOthers(): Versions {
  const k3s = readK3sComponents();
  const replace = (pin: string): readonly [string, string] => [extractVersion(pin), STAND_IN];
  const kubernetes = (["kube-apiserver", "kubelet", "kube-proxy"] as const).map((name) => ask(name, "--version"));
  return {
    k3s: replace(readHostPin("k3s_version")),
    Kubernetes: [k3s.kubernetes, [...new Set([...kubernetes, ask("kubectl", "version", "--client")])].join()],
    "etcd of Kubernetes": [k3s.etcd, ask("etcd", "--version")],
    containerd: [k3s.containerd, ask("containerd", "--version")],
    runc: [k3s.runc, minorOf(askVersion(join(requireDebianRoot(), "usr/sbin/runc"), "--version"))],
    "kube-router": [k3s.kubeRouter, ask("kube-router", "--version")],
    CoreDNS: [k3s.coreDns, ask("coredns", "-version")],
    flannel: replace(k3s.flannel),
    "local-path": replace(k3s.localPath),
    "Multus's chart": replace(readHostPin("multus_version")),
    KubeVirt: replace(readHostPin("kubevirt")),
    CDI: replace(readHostPin("cdi")),
  };
}

const selectDifferent = (versions: Versions): Versions =>
  Object.fromEntries(Object.entries(versions).filter(([, [shipped, tested]]) => shipped !== tested));

const page = read("docs/reference/compatibility.md").text;

function readListed(): Versions {
  const table = present(/^\| Program \| New servers get .*\n.*\n((?:\|.*\n)+)/m.exec(page)?.[1], "the table");
  const rows = table
    .trim()
    .split("\n")
    .map((row) => row.split("|").map((cell) => cell.trim()));
  return Object.fromEntries(rows.map(([, name = "", shipped = "", tested = ""]) => [name, [shipped, tested]]));
}

describeWith(["etcd", "helm", "bridge", "coredns", ...nodePrograms], import.meta.filename)("the lab's programs", () => {
  test("are the shipped ones where Twinrun writes the command line or the configuration", () => {
    expect(selectDifferent(listDriven())).toEqual({});
  });

  test("otherwise differ exactly as the page says", () => {
    expect(readListed()).toEqual(selectDifferent(listOthers()));
  });
});

test("the oldest Kubernetes in the tests is the oldest that the chart accepts, and the page names it", () => {
  expect(read("charts/twinrun/Chart.yaml").text).toContain(`kubeVersion: ">=${minorOf(CONDA_KUBERNETES.oldest)}.0-0"`);
  expect(page).toContain(CONDA_KUBERNETES.oldest);
});
