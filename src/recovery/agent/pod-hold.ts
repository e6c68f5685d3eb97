/**
 * Prevents a pod's QEMU from running during a failback. No engine is attached yet, so anyone who may unpause the VMI
 * could boot the guest from partially restored disks.
 *
 * The shim refuses libvirt's `cont` while a flag in its shared memory forbids running. The engine clears the flag at
 * boot. A `cont` from another source is detected through the run state.
 */
import { closeSync, readSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { MAY_RUN, SHIM_LINK, SHIM_MAGIC, SHIM_VERSION, WORD } from "../../platform/memory/shim-layout.ts";
import { readRunState } from "../../platform/qemu/qmp-query.ts";
import { reopenDescriptor } from "../../platform/linux/pinned-files.ts";
import type { FoundGuest } from "../../replication/core/assignment.ts";
import { listDescriptors } from "../../platform/linux/pod-descriptors.ts";

const WORD_BYTES = Uint32Array.BYTES_PER_ELEMENT;
const POLL_INTERVAL_MS = 1_000;
const MONITOR_TIMEOUT_MS = 5_000;

/** Without effect on a QEMU that lacks the shim of this release. */
export function forbidRunning({ pid }: FoundGuest): void {
  const [path] = listDescriptors(pid, SHIM_LINK);
  const fd = path === undefined ? undefined : reopenDescriptor(path, SHIM_LINK);
  if (fd === undefined) {
    return;
  }
  try {
    const header = new Uint32Array(WORD.version + 1);
    readSync(fd, header, 0, header.byteLength, 0);
    if (header[WORD.magic] === SHIM_MAGIC && header[WORD.version] === SHIM_VERSION) {
      writeSync(fd, Uint32Array.of(MAY_RUN.no), 0, WORD_BYTES, WORD.mayRun * WORD_BYTES);
    }
  } finally {
    closeSync(fd);
  }
}

/** Also false while QEMU is unresponsive: the courier makes its own check before it writes or finishes. */
export async function hasLeftPrelaunch({ qmpPath }: FoundGuest): Promise<boolean> {
  const state = await readRunState(qmpPath, MONITOR_TIMEOUT_MS);
  return state !== undefined && state !== "prelaunch";
}

/** Resolves with true if the guest is resumed, or with false if `signal` is aborted first. */
export async function watchForRun(qemu: FoundGuest, signal: AbortSignal): Promise<boolean> {
  while (await sleep(POLL_INTERVAL_MS, true, { signal }).catch(() => false)) {
    if (await hasLeftPrelaunch(qemu)) {
      return !signal.aborted;
    }
  }
  return false;
}
