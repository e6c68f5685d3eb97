/** Kernel stats of one side's QEMU and engine: CPU time, run queue wait, and QEMU's CPU limit and page faults. */
import { join } from "node:path";
import type { SideStats } from "../api/node-stats.ts";
import { parseSchedstat, type ThreadSchedule } from "../../lib/schedstat.ts";
import type { QemuThreads } from "../../replication/core/engine-totals.ts";
import { splitStat } from "../../platform/linux/linux-process.ts";
import { CpuLimit } from "./cpu-limit.ts";
import { KernelFile } from "./kernel-file.ts";

export type SideProcessStats = Pick<SideStats, "vcpus" | "mainLoop" | "engine" | "limit" | "memory">;

/** Indexes into the result of splitStat. */
const MAJOR_FAULTS = 9;
const START_TIME = 19;

export class SideProcesses {
  readonly #engine: KernelFile;
  #qemu: QemuProcess | undefined;

  constructor(enginePid: number, qemu: QemuThreads | undefined, proc: string) {
    this.#engine = openSchedstat(proc, enginePid, enginePid);
    this.#qemu = qemu === undefined ? undefined : new QemuProcess(qemu, proc);
  }

  read(): SideProcessStats {
    return { engine: readSchedstat(this.#engine), ...this.#qemu?.read() };
  }

  close(): void {
    this.#engine.close();
    this.#qemu?.close();
    this.#qemu = undefined;
  }
}

class QemuProcess {
  readonly #startTime: string;
  readonly #stat: KernelFile;
  readonly #mainLoop: KernelFile;
  readonly #vcpus: readonly KernelFile[];
  readonly #limit: CpuLimit;

  constructor({ pid, startTime, vcpuThreads }: QemuThreads, proc: string) {
    this.#startTime = startTime;
    this.#mainLoop = openSchedstat(proc, pid, pid);
    // Under single-threaded emulation all virtual CPUs name the same thread.
    this.#vcpus = [...new Set(vcpuThreads)].map((tid) => openSchedstat(proc, pid, tid));
    this.#limit = new CpuLimit(pid, proc);
    this.#stat = new KernelFile(join(proc, `${pid}/stat`));
  }

  /** Returns no stats if QEMU has exited or its PID has been reused. */
  read(): SideProcessStats {
    const stat = splitStat(this.#stat.read() ?? "");
    if (stat[START_TIME] !== this.#startTime) {
      return {};
    }
    return {
      vcpus: this.#readVcpus(),
      mainLoop: readSchedstat(this.#mainLoop),
      limit: this.#limit.read(),
      memory: { majorFaultsCount: Number(stat[MAJOR_FAULTS]) },
    };
  }

  close(): void {
    for (const each of [this.#stat, this.#mainLoop, ...this.#vcpus, this.#limit]) {
      each.close();
    }
  }

  /** Undefined if a thread cannot be read, because a partial sum would be lower than the previous one. */
  #readVcpus(): SideStats["vcpus"] {
    const sum = { count: this.#vcpus.length, runMs: 0, waitMs: 0 };
    for (const file of this.#vcpus) {
      const schedule = readSchedstat(file);
      if (schedule === undefined) {
        return undefined;
      }
      sum.runMs += schedule.runMs;
      sum.waitMs += schedule.waitMs;
    }
    return sum.count === 0 ? undefined : sum;
  }
}

const openSchedstat = (proc: string, pid: number, tid: number): KernelFile =>
  new KernelFile(join(proc, `${pid}/task/${tid}/schedstat`));

const readSchedstat = (file: KernelFile): ThreadSchedule | undefined => parseSchedstat(file.read() ?? "");
