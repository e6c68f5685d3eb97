/**
 * CPU limit and throttled time of one process. A limit may be set on any ancestor cgroup (Kubernetes sets one on the
 * pod). It may change, and the process may be moved to another cgroup.
 */
import { join } from "node:path";
import type { SideStats } from "../api/node-stats.ts";
import { type CpuGroups, findCpuGroups } from "./cpu-group.ts";
import { KernelFile } from "./kernel-file.ts";

export class CpuLimit {
  readonly #pid: number;
  readonly #proc: string;
  readonly #membership: KernelFile;
  #lastMembership: string | undefined;
  #groups: readonly GroupLimit[] = [];
  #throttledMs = 0;

  constructor(pid: number, proc: string) {
    this.#pid = pid;
    this.#proc = proc;
    this.#membership = new KernelFile(join(proc, `${pid}/cgroup`));
  }

  /** `throttledMs` counts from the first reading, and `cores` is the tightest limit. Undefined if the group cannot be read. */
  read(): SideStats["limit"] {
    this.#refreshGroups();
    if (this.#groups.length === 0) {
      return undefined;
    }
    let cores = Infinity;
    for (const group of this.#groups) {
      const reading = group.read();
      cores = Math.min(cores, reading.cores ?? Infinity);
      this.#throttledMs += reading.throttledDeltaMs;
    }
    return { throttledMs: this.#throttledMs, cores: cores === Infinity ? undefined : cores };
  }

  close(): void {
    this.#membership.close();
    this.#closeGroups();
  }

  #refreshGroups(): void {
    const membership = this.#membership.read();
    if (membership !== this.#lastMembership) {
      this.#lastMembership = membership;
      this.#closeGroups();
      const found = findCpuGroups(this.#pid, membership ?? "", this.#proc);
      this.#groups = found?.directories.map((directory) => new GroupLimit(directory, found.version)) ?? [];
    }
  }

  #closeGroups(): void {
    for (const group of this.#groups) {
      group.close();
    }
    this.#groups = [];
  }
}

/** File names and units by cgroup version. Quota and period are in microseconds; version 2 has both in one file. */
const FORMATS = {
  1: { quota: "cpu.cfs_quota_us", period: "cpu.cfs_period_us", throttled: /^throttled_time (\d+)$/m, perMs: 1e6 },
  2: { quota: "cpu.max", period: undefined, throttled: /^throttled_usec (\d+)$/m, perMs: 1e3 },
} as const;

class GroupLimit {
  readonly #format: (typeof FORMATS)[CpuGroups["version"]];
  readonly #quota: KernelFile;
  readonly #period: KernelFile | undefined;
  readonly #stat: KernelFile;
  #throttled: number;
  #wasLimited = false;

  constructor(directory: string, version: CpuGroups["version"]) {
    this.#format = FORMATS[version];
    this.#quota = new KernelFile(join(directory, this.#format.quota));
    this.#period = this.#format.period === undefined ? undefined : new KernelFile(join(directory, this.#format.period));
    this.#stat = new KernelFile(join(directory, "cpu.stat"));
    this.#throttled = this.#stat.readNumber(this.#format.throttled) ?? 0;
  }

  /** `throttledDeltaMs` is the throttled time since the previous reading. */
  read(): { readonly cores: number | undefined; readonly throttledDeltaMs: number } {
    const cores = this.#readCores();
    const before = this.#throttled;
    // Reading cpu.stat makes the kernel sum all descendants, which is wasted on a group without a limit.
    if (cores !== undefined || this.#wasLimited) {
      this.#throttled = this.#stat.readNumber(this.#format.throttled) ?? before;
    }
    this.#wasLimited = cores !== undefined;
    return { cores, throttledDeltaMs: Math.max(0, this.#throttled - before) / this.#format.perMs };
  }

  close(): void {
    this.#quota.close();
    this.#period?.close();
    this.#stat.close();
  }

  /** Undefined without a limit, for which version 1 writes -1 and version 2 "max". */
  #readCores(): number | undefined {
    const [, quota, inlinePeriod] = /^(\d+)(?: (\d+))?/.exec(this.#quota.read() ?? "") ?? [];
    const period = quota === undefined ? undefined : (inlinePeriod ?? this.#period?.readNumber(/^(\d+)/));
    return period === undefined ? undefined : Number(quota) / Number(period);
  }
}
