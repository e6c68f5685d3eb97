/**
 * Which pod a process of this node is in, told by what the pod itself cannot choose: its cgroup, whose name has the pod's uid, and
 * the directory that kubelet makes for a pod's logs before it starts anything, NAMESPACE_NAME_UID. Neither asks the API server.
 */
import { readdirSync, readFileSync } from "node:fs";
import { basename } from "node:path";
import {
  listProcesses,
  type ProcessIdentity,
  readIdentity,
  readLink,
  readProcText,
} from "../../platform/linux/linux-process.ts";

export type PodName = { readonly namespace: string; readonly name: string };

/** Undefined for a process that is in no pod, or has gone. */
export function findPodOf(pid: number, logsDirectory: string, proc = "/proc"): PodName | undefined {
  const uid = readPodUid(`${proc}/${pid}/cgroup`);
  const found = uid === undefined ? undefined : listNames(logsDirectory).find((name) => name.endsWith(`_${uid}`));
  const [namespace, name] = found?.split("_") ?? [];
  return namespace === undefined || name === undefined ? undefined : { namespace, name };
}

/** The name of the program, whoever started it: wrappers and libvirt have the same environment for a moment. */
const QEMU_PROGRAM = /^qemu-(kvm|system-[a-z0-9_]+)( \(deleted\))?$/;

/** The ids of all QEMU processes of this node. */
export const listQemuProcesses = (): readonly number[] =>
  listProcesses().filter((pid) => QEMU_PROGRAM.test(basename(readLink(`/proc/${pid}/exe`) ?? "")));

/** Finds the QEMU of an ordinary VirtualMachineInstance by the name that KubeVirt gives its domain, in a pod of its namespace. */
export function findInstanceQemu({ namespace, name }: PodName, logsDirectory: string): ProcessIdentity | undefined {
  const pid = listQemuProcesses().find(
    (each) =>
      readProcText(`/proc/${each}/cmdline`)?.includes(`\0-name\0guest=${namespace}_${name},`) === true &&
      findPodOf(each, logsDirectory)?.namespace === namespace,
  );
  return pid === undefined ? undefined : readIdentity(pid);
}

/** Finds the pod's uid in /proc/PID/cgroup: /…/podUID/CONTAINER with cgroupfs, /…-podUID.slice/… with systemd (_ for -). */
export function parsePodUid(cgroups: string): string | undefined {
  const match = /pod([0-9a-f]{8}(?:[-_][0-9a-f]{4}){3}[-_][0-9a-f]{12})(?:\.slice)?\//.exec(cgroups);
  return match?.[1]?.replaceAll("_", "-");
}

function readPodUid(path: string): string | undefined {
  try {
    return parsePodUid(readFileSync(path, "utf8"));
  } catch {
    return undefined;
  }
}

function listNames(directory: string): readonly string[] {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
}
