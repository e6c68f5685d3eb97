/** build.sh and programs.ts agree on where Kubernetes comes from. The programs and micromamba are empty stand-ins. */
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { findPrograms, readBuiltVersion, readPin } from "./lab/kubernetes/programs.ts";

let directory = "";

function writeProgram(name: string, script = ""): void {
  const path = join(directory, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
}

/** The folder of the API server, or undefined if build.sh fails. */
function provide(settings: NodeJS.ProcessEnv = {}): string | undefined {
  const env = { PATH: `${directory}/bin:/usr/bin:/bin`, TWINRUN_CACHE: directory, ...settings };
  const script = join(import.meta.dirname, "lab/kubernetes/build.sh");
  const { status, stdout } = spawnSync("bash", [script, "kube-apiserver"], { env, encoding: "utf8" });
  if (status !== 0) {
    return undefined;
  }
  jest.replaceProperty(process, "env", env);
  expect(findPrograms(["kube-apiserver"]).get("kube-apiserver")).toBe(`${stdout.trim()}/kube-apiserver`);
  return stdout.trim().slice(directory.length + 1);
}

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-sources-"));
  writeProgram(`kubernetes/${readBuiltVersion()}/kube-apiserver`);
  writeProgram("bin/micromamba", 'while [ "$1" != --prefix ]; do shift; done; install -D "$0" "$2/bin/kube-apiserver"');
});

afterEach(() => {
  jest.restoreAllMocks();
  rmSync(directory, { recursive: true });
});

test.each([
  ["current", "own"],
  ["oldest", "own/oldest"],
] as const)("the %s Kubernetes comes from the named directory, else from conda-forge", (release, own) => {
  writeProgram("own/helm");
  const settings = { TWINRUN_KUBERNETES: release, TWINRUN_KUBERNETES_DIR: join(directory, "own") };
  expect(provide(settings)).toBe(`kubernetes/conda-forge/${readPin(release)}`);
  writeProgram(`${own}/kube-apiserver`);
  expect(provide(settings)).toBe(own);
});

test("without conda-forge the build is used, but never in place of the oldest Kubernetes", () => {
  writeProgram("bin/micromamba", "exit 1");
  expect(provide()).toBe(`kubernetes/${readBuiltVersion()}`);
  expect(provide({ TWINRUN_KUBERNETES: "oldest" })).toBeUndefined();
});

test("invalid settings are rejected", () => {
  const settings = { TWINRUN_KUBERNETES_DIR: join(directory, "own") };
  expect(provide({ TWINRUN_KUBERNETES: "older" })).toBeUndefined();
  expect(provide(settings)).toBeUndefined();
  writeProgram("own/kubelet");
  expect(provide(settings)).toBeUndefined();
});

test("the oldest Kubernetes is the oldest that the chart accepts", () => {
  const chart = readFileSync(join(import.meta.dirname, "../charts/twinrun/Chart.yaml"), "utf8");
  expect(chart).toContain(`kubeVersion: ">=${readPin("oldest").replace(/\d+$/, "0")}-0"`);
});
