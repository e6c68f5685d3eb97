/** Finds out why a QEMU runs without the shim, and what an administrator can do about it. */
import { readFileSync } from "node:fs";
import { readEnvironment, readProcText } from "../linux/linux-process.ts";

const AT_SECURE = 23n;
/** In /proc/PID/mountinfo: the volumes of a launcher pod that hold the shim and the copy of QEMU. */
const NOEXEC_VOLUME = /^(\S+ ){4}\S*\/kubevirt-(hooks|private) \S*\bnoexec\b/m;

export function explainMissingShim(pid: number): string {
  const variables = new Set(readEnvironment(pid)?.map((entry) => entry.split("=")[0]));
  // Only an agent that starts QEMU itself sets TWINRUN_RUN_DIRECTORY.
  if (variables.has("TWINRUN_GUEST") && !variables.has("TWINRUN_RUN_DIRECTORY")) {
    return `${explainInPod(pid, variables.has("TWINRUN_QEMU_DIRECTORY"))}, then restart the VM`;
  }
  return ignoresPreload(pid)
    ? "its executable is setuid or has a file capability; set qemu.binary to a plain copy, then restart the VM"
    : `set "shim" to twinrun-shim.so in the agent's configuration file and restart the VM`;
}

function explainInPod(pid: number, hasStartScript: boolean): string {
  if (NOEXEC_VOLUME.test(readProcText(`/proc/${pid}/mountinfo`) ?? "")) {
    return "the pod's volumes are noexec; mount the kubelet's directory (/var/lib/kubelet) on this node with exec";
  }
  if (!ignoresPreload(pid)) {
    return "look for ld.so in the log of the launcher pod, and remove the hook or security policy that blocks LD_PRELOAD";
  }
  return hasStartScript
    ? "QEMU could not be copied to /var/run/kubevirt-private; free disk space in the kubelet's directory on this node"
    : "its file capability disables LD_PRELOAD; set the chart's hook.image to this release, remove other hooks that set <emulator>";
}

/** Whether the kernel has put the dynamic loader into its secure mode. */
function ignoresPreload(pid: number): boolean {
  try {
    const words = new BigUint64Array(new Uint8Array(readFileSync(`/proc/${pid}/auxv`)).buffer);
    return words.some((word, index) => index % 2 === 0 && word === AT_SECURE && words[index + 1] !== 0n);
  } catch {
    return false; // The process has ended.
  }
}
