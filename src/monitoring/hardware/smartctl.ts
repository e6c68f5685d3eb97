/** Runs smartctl, even in a container or with a stalled root disk. */
import { execFile } from "node:child_process";
import { access } from "node:fs/promises";
import { join } from "node:path";
import { prefetchExecutable } from "../../platform/linux/prefetch-executable.ts";

/** Resolves with the output of smartctl; empty if it is not installed or timed out. */
export type RunSmartctl = (args: readonly string[]) => Promise<string>;

const TIMEOUT_MS = 20_000;

export async function runSmartctl(
  args: readonly string[],
  { searchPath = process.env["PATH"] ?? "", hostRoot = "/proc/1/root" } = {},
): Promise<string> {
  const found: string[] = [];
  for (const arg of args) {
    found.push(arg.startsWith("/dev/") ? await findDevice(arg, hostRoot) : arg);
  }
  const executable = await prefetchExecutable("smartctl", searchPath);
  if (executable === undefined) {
    return "";
  }
  return new Promise((resolve) => {
    execFile(executable, found, { timeout: TIMEOUT_MS, killSignal: "SIGKILL" }, (_error, stdout) => {
      resolve(stdout);
    });
  });
}

const succeeds = (work: Promise<unknown>): Promise<boolean> =>
  work.then(
    () => true,
    () => false,
  );

/** The /dev of a privileged container is a copy from its start, and lacks a disk that was plugged in later. */
const findDevice = async (path: string, hostRoot: string): Promise<string> =>
  (await succeeds(access(path))) ? path : join(hostRoot, path);
