/**
 * Gives the agent's pod the CPU weight of a request of 400m, and 250m more for each engine.
 *
 * The kubelet derives the weight from the pod's request, whatever the number of VMs. On a saturated node a busy engine would then
 * miss its heartbeats, and its peer would fail over. The weight must stay small all the same: from Kubernetes 1.36 on, the kubelet
 * reports it as the pod's actual request, and the scheduler keeps that much free.
 */
import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { findCpuGroups } from "../monitoring/agent/cpu-group.ts";
import { parsePodUid, readProcText } from "../platform/linux/linux-process.ts";
import type { Log } from "../platform/telemetry/log.ts";

const BASE_MILLICORES = 400;
const ENGINE_MILLICORES = 250;
const SHARES_MAX = 262_144;

/** By cgroup version, with the kubelet's conversion from CPU shares. */
const WEIGHTS = {
  1: { file: "cpu.shares", fromShares: (shares: number): number => shares },
  2: {
    file: "cpu.weight",
    fromShares: (shares: number): number => 1 + Math.floor(((shares - 2) * 9999) / (SHARES_MAX - 2)),
  },
} as const;

export class CpuWeight {
  readonly #log: Pick<Log, "warn">;
  /** Undefined outside a pod, where the engines share a cgroup with their VMs, and after a failure. */
  #target: ((typeof WEIGHTS)[1 | 2] & { readonly path: string }) | undefined;
  /** The last weight that the kubelet or systemd has set, and the last one of this agent. */
  #requested = 0;
  #written: number | undefined;

  constructor(log: Pick<Log, "warn">, proc = "/proc") {
    this.#log = log;
    const groups = findCpuGroups(process.pid, readProcText(`${proc}/self/cgroup`) ?? "", proc);
    const pod = groups?.directories.find((directory) => parsePodUid(`${basename(directory)}/`) !== undefined);
    if (groups !== undefined && pod !== undefined) {
      this.#target = { ...WEIGHTS[groups.version], path: join(pod, WEIGHTS[groups.version].file) };
    }
  }

  /** Stays at or above the weight of the pod's request. Call it regularly: systemd resets it when it reloads. */
  adjustFor(engineCount: number): void {
    if (this.#target === undefined) {
      return;
    }
    const { path, fromShares } = this.#target;
    const shares = Math.floor(((BASE_MILLICORES + ENGINE_MILLICORES * engineCount) * 1024) / 1000);
    const current = Number(readProcText(path) ?? 0);
    this.#requested = current === this.#written ? this.#requested : current;
    const weight = Math.max(this.#requested, engineCount === 0 ? 0 : fromShares(Math.min(shares, SHARES_MAX)));
    try {
      if (current !== weight) {
        writeFileSync(path, String(weight));
        this.#written = weight;
      }
    } catch (error) {
      this.#target = undefined;
      this.#log.warn({ error }, "cannot raise the engines' CPU weight: raise agent.resources.requests.cpu instead");
    }
  }
}
