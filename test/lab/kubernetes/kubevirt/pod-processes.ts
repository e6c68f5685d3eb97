/**
 * Pod process lookup. Lab nodes are namespaces on this host, so their processes appear in its /proc. A pod's PID gives
 * access to its network namespace, its files and, through its parents, the node.
 */
import { readdirSync, readFileSync } from "node:fs";

export type LauncherProcess = {
  /** virt-launcher in the compute container. */
  readonly pid: number;
  /** The container's shim, which is in the node's own namespaces. */
  readonly shimPid: number;
};

export function findLauncher(podUid: string): LauncherProcess | undefined {
  for (const name of readdirSync("/proc")) {
    if (/^[0-9]+$/.test(name) && isLauncherOf(Number(name), podUid)) {
      const pid = Number(name);
      const monitor = readParent(pid);
      const shimPid = monitor === undefined ? undefined : readParent(monitor);
      return shimPid === undefined ? undefined : { pid, shimPid };
    }
  }
  return undefined;
}

/** As virt-handler's GetQEMUProcess: a child of the launcher's monitor, by the prefix of its process name. */
export function hasQemu(launcher: LauncherProcess): boolean {
  const monitor = readParent(launcher.pid);
  return readdirSync("/proc")
    .filter((name) => /^[0-9]+$/.test(name))
    .map(Number)
    .some((pid) => /^qemu-(system|kvm)/.test(readProc(pid, "comm")) && readParent(pid) === monitor);
}

function isLauncherOf(pid: number, podUid: string): boolean {
  // The systemd driver writes the UID with underscores.
  const cgroup = readProc(pid, "cgroup").replaceAll("_", "-");
  return cgroup.includes(podUid) && /\/bin\/node\0.*\/virt-launcher[.]ts\0/.test(readProc(pid, "cmdline"));
}

function readParent(pid: number): number | undefined {
  const match = /^PPid:\s+([0-9]+)$/m.exec(readProc(pid, "status"));
  return match === null ? undefined : Number(match[1]);
}

function readProc(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, "utf8");
  } catch {
    return ""; // The process has exited.
  }
}
