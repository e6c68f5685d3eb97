/**
 * Gives the agent's pod the CPU weight of one CPU for the agent and one for each engine.
 *
 * The kubelet derives the weight from the pod's request, whatever the number of VMs. On a saturated node a busy engine would then
 * miss its heartbeats, and its peer would fail over. A request of that size would keep other pods off the node although most
 * engines are idle; a weight costs nothing while they are.
 */
import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { findCpuGroups } from "../monitoring/agent/cpu-group.ts";
import { parsePodUid, readProcText } from "../platform/linux/linux-process.ts";
import type { Log } from "../platform/telemetry/log.ts";

/** By cgroup version. */
const WEIGHTS = {
  1: { file: "cpu.shares", perCpu: 1024, max: 262_144 },
  2: { file: "cpu.weight", perCpu: 100, max: 10_000 },
} as const;

export class CpuWeight {
  readonly #log: Pick<Log, "warn">;
  /** Undefined outside a pod, where the engines share a cgroup with their VMs, and after a failure. */
  #target: ((typeof WEIGHTS)[1 | 2] & { readonly path: string }) | undefined;

  constructor(log: Pick<Log, "warn">, proc = "/proc") {
    this.#log = log;
    const groups = findCpuGroups(process.pid, readProcText(`${proc}/self/cgroup`) ?? "", proc);
    const pod = groups?.directories.find((directory) => parsePodUid(`${basename(directory)}/`) !== undefined);
    if (groups !== undefined && pod !== undefined) {
      this.#target = { ...WEIGHTS[groups.version], path: join(pod, WEIGHTS[groups.version].file) };
    }
  }

  /** Never lowers the weight, which may come from a large request. Call it regularly: systemd resets it when it reloads. */
  raiseFor(engineCount: number): void {
    if (this.#target === undefined) {
      return;
    }
    const { path, perCpu, max } = this.#target;
    const weight = Math.min(max, perCpu * (1 + engineCount));
    try {
      if (engineCount > 0 && Number(readProcText(path)) < weight) {
        writeFileSync(path, String(weight));
      }
    } catch (error) {
      this.#target = undefined;
      this.#log.warn({ error }, "cannot raise the engines' CPU weight: raise agent.resources.requests.cpu instead");
    }
  }
}
