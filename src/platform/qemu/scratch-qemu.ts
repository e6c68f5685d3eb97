/**
 * Load check: loads a device state into a scratch QEMU that has the program and the machine of a waiting one. A QEMU loads only
 * once, and exits if it fails, so the waiting QEMU itself cannot be tested.
 *
 * The scratch QEMU has empty memory, but some devices validate their state against guest memory, such as a virtqueue's indexes.
 * So a failed load is repeated with the guest's content in the pages that it has read, until it fails without reading others.
 */
import { chownSync, closeSync, fstatSync, mkdirSync, openSync, rmSync, writeSync } from "node:fs";
import type { Socket } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Failure, messageOf } from "../../lib/failure.ts";
import { readProcText } from "../linux/linux-process.ts";
import { listDescriptors } from "../linux/pod-descriptors.ts";
import { PAGE_BYTES } from "../memory/ram-blocks.ts";
import { findData } from "../memory/sparse-file.ts";
import { createTap, hasOffloadHeader } from "../memory/standby-taps.ts";
import type { MachineDisk } from "./machine.ts";
import { QmpClient } from "./qmp-client.ts";
import { planScratch, SCRATCH_FDS, type ScratchPlan } from "./scratch-arguments.ts";
import { listSandboxArguments, SCRATCH_UID, type ScratchOrigin, ScratchProcess } from "./scratch-process.ts";

/** The check could not be made, so nothing is known about the waiting QEMU. */
export class ScratchFailure extends Failure<{ readonly code: "ScratchFailed" }> {}

/** A page of guest memory, by the ID of its memory backend. */
export type BackendPage = { readonly backend: string; readonly offset: number };

/** A device state, and the content of the requested pages at the same checkpoint. */
export type StateSample = { readonly state: Buffer; readonly pages: readonly Uint8Array[] };

export type LoadCheckRequest = {
  readonly qemu: ScratchOrigin;
  readonly disks: readonly MachineDisk[];
  readonly swtpmPid: number | undefined;
  readonly wrapper: string | undefined;
  /** A directory in memory that only root can enter, because a TPM's keys are written below it. */
  readonly runDirectory: string;
  readonly sample: (pages: readonly BackendPage[]) => Promise<StateSample> | StateSample;
};

/** A start and a load take a fraction of a second on an idle host. */
const ATTEMPT_TIMEOUT_MS = 60_000;
const ATTEMPTS_MAX = 8;
const POLL_MS = 5;
/** The first MiB is given to the first attempt, because kvmvapic reads its option ROM there in every load. */
const FIRST_PAGES = 256;
/** With transparent huge pages, each page that is read populates 512. */
const PAGES_MAX = 16_384;

/** Returns QEMU's error, or undefined if the state loads. Throws a {@link ScratchFailure} if that cannot be determined. */
export async function findLoadError(request: LoadCheckRequest): Promise<string | undefined> {
  const plan = planScratch((readProcText(`/proc/${request.qemu.pid}/cmdline`) ?? "").split("\0"), request.disks);
  let pages: readonly BackendPage[] = plan.backends
    .slice(0, 1)
    .flatMap((backend) => Array.from({ length: FIRST_PAGES }, (_, page) => ({ backend, offset: page * PAGE_BYTES })));
  for (let attempt = 1; ; attempt += 1) {
    const scratch = new ScratchQemu(request, plan);
    try {
      const error = await scratch.load(pages);
      const read = error === undefined ? pages : scratch.listPopulated();
      if (read.length <= pages.length || attempt === ATTEMPTS_MAX) {
        return error;
      }
      pages = read;
    } finally {
      await scratch.close();
    }
  }
}

type BackendFile = { readonly backend: string; readonly fd: number };

class ScratchQemu {
  readonly #request: LoadCheckRequest;
  readonly #plan: ScratchPlan;
  readonly #tpmDirectory: string;
  readonly #processes: ScratchProcess[] = [];
  readonly #timer = setTimeout(() => this.#abort(), ATTEMPT_TIMEOUT_MS);
  #memory: readonly BackendFile[] = [];
  #hasTimedOut = false;

  constructor(request: LoadCheckRequest, plan: ScratchPlan) {
    this.#request = request;
    this.#plan = plan;
    this.#tpmDirectory = join(request.runDirectory, "scratch-tpm");
  }

