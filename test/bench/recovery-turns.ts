/** Switches recovery points on and off for measurements in turns (turns.ts), and reports their overhead. */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import type { Cluster } from "../lab/cluster.ts";
import { configureRecovery, type RecoveryOptions } from "../lab/remote-vault.ts";
import type { Lab } from "../lab/hosts.ts";
import { otherHost, pairHosts } from "../lab/placement.ts";
import { type BenchResult, quantilesOf } from "./row.ts";
import { compareTurns, type TurnSamples } from "./turns.ts";

const timeoutMs = 600_000;

/** Resolves when the guest is protected and its standby sends the points, or without an order when no side records writes. */
export async function switchPoints(cluster: Cluster, guest: string, order: RecoveryOptions | undefined): Promise<void> {
  configureRecovery(cluster.lab, guest, order);
  await cluster.waitFor(
    "the order for recovery points is in force",
    ([view]) => {
      if (view?.primary === undefined || !view.isProtected) {
        return false;
      }
      const { report, recovery } = view.sides[otherHost(view.primary)] ?? {};
      return order === undefined
        ? pairHosts.every((host) => view.sides[host]?.report?.recovery === undefined)
        : report?.recovery?.hasDuty === true && recovery?.state === "current";
    },
    timeoutMs,
  );
}

/**
 * Gives couriers and the vault idle CPU priority. In production they run on other hosts and take no CPU time from the VM.
 */
export function idleSenders(lab: Lab): void {
  const isSender = (pid: number): boolean => /main[/](courier|vault)|qemu-storage-daemon/.test(readCommandLine(pid));
  for (const pid of [...pairHosts, "q" as const].flatMap((host) => lab.listProcesses(host)).filter(isSender)) {
    spawnSync("chrt", ["--all-tasks", "--idle", "--pid", "0", String(pid)]); // It fails for one that has just ended.
    idleSession(pid);
  }
}

/** A kernel with autogroups shares the CPUs between sessions first, and each of these processes has its own. */
function idleSession(pid: number): void {
  try {
    writeFileSync(`/proc/${pid}/autogroup`, "19");
  } catch {
    // The kernel has no autogroups, or the process has ended.
  }
}

function readCommandLine(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, "utf8");
  } catch {
    return ""; // The process has exited since it was listed.
  }
}

/** A result whose target is that points add no more than the noise. */
export function summarizeOverhead(what: string, unit: string, samples: TurnSamples): BenchResult {
  const { added, noise } = compareTurns(samples);
  return {
    row: {
      name: `recovery points: added to the ${what}`,
      unit,
      p50: added,
      target: `≤ the noise of ${noise}`,
      met: added <= noise,
      detail: { with: quantilesOf(samples.with), without: quantilesOf(samples.without) },
    },
    samples,
  };
}
