/** Client host of a lab, attached only to the guest network `lan`. */
import { type ChildProcess, spawn } from "node:child_process";
import { collectOutput } from "../command-output.ts";
import type { SpawnOptions } from "../hosts.ts";

export class LabClient {
  readonly #namespace: string;
  readonly #children = new Set<ChildProcess>();

  constructor(namespace: string) {
    this.#namespace = namespace;
  }

  /** Same interface as the hosts of test/lab/hosts.ts. */
  spawn(_host: "c", command: readonly string[], options: SpawnOptions = {}): ChildProcess {
    const child = spawn("ip", ["netns", "exec", this.#namespace, ...command], {
      detached: true,
      stdio: options.stdio ?? ["ignore", "pipe", "pipe"],
      env: { ...process.env, ...options.environment },
    });
    this.#children.add(child);
    return child.once("exit", () => this.#children.delete(child));
  }

  /** Kills its processes and flushes its ARP cache: the next VM may have the same IP address with another MAC address. */
  async reset(): Promise<void> {
    this.#children.forEach((child) => child.kill("SIGKILL"));
    await this.execute("c", ["ip", "neighbour", "flush", "all"]);
  }

  /** Runs a command. Returns stdout, or throws with stderr. */
  execute(host: "c", command: readonly string[]): Promise<string> {
    return collectOutput(this.spawn(host, command), command, "the client");
  }
}
