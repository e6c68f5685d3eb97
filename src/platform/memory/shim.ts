/**
 * Client of the preload shim in QEMU (shim/shim.c): finds it, duplicates its descriptors, reads its tables.
 *
 * One engine at a time: the shim's memory is locked (flock) for as long as it is open here, and the lock goes with the process.
 * Two engines that release the same held packets would send them twice.
 *
 * Works from another mount namespace: everything is reached through /proc/PID/fd and pidfd_getfd.
 */
import { closeSync, readdirSync, readlinkSync, readSync } from "node:fs";
import { Failure } from "../../lib/failure.ts";
import { reopenDescriptor } from "../linux/pinned-files.ts";
import { monotonicMs } from "../telemetry/clock.ts";
import { flock, openPidfd } from "./libc.ts";
import { isOutdatedHeader } from "./outdated-shim.ts";
import { OutputGate } from "./output-gate.ts";
import { mapPodFile, PodDescriptor, PodRefusal } from "./pod-files.ts";
import type { RecordedMapping } from "./ram-blocks.ts";
import { explainMissingShim } from "./missing-shim.ts";
import * as layout from "./shim-layout.ts";
import { explainShortcut, listInactiveShortcuts, type Shortcut } from "./shortcuts.ts";

const { WORD } = layout;
export const LOCK_EX_NB = 6;

export class ShimFailure extends Failure<
  | { readonly code: "ShimMissing"; readonly pid: number }
  | { readonly code: "ShimVersionMismatch"; readonly pid: number; readonly found: number; readonly wanted: number }
  | { readonly code: "ShimOutdated"; readonly pid: number }
  | { readonly code: "ShimInUse"; readonly pid: number }
  | { readonly code: "ShimMappingsLost"; readonly pid: number }
> {}

export interface Shim {
  readonly gate: OutputGate;
  /** RAM block mappings of that QEMU, oldest first. */
  readonly mappings: readonly RecordedMapping[];
  /** A duplicate of QEMU's userfaultfd, or -1 where the kernel has none; see userfaultError then. */
  readonly userfaultfd: number;
  readonly userfaultError: number;
  /** While on, QEMU's monitors do not see STOP and RESUME events; also those of this engine. */
  setQuiet(on: boolean): void;
  /** While on, libvirt must shut the VM down with the power button, which QEMU reports, instead of the guest agent. */
  setButtonOnly(on: boolean): void;
  /** While on, a pause counts as the engine's own, and the guest's clocks are compensated for it. */
  setOwnStop(on: boolean): void;
  /** True if the previous engine died during such a pause. */
  readonly wasStopping: boolean;
  /**
   * Sets the capture time, in ms of {@link monotonicMs}, of the state that is about to be loaded. The elapsed time is
   * added to the guest's clocks when it resumes.
   */
  setStateTakenAt(atMs: number): void;
  /** The state of clock compensation, determined when the VM first runs. */
  readonly clock: layout.ClockCompensation;
  /** The inactive shortcuts, with their causes. Some are tested only when they are first needed. */
  readonly inactiveShortcuts: readonly string[];
  /** The value last set by any engine; undefined if never set. */
  readonly mayRun: boolean | undefined;
  /** The setting outlives the engine. While the guest may not run, libvirt's `cont` is refused; the engine's is not. */
  setMayRun(mayRun: boolean): void;
  /** Changes when QEMU maps one more block than it ever had: memory, or a device with memory of its own, is plugged in. */
  readonly mappingsCount: number;
  /** True if the shim is the proxy of a TPM (shim/tpm.c). */
  readonly hasTpm: boolean;
  /** Identifies the command that the TPM is running, if any. */
  readonly tpmCommand: number | undefined;
  /** The disks' write cache settings at the last checkpoint (../qemu/cache-record.ts). Zeros if QEMU hides them. */
  readonly cacheRecord: Uint8Array;
  /** The number of suppressed events. */
  readonly quietedEvents: number;
  /** Leaves the mode and the buffered packets unchanged. */
  close(): void;
}

/** Connects to the shim of QEMU `pid`. */
export function openShim(pid: number): Shim {
  const opened = new DisposableStack();
  try {
    const fd = openSharedMemory(pid);
    opened.defer(() => {
      closeSync(fd);
    });
    // SAFETY: integers only.
    if (flock(fd, LOCK_EX_NB) !== 0) {
      throw new ShimFailure(
        { code: "ShimInUse", pid },
        `another engine holds the output gate of QEMU ${pid}: wait for it to exit before starting a new one`,
      );
    }
    const header = readHeader(pid, fd);
    const ringBytes = readRingBytes(header);
    const memory = mapPodFile(fd, layout.RING_OFFSET + ringBytes, opened);
    if (memory === undefined) {
      throw new PodRefusal("has an output ring that is not sealed, or shorter than it says");
    }
    const words = new Int32Array(memory, 0, layout.RING_OFFSET / 4);
    const pidfd = opened.adopt(openPidfd(pid), closeSync);
    const userfaultfd = openUserfaultfd(pidfd, header, opened);
    const mappings = readMappings(pid, header);
    const wake = opened.use(PodDescriptor.open(pidfd, header[WORD.wakeFd] as number, "eventfd"));
    const gate = new OutputGate({ pid, pidfd, wake, memory, ringOffset: layout.RING_OFFSET, ringBytes });
    opened.defer(() => gate.close());
    return new OpenShim({ gate, mappings, userfaultfd, words, resources: opened.move() });
  } finally {
    opened.dispose();
  }
}

