/**
 * Keeps a pod's QEMU from running while its disks come back. No engine has it yet, and anybody who may un-pause the
 * VirtualMachineInstance would boot the guest from half of a return.
 *
 * The shim refuses libvirt's `cont` while its memory says that the guest may not run. The engine lifts that when it boots the guest.
 * A `cont` that comes another way shows in the run state.
 */
import { closeSync, constants, openSync, readSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { readRunState } from "../../net/monitor-question.ts";
import { type FoundGuest } from "../../protocol/assignment.ts";
import { listDescriptors, readLinkText } from "./open-files.ts";

/** As in memory/shim-layout.ts, which an agent does not load. */
const SHIM = { link: "/memfd:twinrun-shim (deleted)", magic: 0x4e525754, version: 2, mayRunOffset: 60, no: 1 } as const;
const LOOK_MS = 1_000;
const MONITOR_TIMEOUT_MS = 5_000;

/** Without effect on a QEMU that lacks the shim of this release. */
export function forbidRunning({ pid }: FoundGuest): void {
  const [path] = listDescriptors(pid, SHIM.link);
  if (path === undefined) {
    return;
  }
  const fd = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  try {
    // QEMU may have given the number to another file meanwhile.
    if (readLinkText(`/proc/self/fd/${fd}`) === SHIM.link) {
      const head = new Uint32Array(2);
      readSync(fd, head, 0, head.byteLength, 0);
      if (head[0] === SHIM.magic && head[1] === SHIM.version) {
        writeSync(fd, Uint32Array.of(SHIM.no), 0, Uint32Array.BYTES_PER_ELEMENT, SHIM.mayRunOffset);
      }
    }
  } finally {
    closeSync(fd);
  }
}

/** False also while QEMU does not answer: the courier writes nothing and finishes nothing without an answer of its own. */
export async function hasLeftPrelaunch({ qmpPath }: FoundGuest): Promise<boolean> {
  const state = await readRunState(qmpPath, MONITOR_TIMEOUT_MS);
  return state !== undefined && state !== "prelaunch";
}

/** Resolves with true when somebody has let the guest run, and with false when `signal` is aborted before. */
export async function watchForRun(qemu: FoundGuest, signal: AbortSignal): Promise<boolean> {
  while (await sleep(LOOK_MS, true, { signal }).catch(() => false)) {
    if (await hasLeftPrelaunch(qemu)) {
      return !signal.aborted;
    }
  }
  return false;
}
