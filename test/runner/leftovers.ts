/**
 * Leak detection after a test run: its remaining processes, and orphaned namespaces, loop devices and QEMUs.
 *
 * The run's processes are identified by an inherited environment variable. QEMU gets its environment from the agent
 * instead. That names the run directory, and a QEMU whose run directory is gone is an orphan.
 */
import { existsSync, globSync, readFileSync, readdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

export const runMarker = "TWINRUN_TEST_RUN";
const runDirectory = "TWINRUN_RUN_DIRECTORY";

const graceMs = 5_000;

/** Lists the current leftovers, one line each. */
export const listCurrentLeftovers = (run: string): string[] => [
  ...listProcesses(run),
  ...listNamespaces(),
  ...listLoopDevices(),
];

/** Lists the leftovers after a grace period, except those that existed `before` the run. */
export async function listLeftovers(run: string, before: readonly string[]): Promise<readonly string[]> {
  const deadlineMs = Date.now() + graceMs;
  for (;;) {
    const left = listCurrentLeftovers(run).filter((line) => !before.includes(line));
    if (left.length === 0 || Date.now() > deadlineMs) {
      return left;
    }
    await sleep(250);
  }
}

/** Kills the processes of an interrupted run. An orphaned worker would otherwise finish its test first. */
export function killProcesses(run: string): void {
  for (const pid of listPids((environment) => belongsToRun(environment, run))) {
    try {
      process.kill(pid, "SIGKILL");
    } catch {
      // It has already exited.
    }
  }
}

function listProcesses(run: string): string[] {
  const isLeftover = (environment: readonly string[]): boolean => {
    const directory = environment.find((entry) => entry.startsWith(`${runDirectory}=`))?.split("=")[1];
    return belongsToRun(environment, run) || (directory !== undefined && !existsSync(directory));
  };
  return listPids(isLeftover).map(
    (pid) => `process ${pid}: ${readLines(`/proc/${pid}/cmdline`).join(" ").slice(0, 150)}`,
  );
}

const belongsToRun = (environment: readonly string[], run: string): boolean =>
  environment.includes(`${runMarker}=${run}`);

const listPids = (matches: (environment: readonly string[]) => boolean): readonly number[] =>
  readdirSync("/proc")
    .filter((name) => /^[0-9]+$/.test(name) && Number(name) !== process.pid)
    .filter((pid) => matches(readLines(`/proc/${pid}/environ`)))
    .map(Number);

/** Namespaces of labs and of control planes are named after the process that created them (test/lab/hosts.ts). */
function listNamespaces(): string[] {
  const names = existsSync("/run/netns") ? readdirSync("/run/netns") : [];
  return names.flatMap((name) => {
    const creatorPid = /^tr([0-9a-z]+)(_[^-]+)?-(a|b|q|c|switch|plane|l[0-9]+-.+)$/.exec(name)?.[1];
    const isLeftover = creatorPid !== undefined && !existsSync(`/proc/${Number.parseInt(creatorPid, 36)}`);
    return isLeftover ? [`network namespace ${name}`] : [];
  });
}

/** A device that is marked for autoclear has been detached, and disappears with its last user. */
function listLoopDevices(): string[] {
  return globSync("/sys/block/loop*/loop").flatMap((path) => {
    const [file = "", autoclear] = ["backing_file", "autoclear"].map((name) => readLines(`${path}/${name}`)[0]?.trim());
    return /twinrun.* [(]deleted[)]$/.test(file) && autoclear === "0" ? [`loop device on ${file}`] : [];
  });
}

function readLines(path: string): string[] {
  try {
    return readFileSync(path, "utf8").split("\0").filter(Boolean);
  } catch {
    return []; // The process has exited, or access is denied.
  }
}