  async load(pages: readonly BackendPage[]): Promise<string | undefined> {
    const { qemu, qmp } = await this.#start().catch(async (error: unknown) => {
      await this.#killAll();
      const cause = this.#processes.map((each) => each.error).find((each) => each !== undefined) ?? messageOf(error);
      throw this.#fail(`a scratch QEMU does not start: ${cause}`);
    });
    const sample = await this.#request.sample(pages);
    for (const [index, { backend, offset }] of pages.entries()) {
      const [file, content] = [this.#memory.find((each) => each.backend === backend), sample.pages[index]];
      if (file !== undefined && content !== undefined) {
        writeSync(file.fd, content, 0, PAGE_BYTES, offset);
      }
    }
    socketOf(qemu, SCRATCH_FDS.incoming).end(sample.state);
    if (await waitUntilLoaded(qmp)) {
      return undefined;
    }
    await qemu.ended;
    const { signalCode, exitCode } = qemu.child;
    if (this.#processes.some((each) => each.wasKilled)) {
      throw this.#fail("the scratch QEMU was killed");
    }
    return qemu.error ?? `QEMU exited with ${String(signalCode ?? exitCode)}`;
  }

  /** The pages that were given to QEMU or that it has read: reading a hole of a memfd through a mapping fills it. */
  listPopulated(): readonly BackendPage[] {
    const pages: BackendPage[] = [];
    for (const { backend, fd } of this.#memory) {
      const { size } = fstatSync(fd);
      let offset = findData(fd, 0, size);
      for (; offset !== undefined && pages.length < PAGES_MAX; offset = findData(fd, offset + PAGE_BYTES, size)) {
        pages.push({ backend, offset });
      }
    }
    return pages;
  }

  async close(): Promise<void> {
    clearTimeout(this.#timer);
    await this.#killAll();
    this.#memory.forEach(({ fd }) => closeSync(fd));
    rmSync(this.#tpmDirectory, { recursive: true, force: true });
  }

  async #start(): Promise<{ readonly qemu: ScratchProcess; readonly qmp: QmpClient }> {
    const { qemu: origin, wrapper } = this.#request;
    const taps: number[] = [];
    let qemu: ScratchProcess;
    try {
      for (const { queues, fdInQemu, hasHeader } of this.#plan.taps) {
        taps.push(
          ...(await createTap(queues, fdInQemu === undefined ? hasHeader : hasOffloadHeader(origin.pid, fdInQemu))),
        );
      }
      const tpm = this.#plan.hasTpm ? this.#startTpm() : undefined;
      const args = [...this.#plan.args, ...listSandboxArguments(origin)];
      qemu = new ScratchProcess({ origin, wrapper, args, descriptors: ["pipe", "pipe", tpm ?? "ignore", ...taps] });
      this.#processes.push(qemu);
      tpm?.destroy();
    } finally {
      taps.forEach((fd) => closeSync(fd));
    }
    socketOf(qemu, SCRATCH_FDS.incoming); // It may close before it is used.
    const qmp = await QmpClient.adopt(socketOf(qemu, SCRATCH_FDS.monitor), ATTEMPT_TIMEOUT_MS);
    await qmp.execute("query-status", {}, { timeoutMs: 0 });
    this.#memory = listDescriptors(qemu.child.pid ?? 0, "/memfd:memory-backend-memfd (deleted)").map((path, index) => ({
      backend: this.#plan.backends[index] ?? "",
      fd: openSync(path, "r+"),
    }));
    return { qemu, qmp };
  }

  /** Returns the control channel of an swtpm without a state. The load gives it the guest's. */
  #startTpm(): Socket {
    const { qemu, swtpmPid = 0 } = this.#request;
    const directory = this.#tpmDirectory;
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory, { mode: 0o700 });
    if (qemu.qemuRoot !== "/") {
      chownSync(directory, SCRATCH_UID, SCRATCH_UID);
    }
    const args = [
      "socket",
      "--tpm2",
      "--terminate",
      "--tpmstate",
      "dir=.,mode=0600",
      "--ctrl",
      "type=unixio,clientfd=3",
    ];
    const swtpm = new ScratchProcess({ origin: { ...qemu, pid: swtpmPid }, args, directory, descriptors: ["pipe"] });
    this.#processes.push(swtpm);
    return socketOf(swtpm, 3);
  }

  #abort(): void {
    this.#hasTimedOut = true;
    void this.#killAll();
  }

  async #killAll(): Promise<void> {
    await Promise.all(this.#processes.map((each) => each.kill()));
  }

  #fail(message: string): ScratchFailure {
    const timeout = `a scratch QEMU did not respond within ${ATTEMPT_TIMEOUT_MS / 1000} s`;
    return new ScratchFailure({ code: "ScratchFailed" }, this.#hasTimedOut ? timeout : message);
  }
}

/** The process's output explains an error of its socket. */
const socketOf = ({ child }: ScratchProcess, fd: number): Socket =>
  (child.stdio[fd] as Socket).on("error", () => undefined);

/** False if QEMU exits instead. */
async function waitUntilLoaded(qmp: QmpClient): Promise<boolean> {
  try {
    while ((await qmp.execute("query-status", {}, { timeoutMs: 0 })).status === "inmigrate") {
      await sleep(POLL_MS);
    }
    return true;
  } catch {
    return false;
  }
}
