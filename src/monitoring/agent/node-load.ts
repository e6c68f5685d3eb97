/** Node load: the CPU count, and pressure stall information for CPU, I/O and memory. */
import { availableParallelism } from "node:os";
import { join } from "node:path";
import type { NodeStats } from "../api/node-stats.ts";
import { KernelFile } from "./kernel-file.ts";

const RESOURCES = ["cpu", "io", "memory"] as const;

export class NodeLoad {
  readonly #pressure: readonly KernelFile[];
  readonly #online: KernelFile;

  constructor(proc: string, sys: string) {
    this.#pressure = RESOURCES.map((resource) => new KernelFile(join(proc, "pressure", resource)));
    this.#online = new KernelFile(join(sys, "devices/system/cpu/online"));
  }

  /**
   * Counts the node's CPUs. The count from Node.js is only a fallback, because it is capped at the limit of the agent's pod.
   */
  countCores(): number {
    const ranges = [...(this.#online.read() ?? "").matchAll(/(\d+)(?:-(\d+))?/g)];
    const count = ranges.reduce((sum, [, first, last = first]) => sum + Number(last) - Number(first) + 1, 0);
    return count === 0 ? availableParallelism() : count;
  }

  /** Undefined on a kernel without pressure stall information. */
  readPressure(): NodeStats["pressure"] {
    const [cpu, io, memory] = this.#pressure.map((file) => file.readNumber(/^some .*total=(\d+)/));
    return cpu === undefined || io === undefined || memory === undefined
      ? undefined
      : { cpuMs: cpu / 1000, ioMs: io / 1000, memoryMs: memory / 1000 };
  }

  /** Lists the share of the last minute, 0 to 1, in which some task waited for each resource. */
  listRatios(): readonly { readonly resource: string; readonly ratio: number }[] {
    return RESOURCES.flatMap((resource, index) => {
      const percent = this.#pressure[index]?.readNumber(/^some .*avg60=([\d.]+)/);
      return percent === undefined ? [] : [{ resource, ratio: percent / 100 }];
    });
  }

  close(): void {
    for (const file of [...this.#pressure, this.#online]) {
      file.close();
    }
  }
}
