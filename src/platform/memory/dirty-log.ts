/** Client of the dirty log that the shim exports from QEMU. shim/dirty-log.c specifies the shared memory. */
import { closeSync, fstatSync, ftruncateSync } from "node:fs";
import { countTrailingZeros } from "../../lib/bits.ts";
import { Failure } from "../../lib/failure.ts";
import { monotonicMs } from "../telemetry/clock.ts";
import type { Steps } from "./cooperative-yield.ts";
import { openPidfd, sendSignal, usleep } from "./libc.ts";
import type { PageRuns } from "./page-runs.ts";
import { mapPodFile, PodDescriptor } from "./pod-files.ts";
import type { RamBlock } from "./ram-blocks.ts";
import { openMemfd } from "./shim.ts";

class DirtyLogFailure extends Failure<{ readonly code: "DirtyLogUnavailable" | "DirtyLogBusy" }> {}

/** Such an error is temporary, and so no reason to fall back to another tracker. */
export const isDirtyLogBusy = (error: unknown): boolean =>
  error instanceof DirtyLogFailure && error.detail.code === "DirtyLogBusy";

export type LoggedBlock = RamBlock & {
  /** The block's offset in the bitmap. */
  readonly firstGroup: number;
  readonly groupsCount: number;
  readonly isCompared: boolean;
  readonly isCanary: boolean;
};

const LINK = "/memfd:twinrun-dirty-log (deleted)";
const VERSION = 1;
const HEADER_BYTES = 8192;
const GROUP_WORDS = 32;
const WORD = {
  version: 0,
  requestFd: 1,
  status: 2,
  responses: 3,
  checkpoints: 4,
  losses: 5,
  syncNs: 6,
  command: 8,
  requests: 9,
  groupsCount: 10,
  blocksCount: 11,
  blocks: 12,
} as const;
const COMMAND = { stop: 0, start: 1, sync: 2 } as const;
const STATUS = { ok: 0, noSymbols: 1, notStarted: 2, noMemory: 3, migrating: 4, selfTestFailed: 5 } as const;
const ERRORS: Readonly<Record<number, string>> = {
  [STATUS.noSymbols]: "this QEMU does not export its dirty log: use a QEMU that was built with modules",
  [STATUS.notStarted]: "QEMU's dirty log is not started",
  [STATUS.noMemory]: "QEMU has no memory for its dirty log: raise its memory limit",
  [STATUS.migrating]: "QEMU's dirty log is in use by a migration: wait for that to end, or cancel it",
  [STATUS.selfTestFailed]: "QEMU's dirty log has failed its self-test: report the QEMU version and the VM's devices",
};
/** Covers every ROM and device buffer, and neither main nor display memory. */
const COMPARED_BYTES_MAX = 2 ** 21;
/** Longer than a storage stall, which blocks QEMU's main loop while it pauses the VM. */
const RESPONSE_TIMEOUT_MS = 60_000;
const POLL_US = 200;

export class DirtyLog {
  readonly blocks: readonly LoggedBlock[];
  readonly #header: Int32Array;
  readonly #summary: Int32Array;
  readonly #bitmap: Int32Array;
  readonly #pidfd: number;
  readonly #requestFd: PodDescriptor;
  readonly #resources = new DisposableStack();

  /** The caller holds the shim's lock: the log has one reader. */
  constructor(pid: number, blocks: readonly RamBlock[]) {
    this.blocks = planBlocks(blocks);
    const groupsCount = this.blocks.reduce((sum, block) => sum + block.groupsCount, 0);
    try {
      const memory = this.#map(pid, HEADER_BYTES + 4 * groupsCount * (1 + GROUP_WORDS));
      this.#header = new Int32Array(memory, 0, HEADER_BYTES / 4);
      this.#summary = new Int32Array(memory, HEADER_BYTES, groupsCount);
      this.#bitmap = new Int32Array(memory, HEADER_BYTES + 4 * groupsCount);
      this.#validate();
      this.#pidfd = this.#resources.adopt(openPidfd(pid), closeSync);
      this.#requestFd = this.#resources.use(PodDescriptor.open(this.#pidfd, this.#load(WORD.requestFd), "eventfd"));
    } catch (error) {
      this.#resources.dispose();
      throw error;
    }
  }

  /** Changes with each checkpoint, for which the shim syncs by itself. */
  get checkpointsCount(): number {
    return this.#load(WORD.checkpoints);
  }

  /** Changes when writes may have been missed, because a migration consumed the log. */
  get lossesCount(): number {
    return this.#load(WORD.losses);
  }

  /** QEMU's CPU time for the last sync. */
  get syncMs(): number {
    return this.#load(WORD.syncNs) / 1e6;
  }

