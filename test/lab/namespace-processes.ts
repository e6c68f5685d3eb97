/** The processes of a named network namespace, and its deletion together with them. */
import { spawnSync } from "node:child_process";
import { closeSync, fstatSync, openSync, readFileSync, readdirSync, readlinkSync, statSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const pathOf = (netns: string): string => `/run/netns/${netns}`;

export function listNamespaceProcesses(netns: string): number[] {
  const inode = statSync(pathOf(netns), { throwIfNoEntry: false })?.ino;
  return inode === undefined ? [] : listPids().filter((pid) => isInside(pid, inode));
}

/** Stops the namespace's processes where they are. Unlike killed ones, they close no connection and no file. */
export function stopNamespaceProcesses(netns: string): void {
  listNamespaceProcesses(netns).forEach((pid) => attempt(() => process.kill(pid, "SIGSTOP")));
}

/** Kills the namespace's processes and deletes it, if it exists. */
export async function deleteNamespace(netns: string): Promise<void> {
  // An open namespace keeps its inode number, which the kernel would otherwise give to the next new one.
  const descriptor = attempt(() => openSync(pathOf(netns), "r"));
  if (descriptor === undefined) {
    return; // Two runs may be removing the same dead lab.
  }
  try {
    const { ino } = fstatSync(descriptor);
    await killProcesses(netns, ino);
    spawnSync("ip", ["netns", "delete", netns]);
    // A process may have opened the namespace since the last scan. From now on none can.
    await killProcesses(netns, ino);
  } finally {
    closeSync(descriptor);
  }
}

/** Kills repeatedly, to catch processes that fork during a scan. */
async function killProcesses(netns: string, inode: number): Promise<void> {
  // In this order, a process that enters during the scan is seen by one of the two checks.
  const list = (): number[] => listPids().filter((pid) => isEntering(pid, netns) || isInside(pid, inode));
  for (let round = 0; round < 200; round += 1) {
    const pids = list();
    if (pids.length === 0) {
      return;
    }
    pids.forEach((pid) => attempt(() => process.kill(pid, "SIGKILL")));
    await sleep(round < 20 ? 5 : 50);
  }
  throw new Error(`processes in ${netns} do not exit: ${list().join(" ")} (in /proc, state D waits for a device)`);
}

/** Finds the first child of a process, such as the init of the PID namespace that `unshare --fork` has made. */
export function findChild(pid: number): number | undefined {
  const [child = ""] = attempt(() => readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"))?.split(" ") ?? [];
  return child === "" ? undefined : Number(child);
}

const listPids = (): number[] =>
  readdirSync("/proc")
    .filter((name) => /^[0-9]+$/.test(name))
    .map(Number);

/** A zombie has no namespace any more. */
const isInside = (pid: number, inode: number): boolean =>
  attempt(() => readlinkSync(`/proc/${pid}/ns/net`)) === `net:[${inode}]`;

/** `ip netns exec` opens the namespace first, and can still enter it after its name is deleted. */
const isEntering = (pid: number, netns: string): boolean =>
  attempt(() => readFileSync(`/proc/${pid}/comm`, "utf8")) === "ip\n" &&
  attempt(() => readFileSync(`/proc/${pid}/cmdline`, "utf8"))?.startsWith(`ip\0netns\0exec\0${netns}\0`) === true;

/** Returns undefined if the process or namespace is gone. */
function attempt<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch {
    return undefined;
  }
}
