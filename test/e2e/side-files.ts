/** Access to the files in a side's pod from the host, on which the lab's nodes run. */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { qemuEnvironment } from "../../src/api/vmi-contract.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { diskPathOf, podPaths } from "../lab/kubernetes/kubevirt/vmi.ts";

/** The QEMU that is a side of the guest on this node. */
export function qemuOf(guest: string, node: string): number {
  const isQemu = (pid: string): boolean => {
    try {
      const environment = readFileSync(`/proc/${pid}/environ`, "utf8").split("\0");
      return (
        environment.includes(`${qemuEnvironment.guest}=${guest}`) &&
        environment.includes(`${qemuEnvironment.node}=${node}`) &&
        readFileSync(`/proc/${pid}/comm`, "utf8").startsWith("qemu-")
      );
    } catch {
      return false; // It has ended, or belongs to the kernel.
    }
  };
  const pid = readdirSync("/proc").find((entry) => /^\d+$/.test(entry) && isQemu(entry));
  return Number(present(pid, `a QEMU of ${guest} on ${node}`));
}

/** The root of its pod. */
export const rootOf = (guest: string, node: string): string => `/proc/${qemuOf(guest, node)}/root`;

/** The path of the guest's disk on a volume. */
export const diskOf = (guest: string, node: string, volume = "disk"): string =>
  `${rootOf(guest, node)}${diskPathOf(volume)}`;

const serialName = "virt-serial0-log";
const readyLine = "twinrun: guest ready";
const pollMs = 10;

/** The serial console output of one side. Kernel messages need a guest with `isVerbose`. */
export class SerialLog {
  readonly #path: string;
  readonly #startOffset: number;

  /** Skips the output so far. */
  constructor(guest: string, node: string) {
    const root = `${rootOf(guest, node)}${podPaths.private}`;
    const path = readdirSync(root)
      .map((name) => `${root}/${name}/${serialName}`)
      .find((each) => existsSync(each));
    this.#path = present(path, `a serial log of ${guest} on ${node}`);
    this.#startOffset = statSync(this.#path).size;
  }

  read(): string {
    return readFileSync(this.#path, "latin1").slice(this.#startOffset);
  }

  /** Resolves when the guest's kernel prints its first line. */
  waitForKernel(timeoutMs: number): Promise<void> {
    return this.#waitFor("Linux version", timeoutMs);
  }

  /** Resolves when the guest's services are up. */
  waitForServices(timeoutMs: number): Promise<void> {
    return this.#waitFor(readyLine, timeoutMs);
  }

  async #waitFor(text: string, timeoutMs: number): Promise<void> {
    const deadlineMs = Date.now() + timeoutMs;
    while (!this.read().includes(text)) {
      assert(Date.now() < deadlineMs, `the guest prints "${text}" within ${timeoutMs} ms; its output: ${this.read()}`);
      await sleep(pollMs);
    }
  }
}
