/** `make kind` with fake programs, which record their calls. The PATH has no real Docker, kind, kubectl, Helm or curl. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { parseCommandLine } from "../../src/ui/cli/command-line.ts";
import { CONDA_KUBERNETES } from "../lab/kubernetes/program-sources.ts";
import { optionalParts, templateChart } from "./chart.ts";

const root = join(import.meta.dirname, "../..");
/** Like the real programs, the fakes refuse to create a cluster or network twice, and to remove a network that is in use. */
const fakes = {
  docker: `case "$1 $2" in
    "info "*) echo linux/x86_64 ;;
    "network create") mkdir "$HOME/network" ;;
    "network inspect") [ -e "$HOME/network" ] ;;
    "network rm") [ ! -e "$HOME/cluster" ] && rm -r "$HOME/network" ;;
  esac`,
  kind: `case $1 in
    version) echo "kind \${KIND:-v0.32.0} go1.26.3 linux/amd64" ;;
    create) mkdir "$HOME/cluster" ;;
    delete) rm -rf "$HOME/cluster" ;;
    get) echo node-a node-b ;;
    export) [ -e "$HOME/cluster" ] && echo log >"$3/nodes.log" ;;
  esac`,
  kubectl: `if [ "$*" = "apply --filename -" ]; then cat >>"$HOME/applied"; fi`,
  curl: `case $* in *stable.txt) echo v1.10.0 ;; esac`,
  helm: "",
  make: `echo "$KUBECONFIG" >"$HOME/used"`,
};

let home = "";
const read = (name: string): string => (existsSync(join(home, name)) ? readFileSync(join(home, name), "utf8") : "");
const listLeftovers = (): string[] => ["cluster", "network"].filter((name) => existsSync(join(home, name)));
const findCall = (start: string): string[] =>
  present(new RegExp(`^${start}.*`, "m").exec(read("calls")), start)[0].split(" ");

/** Calls that match the shell pattern FAIL exit with 1. */
function run(command: readonly string[], settings: NodeJS.ProcessEnv): { status: number | null; output: string } {
  const env = { HOME: home, PATH: join(home, "bin"), ...settings };
  const { status, stdout, stderr } = spawnSync(command[0] ?? "", command.slice(1), { env, encoding: "utf8" });
  return { status, output: stdout + stderr };
}
const runKind = (settings: NodeJS.ProcessEnv = {}): ReturnType<typeof run> =>
  run(["/bin/bash", join(home, "config/kind/run.sh")], settings);
const runSuite = (settings: NodeJS.ProcessEnv): ReturnType<typeof run> =>
  run([process.execPath, join(root, "test/acceptance/main.ts")], settings);

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), "twinrun-kind-"));
  mkdirSync(join(home, "bin"));
  for (const path of ["config/kind", "charts/twinrun/Chart.yaml"]) {
    cpSync(join(root, path), join(home, path), { recursive: true });
  }
  for (const name of ["cat", "dirname", "flock", "ln", "mkdir", "rm", "sed", "sh"]) {
    symlinkSync(`/usr/bin/${name}`, join(home, "bin", name));
  }
  for (const [name, script] of Object.entries(fakes)) {
    const record = `echo "${name} $*" >>"$HOME/calls"\ncase "${name} $*" in $FAIL) exit 1 ;; esac`;
    writeFileSync(join(home, "bin", name), `#!/bin/sh\n${record}\n${script}\n`, { mode: 0o755 });
  }
});

afterEach(() => {
  rmSync(home, { recursive: true });
});

test("a run uses its own kubeconfig, replaces the cluster of an earlier run, and leaves nothing", () => {
  expect(runKind({ KEEP: "1" }).status).toBe(0);
  expect(listLeftovers()).toEqual(["cluster", "network"]);
  expect(runKind({ KUBECONFIG: join(home, "production") }).status).toBe(0);
  expect(read("used")).toBe(`${home}/build/kind/kubeconfig\n`);
  expect(listLeftovers()).toEqual([]);
});

test.each(["docker network connect*", "kubectl wait*", "make*"])("a failure of %s leaves only logs", (FAIL) => {
  expect(runKind({ FAIL })).toEqual({ status: 1, output: expect.stringContaining("see build/logs") });
  expect(read("build/logs/kind/nodes.log")).toBe("log\n");
  expect(listLeftovers()).toEqual([]);
});

test("a second run does not delete the cluster of a run in progress", () => {
  mkdirSync(join(home, "cluster"));
  const command = ["/usr/bin/flock", join(home, "kind.lock"), "/bin/bash", join(home, "config/kind/run.sh")];
  expect(run(command, { TWINRUN_CACHE: home })).toEqual({ status: 1, output: expect.stringContaining("another run") });
  expect(listLeftovers()).toEqual(["cluster"]);
});

