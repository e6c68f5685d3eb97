/**
 * Process-to-pod lookup without the API server. It uses only data that a pod cannot forge: its cgroup name, which
 * contains the pod's UID, and the log directory NAMESPACE_NAME_UID that kubelet creates before it starts the pod.
 */
import { readdirSync, readFileSync } from "node:fs";
import { basename } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  listProcesses,
  parsePodUid,
  type ProcessIdentity,
  readIdentity,
  readLink,
  readProcText,
} from "../../platform/linux/linux-process.ts";

export type PodName = { readonly namespace: string; readonly name: string };

export type NodePod = PodName & { readonly uid: string };

/** `uids` is `launcherPods` of the assignment. */
export type PodSelector = { readonly namespace: string; readonly uids: readonly string[] | undefined };

/** Undefined for a process that is in no pod, or has gone. */
export function findPodOf(pid: number, logsDirectory: string, proc = "/proc"): NodePod | undefined {
  const uid = readPodUid(`${proc}/${pid}/cgroup`);
  const found = uid === undefined ? undefined : listNames(logsDirectory).find((name) => name.endsWith(`_${uid}`));
  const [namespace, name] = found?.split("_") ?? [];
  return uid === undefined || namespace === undefined || name === undefined ? undefined : { namespace, name, uid };
}

/** Matches the executable's name, because wrappers and libvirt briefly have the same environment as QEMU. */
const QEMU_PROGRAM = /^qemu-(kvm|system-[a-z0-9_]+)( \(deleted\))?$/;

/** A pod decides how many processes it has, and how large their environments and command lines are. */
const PROCESSES_PER_TURN = 64;
const QEMUS_PER_POD_MAX = 4;

export const isQemuProcess = (pid: number): boolean => QEMU_PROGRAM.test(basename(readLink(`/proc/${pid}/exe`) ?? ""));

type FindPod = (pid: number) => NodePod | undefined;

/** Returns a filter for one pass over the node's processes. It reads the memory of none of them. */
function selectQemus({ namespace, uids }: PodSelector, findPod: FindPod): (pid: number) => boolean {
  const counts = new Map<string, number>();
  return (pid) => {
    const pod = isQemuProcess(pid) ? findPod(pid) : undefined;
    if (pod?.namespace !== namespace || uids?.includes(pod.uid) === false) {
      return false;
    }
    const count = (counts.get(pod.uid) ?? 0) + 1;
    counts.set(pod.uid, count);
    return count <= QEMUS_PER_POD_MAX;
  };
}

/** The QEMU processes in the selected pods. It is polled, so it yields to the event loop between batches. */
export async function listPodQemus(pods: PodSelector, findPod: FindPod): Promise<readonly number[]> {
  const isSelected = selectQemus(pods, findPod);
  const pids = listProcesses();
  const found: number[] = [];
  for (let start = 0; start < pids.length; start += PROCESSES_PER_TURN) {
    found.push(...pids.slice(start, start + PROCESSES_PER_TURN).filter(isSelected));
    await nextTurn();
  }
  return found;
}

/** The name of the libvirt domain in a QEMU's command line; undefined if it has none that can be a file name. */
const readDomainName = (pid: number): string | undefined =>
  /\0-name\0guest=([\w.-]{1,251})[,\0]/.exec(readProcText(`/proc/${pid}/cmdline`) ?? "")?.[1];

/** For non-root and root (KubeVirt's Root feature gate). */
const LIBVIRT_STATUS_DIRECTORIES = ["/var/run/libvirt/qemu/run", "/var/run/libvirt/qemu"];

/** Where libvirt may have the status file of a QEMU's domain. The directories are not listed, because the pod can fill them. */
export function listDomainStatusPaths(pid: number, root: string): readonly string[] {
  const domain = readDomainName(pid);
  return domain === undefined ? [] : LIBVIRT_STATUS_DIRECTORIES.map((directory) => `${root}${directory}/${domain}.xml`);
}

/** Finds the QEMU of an ordinary VirtualMachineInstance in its launcher pod, by the name that KubeVirt gives its domain. */
export function findInstanceQemu(instance: PodName & PodSelector, findPod: FindPod): ProcessIdentity | undefined {
  const isSelected = selectQemus(instance, findPod);
  const domain = `${instance.namespace}_${instance.name}`;
  const pid = listProcesses().find((each) => isSelected(each) && readDomainName(each) === domain);
  return pid === undefined ? undefined : readIdentity(pid);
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
