/** Adds an interface of this host to a bridge, with iproute2. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { prefetchExecutable } from "./prefetch-executable.ts";

const TIMEOUT_MS = 20_000;

export async function attachToBridge(port: string, bridge: string): Promise<void> {
  const program = (await prefetchExecutable("ip", "/usr/sbin:/usr/bin")) ?? "ip";
  const args = ["link", "set", "dev", port, "master", bridge, "up"];
  await promisify(execFile)(program, args, { timeout: TIMEOUT_MS, killSignal: "SIGKILL" });
}
