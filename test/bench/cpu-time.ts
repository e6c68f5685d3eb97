/** CPU usage of the host during a measurement. It explains a result, and shows whether other processes disturbed it. */
import { readdirSync, readFileSync } from "node:fs";
import { present } from "../../src/lib/assert.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { HostName, Lab } from "../lab/hosts.ts";

const hosts: readonly HostName[] = ["a", "b", "q", "c"];
/** Unit of the times in /proc/PID/stat and /proc/stat. */
const ticksPerSecond = 100;

type Reading = { readonly atMs: number; readonly busySeconds: number; readonly byPid: ReadonlyMap<number, Process> };
type Process = { readonly name: string; readonly seconds: number };

/** Percent of one core, by host and program; `others` is what ran outside of the lab. */
export type CpuShares = Readonly<Record<string, number>>;

/** Starts measuring, and returns the function that stops it. Processes that exit in between are missed. */
export function startCpuMeter(lab: Lab): () => CpuShares {
  const before = readAll(lab);
  return () => {
    const after = readAll(lab);
    const seconds = (after.atMs - before.atMs) / 1000;
    const percent = (used: number): number => round((100 * used) / seconds);
    const shares: Record<string, number> = {};
    let inLabSeconds = 0;
    for (const [pid, { name, seconds: total }] of after.byPid) {
      const used = total - (before.byPid.get(pid)?.seconds ?? 0);
      inLabSeconds += used;
      shares[name] = round((shares[name] ?? 0) + percent(used));
    }
    return { ...shares, others: Math.max(0, percent(after.busySeconds - before.busySeconds - inLabSeconds)) };
  };
}

export function readCpuSeconds(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
}

/** Memory of a process as /proc/PID/status has it. `RssAnon` is without the files that it shares, such as Node's program. */
export function readMebibytes(pid: number, field: "VmRSS" | "VmHWM" | "RssAnon"): number {
  const line = new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(readFileSync(`/proc/${pid}/status`, "utf8"));
  return round(Number(present(line?.[1], `${field} of ${pid}`)) / 1024);
}

/** The CPU time of the threads that a process has now, to the microsecond instead of the tick. */
export function readThreadsMs(pid: number): number {
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + readThreadMs(pid, Number(thread)), 0);
}

/** The CPU time of one thread, by default the main thread. */
export const readThreadMs = (pid: number, thread = pid): number =>
  Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8")) / 1e6;

function readAll(lab: Lab): Reading {
  const byPid = new Map<number, Process>();
  for (const host of hosts) {
    for (const pid of lab.listProcesses(host)) {
      try {
        byPid.set(pid, { name: `${host} ${nameOf(pid)}`, seconds: readCpuSeconds(pid) });
      } catch {
        // The process has exited since it was listed.
      }
    }
  }
  return { atMs: performance.now(), busySeconds: readBusySeconds(), byPid };
}

function nameOf(pid: number): string {
  const words = readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0");
  const script = words.find((word) => word.endsWith(".ts"));
  return (script ?? words[0] ?? "").replace(/^.*[/]/, "").replace(/[.]ts$/, "");
}

function readBusySeconds(): number {
  // user nice system idle iowait irq softirq steal; guest time is in user already.
  const [, user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0, steal = 0] =
    readFileSync("/proc/stat", "utf8").slice(0, 200).split("\n")[0]?.split(/\s+/).map(Number) ?? [];
  return (user + nice + system + irq + softirq + steal) / ticksPerSecond;
}