test("a missing Docker is named", () => {
  rmSync(join(home, "bin/docker"));
  expect(runKind()).toEqual({ status: 1, output: expect.stringContaining("docker is not on the PATH") });
});

test.each([
  [{ FAIL: "docker info*" }, "the Docker engine does not respond"],
  [{ KIND: "v0.26.0" }, "install v0.31 or later"],
  [{ KUBEVIRT: "v1.3.1" }, "KUBEVIRT is v1.3.1"],
  [{ KUBEVIRT: "1.9" }, "KUBEVIRT is 1.9"],
  [{ FAIL: "curl*stable.txt" }, "cannot look up the newest KubeVirt"],
  [{ KUBEVIRT: "v1.9.99", FAIL: "curl*v1.9.99*" }, "cannot download KubeVirt v1.9.99"],
])("%j is refused before anything is built", (settings, message) => {
  expect(runKind(settings)).toEqual({ status: 1, output: expect.stringContaining(message) });
  expect(read("calls")).not.toMatch(/^(docker build|kind create|kind delete)/m);
});

test("the oldest KubeVirt runs on the oldest Kubernetes", () => {
  expect(runKind({ KUBEVIRT: "oldest" }).status).toBe(0);
  expect(read("calls")).toContain("/v1.4.1/kubevirt-operator.yaml");
  expect(read("calls")).toContain(`kindest/node:v${CONDA_KUBERNETES.oldest.replace(/\d+$/, "")}`);
});

test.each([
  [{}, false],
  [{ FAIL: "docker exec*/dev/kvm" }, true],
  [{ TWINRUN_ACCELERATOR: "tcg" }, true],
])("with %j, useEmulation is %s", (settings, isEmulated) => {
  expect(runKind(settings).status).toBe(0);
  expect(read("applied")).toContain(`useEmulation: ${isEmulated}`);
});

test("the chart and the sample use exactly the images that are loaded, and a failure is reported with its cause", () => {
  expect(runKind().status).toBe(0);
  const IMAGE_REGISTRY = findCall("make").at(-1)?.split("=")[1];
  // Applying the sample fails only after the fake has read it.
  writeFileSync(join(home, "bin/kubectl"), "\ncase $1 in apply) exit 1 ;; esac\n", { flag: "a" });
  const { status, output } = runSuite({ IMAGE_REGISTRY, CASES: "install,switchover,failover,snapshot" });
  expect(status).toBe(1);
  expect(output.split("\nCases\n")[1]?.split("\n").slice(0, 4)).toEqual([
    expect.stringMatching(/install +passed/),
    expect.stringMatching(/switchover +FAILED .* kubectl apply .* exit status 1/),
    expect.stringMatching(/failover +FAILED/),
    expect.stringMatching(/snapshot +skipped .* dataVolumeTemplates/),
  ]);
  expect(() => parseCommandLine(findCall("kubectl twinrun support-bundle").slice(2))).not.toThrow();

  const chart = templateChart({ vault: optionalParts.vault }, "--set", findCall("helm install").at(-1) ?? "");
  const listImages = (text: string): Set<string> => new Set(text.match(/[\w./-]+\/twinrun[\w-]*:\d[\w.-]*/g));
  const loaded = listImages(findCall("kind load").join(" "));
  expect(listImages(chart.stdout)).toEqual(loaded);
  expect([...listImages(read("applied"))]).toEqual([[...loaded][0]]);
});

test("the suite changes neither an installation nor a VM that it has not created", () => {
  const replies = `case "$1 $2" in "get deployments") echo '{"items":[{}]}' ;; "get protectedvm" | "get crd") echo {} ;; esac`;
  writeFileSync(join(home, "bin/kubectl"), `\n${replies}\n`, { flag: "a" });
  expect(runSuite({})).toEqual({ status: 1, output: expect.stringContaining("VM counter exists without the label") });
  expect(read("calls")).not.toMatch(/^(?!kubectl get|kubectl twinrun support-bundle|helm list)./m);
}, 60_000);

test.each([{ CASES: "swichover" }, { SWITCHOVERS: "0" }, { ADDRESS: "10.77.0.60" }, { GUEST: "package.json" }])(
  "the suite refuses %j before it contacts the cluster",
  (settings) => {
    expect(runSuite(settings)).toEqual({ status: 2, output: expect.stringContaining(Object.keys(settings).join()) });
    expect(read("calls")).toBe("");
  },
);