/** Reads the RAM block mappings of QEMU `pid`, oldest first. It takes no lock, so an engine may hold the shim. */
export function readRecordedMappings(pid: number): readonly RecordedMapping[] {
  using opened = new DisposableStack();
  return readMappings(pid, readHeader(pid, opened.adopt(openSharedMemory(pid), closeSync)));
}

/** Returns why a shortcut is inactive in QEMU `pid`. Undefined if it is active, or if QEMU has exited. */
export function readShortcutCause(pid: number, shortcut: Shortcut): string | undefined {
  using opened = new DisposableStack();
  try {
    return explainShortcut(readHeader(pid, opened.adopt(openSharedMemory(pid), closeSync)), shortcut);
  } catch {
    return undefined;
  }
}

/**
 * Returns the vhost device that QEMU `pid` has open, if any. Through it the kernel serves the guest, writing guest
 * memory unseen and sending past the gate. QEMU opens it at its start, long before the guest's driver uses it.
 */
export function findVhostDevice(pid: number, prefix = "/dev/vhost-"): string | undefined {
  return listLinks(pid).find(({ link }) => link.startsWith(prefix))?.link;
}

export const hasMacvtap = (pid: number): boolean => listLinks(pid).some(({ link }) => /\/dev\/tap\d+/.test(link));

/** Whether QEMU `pid` runs its guest with KVM. */
export const usesKvm = (pid: number): boolean => listLinks(pid).some(({ link }) => link === "anon_inode:kvm-vm");

type OpenShimParts = Pick<Shim, "gate" | "mappings" | "userfaultfd"> & {
  readonly words: Int32Array;
  readonly resources: DisposableStack;
};

class OpenShim implements Shim {
  readonly gate: OutputGate;
  readonly mappings: readonly RecordedMapping[];
  readonly userfaultfd: number;
  readonly userfaultError: number;
  readonly wasStopping: boolean;
  #words: Int32Array;
  readonly #stateTakenAt: BigInt64Array;
  readonly #resources: DisposableStack;

  constructor({ gate, mappings, userfaultfd, words, resources }: OpenShimParts) {
    this.gate = gate;
    this.mappings = mappings;
    this.userfaultfd = userfaultfd;
    this.userfaultError = words[WORD.userfaultError] as number;
    this.#words = words;
    this.#stateTakenAt = new BigInt64Array(words.buffer, layout.STATE_TAKEN_AT_OFFSET, 1);
    this.#resources = resources;
    this.setQuiet(false); // An engine that died in the midst of a checkpoint left it on.
    this.setButtonOnly(false);
    this.wasStopping = Atomics.load(words, WORD.ownStop) === 1;
    this.setOwnStop(false);
  }

