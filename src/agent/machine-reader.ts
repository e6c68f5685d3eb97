/**
 * Reads the virtual hardware of a replica's QEMU from libvirt's status file in its pod. Unlike a call to libvirt, that cannot
 * hang. The file belongs to the tenant, so it is limited in size, and parsed once for each QEMU.
 */
import type { MachineReport } from "../api/pinned-machine.ts";
import { describeReplicaMachine } from "../api/running-machine.ts";
import { messageOf } from "../lib/failure.ts";
import { sha256 } from "../lib/sha.ts";
import { readPinned, statPinned } from "../platform/linux/pinned-files.ts";
import type { FoundGuest } from "../replication/core/assignment.ts";
import { listDomainStatusPaths } from "./launch/node-pods.ts";

/** A domain with 256 CPUs and 64 disks has about 150 KiB. */
const STATUS_BYTES_MAX = 512 * 1_024;

type Qemu = Pick<FoundGuest, "pid" | "startTime" | "qemuRoot">;

export class MachineReader {
  #known: { readonly qemu: Qemu; readonly machine: MachineReport | undefined } | undefined;

  read(qemu: Qemu | null): MachineReport | undefined {
    if (qemu === null) {
      return undefined;
    }
    if (this.#known?.qemu.pid !== qemu.pid || this.#known.qemu.startTime !== qemu.startTime) {
      this.#known = { qemu, machine: readMachine(qemu) };
    }
    return this.#known.machine;
  }
}

function readMachine({ pid, qemuRoot }: Qemu): MachineReport | undefined {
  const path = listDomainStatusPaths(pid, qemuRoot).find((each) => statPinned(each) !== undefined);
  if (path === undefined) {
    return undefined;
  }
  try {
    const description = describeReplicaMachine(readPinned(path, STATUS_BYTES_MAX).toString("utf8"));
    return { digest: sha256(description).slice(0, 32), description };
  } catch (error) {
    return { problem: messageOf(error).slice(0, 1_024) };
  }
}
