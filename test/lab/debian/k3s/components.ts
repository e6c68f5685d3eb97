/** The processes of the stand-in for k3s. As in k3s they end together, and the pods keep running. */
import { spawn } from "node:child_process";
import { openSync } from "node:fs";
import { basename, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { managementAddressOf } from "../network.ts";

/** Its output goes to /var/log/NAME.log. */
export function startComponent(program: string, args: readonly string[]): void {
  const log = openSync(`/var/log/${basename(program)}.log`, "a");
  // etcd would tell systemd that k3s is ready, before the API server is.
  const env = { ...process.env, NOTIFY_SOCKET: undefined };
  const child = spawn("setpriv", ["--pdeathsig", "KILL", program, ...args], { env, stdio: ["ignore", log, log] });
  child.once("exit", () => {
    process.stderr.write(`${program} has exited\n`);
    process.exit(1);
  });
}

/** Waits without a limit, as k3s does for its peers. */
export async function retry<T>(poll: () => Promise<T | undefined | false>): Promise<T> {
  for (;;) {
    const result = await poll().catch(() => undefined);
    if (result !== undefined && result !== false) {
      return result;
    }
    await sleep(500);
  }
}

/** Node's arguments for a load balancer on the loopback address, as a k3s agent has. */
export const listBalancerArguments = (): readonly string[] => [
  ...[join(import.meta.dirname, "../../kubernetes/api-balancer.ts"), "127.0.0.1", "6443"],
  ...[managementAddressOf("node-a"), managementAddressOf("node-b")],
];