  setQuiet(on: boolean): void {
    Atomics.store(this.#words, WORD.quiet, on ? 1 : 0);
  }

  setButtonOnly(on: boolean): void {
    Atomics.store(this.#words, WORD.buttonOnly, on ? 1 : 0);
  }

  setOwnStop(on: boolean): void {
    Atomics.store(this.#words, WORD.ownStop, on ? 1 : 0);
  }

  setStateTakenAt(atMs: number): void {
    // The time is converted through its age, because Node's clock may differ from QEMU's, as when tests run slowly.
    const ageNs = BigInt(Math.round((monotonicMs() - atMs) * 1e6));
    Atomics.store(this.#stateTakenAt, 0, process.hrtime.bigint() - ageNs);
  }

  get clock(): layout.ClockCompensation {
    return Atomics.load(this.#words, WORD.clock) === layout.CLOCK_COMPENSATED ? "kept" : "loses";
  }

  get inactiveShortcuts(): readonly string[] {
    return listInactiveShortcuts(this.#words);
  }

  get mayRun(): boolean | undefined {
    const word = Atomics.load(this.#words, WORD.mayRun);
    return word === layout.MAY_RUN.unknown ? undefined : word === layout.MAY_RUN.yes;
  }

  setMayRun(mayRun: boolean): void {
    Atomics.store(this.#words, WORD.mayRun, mayRun ? layout.MAY_RUN.yes : layout.MAY_RUN.no);
  }

  get mappingsCount(): number {
    return Atomics.load(this.#words, WORD.mappingCount) >>> 0;
  }

  get hasTpm(): boolean {
    return Atomics.load(this.#words, WORD.hasTpm) === 1;
  }

  get tpmCommand(): number | undefined {
    const command = Atomics.load(this.#words, WORD.tpmCommand);
    return command === 0 ? undefined : command;
  }

  get cacheRecord(): Uint8Array {
    return new Uint8Array(this.#words.buffer, layout.CACHE_RECORD_OFFSET, layout.CACHE_RECORD_BYTES).slice();
  }

  get quietedEvents(): number {
    return Atomics.load(this.#words, WORD.quieted) >>> 0;
  }

  close(): void {
    if (!this.#resources.disposed) {
      this.setQuiet(false);
      this.setButtonOnly(false);
      this.setOwnStop(false);
      this.#words = this.#words.slice(); // A checkpoint that fails now still uses them, and the mapping ends here.
      this.#resources.dispose();
    }
  }
}

/** Opens the memfd of QEMU `pid` that /proc shows as `linkText`. */
export function openMemfd(pid: number, linkText: string): number | undefined {
  const found = listLinks(pid).find(({ link }) => link === linkText);
  return found === undefined ? undefined : reopenDescriptor(`/proc/${pid}/fd/${found.fd}`, found.link);
}

function openSharedMemory(pid: number): number {
  const fd = openMemfd(pid, layout.SHIM_LINK);
  if (fd === undefined) {
    throw new ShimFailure(
      { code: "ShimMissing", pid },
      `QEMU ${pid} runs without the twinrun shim: ${explainMissingShim(pid)}`,
    );
  }
  return fd;
}

function listLinks(pid: number): { fd: string; link: string }[] {
  const links: { fd: string; link: string }[] = [];
  for (const fd of readdirSync(`/proc/${pid}/fd`)) {
    try {
      links.push({ fd, link: readlinkSync(`/proc/${pid}/fd/${fd}`) });
    } catch {
      // Closed meanwhile.
    }
  }
  return links;
}

function openUserfaultfd(pidfd: number, header: Int32Array, opened: DisposableStack): number {
  const qemuFd = header[WORD.userfaultfd] as number;
  return qemuFd < 0 ? -1 : opened.use(PodDescriptor.open(pidfd, qemuFd, "userfaultfd")).fd;
}

function readRingBytes(header: Int32Array): number {
  const [offset, bytes] = [header[WORD.ringOffset] as number, header[WORD.ringBytes] as number];
  const { min, max } = layout.RING_BYTES;
  if (offset !== layout.RING_OFFSET || bytes < min || bytes > max || (bytes & (bytes - 1)) !== 0) {
    throw new PodRefusal(`has an output ring of ${bytes >>> 0} bytes at offset ${offset >>> 0}, which no shim creates`);
  }
  return bytes;
}

/** Returns a copy, so that the pod cannot change a value after it was checked. */
function readHeader(pid: number, fd: number): Int32Array {
  const words = new Int32Array(layout.RING_OFFSET / 4);
  readSync(fd, words, 0, words.byteLength, 0);
  const [magic, found] = [words[WORD.magic], words[WORD.version] as number];
  if (magic !== layout.SHIM_MAGIC || found !== layout.SHIM_VERSION) {
    const wanted = layout.SHIM_VERSION;
    throw new ShimFailure(
      { code: "ShimVersionMismatch", pid, found, wanted },
      `QEMU ${pid} has version ${found} of the twinrun shim loaded and this engine requires ${wanted}: restart the VM with the shim of this release`,
    );
  }
  if (isOutdatedHeader(words)) {
    throw new ShimFailure(
      { code: "ShimOutdated", pid },
      `QEMU ${pid} was started with the shim of a release before 0.5.0: roll back to 0.5.0, and renew or restart the VM there`,
    );
  }
  return words;
}

function readMappings(pid: number, words: Int32Array): readonly RecordedMapping[] {
  if ((words[WORD.mappingsLost] as number) > 0) {
    throw new ShimFailure(
      { code: "ShimMappingsLost", pid },
      `QEMU ${pid} has more RAM blocks than the shim can record: reduce its memory devices`,
    );
  }
  const view = new DataView(words.buffer);
  const found: (RecordedMapping & { order: number })[] = [];
  for (let slot = 0; slot < Math.min(words[WORD.mappingCount] as number, layout.MAPPINGS_MAX); slot++) {
    const at = layout.MAPPINGS_OFFSET + slot * layout.MAPPING_BYTES;
    const bytes = Number(view.getBigUint64(at + 8, true));
    if (bytes > 0) {
      const flags = view.getUint32(at + 16, true);
      const shared = (flags & layout.MAPPING_SHARED) !== 0;
      const isNeverHuge = (flags & layout.MAPPING_NEVER_HUGE) !== 0;
      const order = view.getUint32(at + 20, true);
      found.push({ address: view.getBigUint64(at, true), bytes, shared, isNeverHuge, order });
    }
  }
  return found
    .sort((a, b) => a.order - b.order)
    .map(({ address, bytes, shared, isNeverHuge }) => ({ address, bytes, shared, isNeverHuge }));
}
