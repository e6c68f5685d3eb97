/**
 * Migration guard: a shell that cancels the migration if the migrator dies, because a QEMU that has paused its guest
 * for the switch would wait forever. It reads a pipe from the migrator, and holds a libvirt connection with the command
 * prepared.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readProcText } from "../../platform/linux/linux-process.ts";
import { LibvirtMonitor, type LibvirtTarget } from "../../platform/qemu/libvirt-monitor.ts";
import { ANNOUNCE } from "../../platform/qemu/standby.ts";
import type { Log } from "../../platform/telemetry/log.ts";

/** libvirt drops the command of a client that has disconnected, so the shell stays for a moment. */
const SCRIPT = 'read -r word || { printf "$0"; sleep 10; }';
/** The node's cgroup root: as mounted by the chart, and on a plain host. */
const CGROUP_ROOTS = ["/host/cgroup", "/sys/fs/cgroup"];

/** Returns a function that stops the guard. */
export async function startGuard(target: LibvirtTarget, qemuPid: number, log: Log): Promise<() => void> {
  const monitor = await LibvirtMonitor.open(target);
  try {
    const { socket, bytes } = monitor.prepareCommands([
      { command: "migrate_cancel", args: {} },
      // The target may have announced the guest's MAC addresses. The later rounds are sent once the guest runs again.
      { command: "announce-self", args: ANNOUNCE },
    ]);
    const escaped = [...bytes].map((byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
    // Without the agent's environment the next agent does not take it for a migrator that was left over.
    const guard = spawn("sh", ["-c", SCRIPT, escaped], {
      stdio: ["pipe", socket, "ignore"],
      detached: true,
      env: { PATH: process.env["PATH"] },
    });
    await once(guard, "spawn");
    guard.stdin.on("error", () => undefined);
    try {
      joinCgroups(guard.pid ?? 0, qemuPid);
    } catch (error) {
      log.warn(
        { error },
        "the guard stays in the agent's container: if that exits during the switch, the VM is paused until the next agent starts",
      );
    }
    return () => {
      if (guard.stdin.writable) {
        guard.stdin.end("dismissed\n");
      }
    };
  } finally {
    monitor.close();
  }
}

/** The container runtime kills every process in the container's cgroups, so the guard joins QEMU's. */
function joinCgroups(pid: number, qemuPid: number): void {
  const list = (member: number): readonly string[] => (readProcText(`/proc/${member}/cgroup`) ?? "").split("\n");
  const own = list(pid);
  for (const line of list(qemuPid).filter((each) => !own.includes(each))) {
    writeFileSync(join(findCgroupDirectory(line), "cgroup.procs"), String(pid), { flag: "r+" });
  }
}

/** The directory of the group in a line of /proc/PID/cgroup. */
function findCgroupDirectory(line: string): string {
  const root = CGROUP_ROOTS.find((path) => existsSync(path)) ?? "";
  const [, controllers = "", path = ""] = /^\d+:(?:name=)?([^:]*):(.*)$/.exec(line) ?? [];
  if (path.split("/").includes("..")) {
    throw new Error(`QEMU's control group ${path} is outside of the agent's namespace`);
  }
  const isHybrid = controllers === "" && existsSync(join(root, "unified"));
  return join(root, isHybrid ? "unified" : controllers, path);
}
