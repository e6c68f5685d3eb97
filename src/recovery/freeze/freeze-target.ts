/** Finds the socket through which a local guest's file systems can be frozen. */
import { readFileSync } from "node:fs";
import { findGuestAgentChannel } from "../core/node/guest-agent-channel.ts";
import { resolveInRoot } from "../../platform/linux/pinned-path.ts";
import type { FoundGuest, QemuOrigin } from "../../replication/core/assignment.ts";
import type { FreezeTarget } from "../../replication/core/journal/freeze.ts";

/** Where KubeVirt's launcher listens for virt-handler, in the pod. */
const LAUNCHER_SOCKET = "/var/run/kubevirt/sockets/launcher-sock";
const NO_CHANNEL =
  "its QEMU has no guest agent channel: add -chardev socket,id=agent,path=PATH,server=on,wait=off and " +
  "-device virtserialport,chardev=agent,name=org.qemu.guest_agent.0";

/** Returns a user-facing reason if there is no target. */
export function findFreezeTarget(qemu: QemuOrigin, found: FoundGuest | undefined): FreezeTarget | string {
  if (found === undefined) {
    return "the VM does not run here";
  }
  if (qemu.tag === "local") {
    const socketPath = findGuestAgentChannel(qemu.args);
    return socketPath === undefined ? NO_CHANNEL : { tag: "guestAgent", socketPath };
  }
  const { namespace } = qemu;
  const domain = readDomainName(found.pid);
  if (domain?.startsWith(`${namespace}_`) !== true) {
    return "its QEMU does not have a KubeVirt domain name";
  }
  const socketPath = resolveInRoot(found.qemuRoot, LAUNCHER_SOCKET);
  return { tag: "launcher", socketPath, namespace, name: domain.slice(namespace.length + 1) };
}

/** libvirt starts QEMU with `-name guest=NAMESPACE_NAME,debug-threads=on`. */
function readDomainName(pid: number): string | undefined {
  try {
    const args = readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0");
    return /^guest=([^,]+)/.exec(args[args.indexOf("-name") + 1] ?? "")?.[1];
  } catch {
    return undefined; // The process has ended.
  }
}