  /** Starts the log and runs its self-test. */
  *start(): Steps {
    const table = this.blocks.flatMap(({ address, pageCount, firstGroup, isCompared, isCanary }) => {
      const flags = (isCompared ? 1 : 0) | (isCanary ? 2 : 0);
      return [address % 2 ** 32, Math.floor(address / 2 ** 32), pageCount, firstGroup, flags, 0];
    });
    this.#header.set(table, WORD.blocks);
    this.#header[WORD.groupsCount] = this.#summary.length;
    this.#header[WORD.blocksCount] = this.blocks.length;
    yield* this.#execute(COMMAND.start);
  }

  /** Brings the bitmap up to date outside of a checkpoint. */
  sync(): Steps {
    return this.#execute(COMMAND.sync);
  }

  /** Clears the bits of the block's groups [from, to), and adds their pages to `runs`. */
  take(block: LoggedBlock, runs: PageRuns | undefined, from: number, to: number): void {
    const summary = this.#summary;
    for (let group = block.firstGroup + from, end = block.firstGroup + to; group < end; group += 1) {
      for (let used = summary[group] === 0 ? 0 : Atomics.exchange(summary, group, 0); used !== 0; used &= used - 1) {
        const word = group * GROUP_WORDS + countTrailingZeros(used);
        const bits = Atomics.exchange(this.#bitmap, word, 0);
        if (runs !== undefined) {
          addPages(runs, block, (word - block.firstGroup * GROUP_WORDS) * 32, bits);
        }
      }
    }
  }

  /** Stops the log, without waiting for QEMU. */
  close(): void {
    this.#send(COMMAND.stop);
    this.#resources.dispose();
  }

  #map(pid: number, bytes: number): ArrayBuffer {
    const fd = openMemfd(pid, LINK);
    if (fd === undefined) {
      throw unavailable("the shim could not create its dirty log: replace this replica, or restart the VM");
    }
    this.#resources.adopt(fd, closeSync);
    // Never shrunk: the shim may still use the bitmap of an engine that died.
    ftruncateSync(fd, Math.max(bytes, fstatSync(fd).size));
    const memory = mapPodFile(fd, bytes, this.#resources);
    if (memory === undefined) {
      throw unavailable("QEMU's dirty log is not sealed, or too large: replace this replica, or restart the VM");
    }
    return memory;
  }

  #validate(): void {
    if (this.#load(WORD.version) !== VERSION) {
      throw unavailable("QEMU was started with the shim of a newer release: replace this replica, or restart the VM");
    }
    if (this.#load(WORD.status) === STATUS.noSymbols) {
      throw failureOf(STATUS.noSymbols);
    }
    if (!this.blocks.some(({ isCanary }) => isCanary)) {
      throw unavailable("the self-test needs the ROM of an x86 machine");
    }
  }

  /** Waits in steps, because QEMU's main loop may itself be waiting for this process. */
  *#execute(command: number): Steps {
    const request = this.#send(command);
    const deadlineMs = monotonicMs() + RESPONSE_TIMEOUT_MS;
    while (this.#load(WORD.responses) !== request) {
      if (monotonicMs() > deadlineMs || sendSignal(this.#pidfd, 0) !== 0) {
        throw new DirtyLogFailure({ code: "DirtyLogBusy" }, "QEMU does not respond: check its process and its disks");
      }
      usleep(POLL_US);
      yield;
    }
    const status = this.#load(WORD.status);
    if (status !== STATUS.ok) {
      throw failureOf(status);
    }
  }

  #send(command: number): number {
    Atomics.store(this.#header, WORD.command, command);
    const request = (Atomics.add(this.#header, WORD.requests, 1) + 1) | 0;
    this.#requestFd.signal();
    return request;
  }

  #load(word: number): number {
    return Atomics.load(this.#header, word);
  }
}

function planBlocks(blocks: readonly RamBlock[]): readonly LoggedBlock[] {
  const canary = blocks.find(({ name }) => name === "pc.rom") ?? blocks.find(({ name }) => name === "pc.bios");
  let nextGroup = 0;
  return blocks.map((block) => {
    const firstGroup = nextGroup;
    const groupsCount = Math.ceil(block.pageCount / (32 * GROUP_WORDS));
    nextGroup += groupsCount;
    const isCanary = block === canary;
    const isCompared = isCanary || block.bytes <= COMPARED_BYTES_MAX || block.name.includes("flash");
    return { ...block, firstGroup, groupsCount, isCompared, isCanary };
  });
}

function addPages(runs: PageRuns, { firstPage, pageCount }: RamBlock, wordPage: number, bits: number): void {
  for (let left = bits; left !== 0; left &= left - 1) {
    const page = wordPage + countTrailingZeros(left);
    if (page < pageCount) {
      runs.add(firstPage + page, 1);
    }
  }
}

const unavailable = (message: string): DirtyLogFailure => new DirtyLogFailure({ code: "DirtyLogUnavailable" }, message);

function failureOf(status: number): DirtyLogFailure {
  const code = status === STATUS.migrating ? "DirtyLogBusy" : "DirtyLogUnavailable";
  return new DirtyLogFailure({ code }, ERRORS[status] ?? `QEMU's dirty log has the unknown status ${status}`);
}
