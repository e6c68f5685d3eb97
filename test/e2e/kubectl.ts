/** Helpers that run kubectl as a cluster user. */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { once } from "node:events";
import { dirname, join } from "node:path";
import type { Readable } from "node:stream";
import { present } from "../../src/lib/assert.ts";
import { collectOutput } from "../lab/command-output.ts";
import { requirePrograms } from "../lab/kubernetes/programs.ts";
import { type Installation, type Platform, tenantNamespace } from "./platform.ts";

/** Returns the command's output, or rejects with its error output. */
export function kubectl({ kubeconfigPath }: Installation, ...command: readonly string[]): Promise<string> {
  const program = present(requirePrograms(["kubectl"]).get("kubectl"), "kubectl");
  const args = ["--kubeconfig", kubeconfigPath, ...command];
  return collectOutput(spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] }), ["kubectl", ...command], "here");
}

const plugin = join(import.meta.dirname, "../../src/main/kubectl-twinrun.sh");

/** `kubectl twinrun` as a person types it. */
export function spawnTwinrun(
  { lab }: Platform,
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
): ChildProcessByStdio<null, Readable, Readable> {
  const env = { ...process.env, KUBECONFIG: lab.kubeconfigPath, ...environment };
  return spawn(plugin, args, { env, stdio: ["ignore", "pipe", "pipe"] });
}

/** Returns the command's output, or rejects with its error output. */
export function twinrun(platform: Platform, ...args: readonly string[]): Promise<string> {
  return collectOutput(spawnTwinrun(platform, args), ["kubectl", "twinrun", ...args], "here");
}

/** `kubectl twinrun install`, with the lab's Helm. The output has both streams. */
export async function runInstall(
  platform: Platform,
  ...args: readonly string[]
): Promise<{ readonly status: number | null; readonly output: string }> {
  const helm = present(requirePrograms(["helm"]).get("helm"), "helm");
  const child = spawnTwinrun(platform, ["install", ...args], { PATH: `${dirname(helm)}:${process.env["PATH"] ?? ""}` });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream
      .setEncoding("utf8")
      .on("data", (text: string) => (output += text))
      .pipe(process.stderr, { end: false });
  }
  await once(child, "close");
  return { status: child.exitCode, output };
}

/** Forces a node to own the guest, even with stale disks. Returns the exit status, which is 3 for a refusal. */
export async function forceOwner(
  platform: Platform,
  guest: string,
  node: string,
  reason: string,
): Promise<number | null> {
  const flags = ["--force-owner", node, "--reason", reason, "--yes", "--namespace", tenantNamespace];
  const child = spawnTwinrun(platform, ["failover", guest, ...flags]);
  child.stdout.resume();
  child.stderr.pipe(process.stderr);
  await once(child, "close");
  return child.exitCode;
}
