/**
 * The checkpoint primitive: stop the guest at a boundary, let the caller copy memory, save the device state, resume. This is the
 * way through QEMU's monitor, which works with any QEMU and shim. Most checkpoints take that of shim-checkpointer.ts.
 *
 * One QMP command does the stopping, saving and starting: `xen-save-devices-state live=false` on the running guest, into
 * a FIFO that blocks its writer (blocking-pipe.ts). QEMU stops the virtual CPUs, drains and flushes the disks, opens the file,
 * writes the state, closes the file and starts the guest. There are two synchronization points:
 *
 * - QEMU's open signals that everything is stopped and drained: `whileStopped` runs then, while QEMU gathers its state.
 * - QEMU's writes block until the pipe is drained, which begins only after `whileStopped` has returned. QEMU can neither
 *   close the file nor start the guest before.
 *
 * Contract:
 * - The guest does not run from the moment `whileStopped` is called until it has returned. If that guarantee was
 *   violated, capture fails with HoldBroken.
 * - capture settles once. After a failure the guest resumes automatically (or will, after StopTimedOut or SaveTimedOut,
 *   as soon as QEMU gets that far), and the pages that `whileStopped` copied count as dirty again.
 * - A guest that was not running before (paused, I/O error) is captured as it is and stays stopped; one that sleeps stays asleep
 *   (guest-sleep.ts).
 * - When this process dies QEMU's write fails, the command fails, and the guest resumes. Only if it dies after sending the
 *   command and before QEMU's open does QEMU wait for a reader: the next process calls `releaseWriterUntil` with the same
 *   path while it connects to the monitor (`Checkpointer.open` is too late: the monitor would not answer).
 *
 * The pipe's capacity lets QEMU gather its state in parallel with `whileStopped`. It is one page for the first
 * capture, and then as large as possible below the fewest bytes that QEMU has written. That QEMU had to write
 * more than the capacity is the proof that it was blocked; it is checked each time.
 *
 * The stop flushes the disks: a host disk that takes 50 ms for an fdatasync makes that stop 50 ms long, whatever the way of
 * saving. docs/reference/performance.md has the other costs.
 */
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../lib/assert.ts";
import { Failure, messageOf } from "../../lib/failure.ts";
import type { Shim } from "../memory/shim.ts";
import { monotonicMs } from "../telemetry/clock.ts";
import { firstWithin } from "../telemetry/sleep.ts";
import { findCacheRecordSpace } from "./cache-record.ts";
import { GuestSleep } from "./guest-sleep.ts";
import { BlockingPipe, BlockingPipeFailure } from "./blocking-pipe.ts";
import { countOwnStop } from "./own-stops.ts";
import type { PrimedCommand, QmpClient } from "./qmp-client.ts";
import type { QmpCommands } from "./qmp-commands.ts";

export type CheckpointFailureDetail =
  | { readonly code: "CheckpointBusy" }
  | { readonly code: "StopTimedOut"; readonly afterMs: number }
  | { readonly code: "SaveTimedOut"; readonly afterMs: number }
  | { readonly code: "HoldBroken"; readonly stateBytes: number; readonly roomBytes: number }
  | { readonly code: "PermitExpired" }
  | { readonly code: "RegistersOutdated" }
  | { readonly code: "StateTooLarge"; readonly stateBytes: number; readonly bufferBytes: number }
  | { readonly code: "StateMalformed"; readonly stateBytes: number };
export class CheckpointFailure extends Failure<CheckpointFailureDetail> {}

export type Capture = {
  readonly stateBytes: number;
  /** See shim-checkpointer.ts. */
  readonly isByShim?: boolean;
  readonly phases: {
    /** From sending the command until all was stopped, drained and flushed. */
    readonly stopMs: number;
    /** The caller's own work. */
    readonly copyMs: number;
    /** From then until QEMU had written its state, which is when it starts the guest. */
    readonly saveMs: number;
    /** From then until QEMU's response arrived. The VM is already running. */
    readonly answerMs: number;
    /** stop + copy + save: an upper bound of the pause. */
    readonly pauseMs: number;
  };
};

/** Allocates a buffer for any device state. A state has 0.1 to 0.5 MiB, and the untouched rest costs nothing. */
export const allocateState = (): Buffer => Buffer.allocUnsafeSlow(16 * 1024 * 1024);

export type CaptureOptions = {
  readonly timeoutMs?: number;
  /** Extends the pause. */
  readonly holdMs?: number;
  /**
   * Called before QEMU's response if the state is known to be complete and final. From the pipe, it must have the length and the
   * last section of the previous one. The capture may still fail afterwards.
   */
  readonly onSaved?: (stateBytes: number) => void;
};

type CaptureRequest = CaptureOptions & {
  readonly whileStopped: () => void;
  readonly state: Buffer;
  readonly capacityBytes: number;
  readonly sentAtMs: number;
};

export const CAPTURE_TIMEOUT_MS = 10_000;
/**
 * The upper limit of the pipe's capacity, as a share of the smallest state seen. A reboot shrinks the state by a few
 * percent. QEMU writes 32 KiB at a time, and what it gathers after the write that blocks lengthens the pause.
 */
const CAPACITY_FRACTION = 0.9;
/** "QEVM": how every QEMU migration stream begins. */
const STREAM_MAGIC = 0x5145564d;
const STREAM_END = 0;
const SECTION_FOOTER = 0x7e;
const FOOTER_BYTES = 5;

/**
 * The id of a state's last section. QEMU assigns ids in order and writes the newest device last, so a different id
 * indicates a possible hotplug. Returns 0 for machine types without section footers.
 */
export function readLastSection(state: Buffer, stateBytes: number): number {
  const footer = stateBytes - 1 - FOOTER_BYTES;
  return footer > 0 && state[footer] === SECTION_FOOTER ? state.readUInt32BE(footer + 1) : 0;
}

/** The progress of one save command, in QEMU and in the pool thread. */
class Attempt {
  readonly opened: Promise<void>;
  readonly response: Promise<unknown>;
  /** Resolves when `response` has settled either way. */
  readonly settled: Promise<void>;
  isOpened = false;
  isSettled = false;
  isDrained = false;

  constructor(opened: Promise<void>, response: Promise<unknown>) {
    this.opened = opened.then(() => {
      this.isOpened = true;
    });
    this.response = response;
    const onSettled = (): void => {
      this.isSettled = true;
    };
    this.settled = response.then(onSettled, onSettled);
  }
}

export class Checkpointer {
  readonly #qmp: QmpClient;
  readonly #pipe: BlockingPipe;
  readonly #sleep: GuestSleep;
  readonly #shim: Pick<Shim, "cacheRecord"> | undefined;
  readonly #saveArgs: QmpCommands["xen-save-devices-state"]["args"];
  #primed: PrimedCommand<unknown>;
  readonly #discarded = Buffer.alloc(0);
  #stateBytesMin = 0;
  #lastState: { readonly bytes: number; readonly section: number } | undefined;
  /** A capture in progress, or an abandoned one that QEMU has not finished. */
  #attempt: Attempt | undefined;
  #releasing: Promise<void> | undefined;
  #closed = false;
  readonly #onExit = (): void => {
    // A thread of libuv's pool that waits for QEMU would keep the process from ending.
    this.#pipe.wakeOnce();
  };

  private constructor(
    qmp: QmpClient,
    parts: {
      readonly pipe: BlockingPipe;
      readonly sleep: GuestSleep;
      readonly shim: Pick<Shim, "cacheRecord"> | undefined;
    },
    pathInQemu: string,
  ) {
    this.#qmp = qmp;
    this.#pipe = parts.pipe;
    this.#sleep = parts.sleep;
    this.#shim = parts.shim;
    this.#saveArgs = { filename: pathInQemu, live: false };
    this.#primed = qmp.prime("xen-save-devices-state", this.#saveArgs);
    process.on("exit", this.#onExit);
  }

  /**
   * Creates the FIFO, replacing any file at that path; QEMU must reach it under the same path or `pathInQemu`, `mode` is
   * for a QEMU that runs as another user. Captures take a thread of libuv's pool for as long as the stop lasts: a process that reads
   * disks through the pool as well sets UV_THREADPOOL_SIZE above the number of its reads.
   */
  static async open(
    qmp: QmpClient,
    fifoPath: string,
    options: {
      readonly mode?: number;
      readonly pathInQemu?: string;
      /** Supplies the cache record of each state. The shim updates it only if the FIFO is named state.fifo. */
      readonly shim?: Pick<Shim, "cacheRecord"> | undefined;
    } = {},
  ): Promise<Checkpointer> {
    await qmp.assertCommands(["xen-save-devices-state"]);
    const sleep = await GuestSleep.watch(qmp);
    const pipe = await BlockingPipe.create(fifoPath, options.mode ?? 0o600);
    return new Checkpointer(qmp, { pipe, sleep, shim: options.shim }, options.pathInQemu ?? fifoPath);
  }

  /** True during a capture, which then accounts for STOP and RESUME events. */
  get isCapturing(): boolean {
    return this.#attempt !== undefined;
  }

  /** See the contract above. Writes the device state to the start of `state`. */
  async capture(whileStopped: () => void, state: Buffer, options: CaptureOptions = {}): Promise<Capture> {
    assert(!this.#closed, "capture on a closed checkpointer");
    const needsResuspend = this.#sleep.maySaveBreakSuspend && (await this.#sleep.needsResuspend());
    if (this.#attempt !== undefined) {
      throw checkpointBusy();
    }
    const capacityBytes = this.#pipe.limitCapacity(this.#stateBytesMin * CAPACITY_FRACTION);
    const opened = this.#pipe.opened();
    const sentAtMs = monotonicMs();
    const attempt = new Attempt(opened, this.#save(needsResuspend));
    this.#attempt = attempt;
    countOwnStop(this.#qmp, attempt.settled);
    try {
      const captured = await this.#runCapture(attempt, { whileStopped, state, capacityBytes, sentAtMs, ...options });
      await this.#sleep.afterSave(state, needsResuspend);
      return captured;
    } finally {
      if (attempt.isDrained && attempt.isSettled) {
        this.#attempt = undefined;
      } else {
        this.#releasing = this.#release(attempt);
      }
      this.#primed = this.#qmp.prime("xen-save-devices-state", this.#saveArgs);
    }
  }

  /**
   * Sends the save. With `needsResuspend`, `cont` follows at once, so that nothing that would wake the guest comes between.
   */
  #save(needsResuspend: boolean): Promise<unknown> {
    const saved = this.#primed.fire({ timeoutMs: 0 });
    if (!needsResuspend) {
      return saved;
    }
    const resuspended = this.#qmp.execute("cont", {}, { timeoutMs: 0 });
    resuspended.catch(() => undefined);
    return saved.finally(() => resuspended);
  }

  /** Call with each state of the running guest that was saved in another way. */
  recordRunningState(state: Buffer): void {
    this.#sleep.recordAwake(state);
  }

  /** Removes the FIFO, once QEMU has finished any capture in progress. Close the monitor only after this. */
  async close(): Promise<void> {
    if (this.#closed) {
      return;
    }
    this.#closed = true;
    await this.#attempt?.settled;
    await this.#releasing;
    process.off("exit", this.#onExit);
    this.#sleep.close();
    this.#pipe.close();
  }

  async #runCapture(attempt: Attempt, request: CaptureRequest): Promise<Capture> {
    const timeoutMs = request.timeoutMs ?? CAPTURE_TIMEOUT_MS;
    await waitForStop(attempt, timeoutMs);
    const stoppedAtMs = monotonicMs();
    let copyFailure: { readonly error: unknown } | undefined;
    try {
      request.whileStopped();
    } catch (error) {
      copyFailure = { error }; // QEMU has to be unblocked first.
    }
    if (request.holdMs !== undefined && request.holdMs > 0) {
      await sleep(request.holdMs);
    }
    const copiedAtMs = monotonicMs();
    const stateBytes = await this.#readState(request.state, timeoutMs);
    attempt.isDrained = true;
    const savedAtMs = monotonicMs();
    this.#addCacheRecord(request.state.subarray(0, stateBytes));
    if (copyFailure === undefined && request.onSaved !== undefined && this.#isLikeLastState(request, stateBytes)) {
      await setImmediate(); // Lets the events arrive that QEMU has sent before the stop.
      if (!this.#sleep.patchesState) {
        request.onSaved(stateBytes);
      }
    }
    await attempt.response;
    if (copyFailure !== undefined) {
      throw copyFailure.error;
    }
    this.#validateState(request, stateBytes);
    this.#lastState = { bytes: stateBytes, section: readLastSection(request.state, stateBytes) };
    return { stateBytes, phases: measurePhases({ sentAtMs: request.sentAtMs, stoppedAtMs, copiedAtMs, savedAtMs }) };
  }

  #addCacheRecord(state: Buffer): void {
    if (this.#shim !== undefined) {
      findCacheRecordSpace(state)?.set(this.#shim.cacheRecord);
    }
  }

  #isLikeLastState({ state, capacityBytes }: CaptureRequest, stateBytes: number): boolean {
    const { bytes, section = 0 } = this.#lastState ?? {};
    const isSame = stateBytes === bytes && section !== 0 && readLastSection(state, stateBytes) === section;
    return isSame && stateBytes > capacityBytes && isStateStream(state, stateBytes);
  }

  /** Waits without a timeout until QEMU and the pool thread have finished an abandoned capture. Never rejects. */
  async #release(attempt: Attempt): Promise<void> {
    await Promise.race([attempt.opened, attempt.settled]);
    if (!attempt.isOpened) {
      await this.#pipe.wake(attempt.opened);
    }
    await this.#pipe.drain(this.#discarded, Number.POSITIVE_INFINITY);
    await attempt.settled;
    this.#attempt = undefined;
  }

  async #readState(state: Buffer, timeoutMs: number): Promise<number> {
    try {
      return await this.#pipe.drain(state, timeoutMs);
    } catch (error) {
      throw error instanceof BlockingPipeFailure ? saveTimedOut(timeoutMs, error) : error;
    }
  }

  #validateState({ state, capacityBytes }: CaptureRequest, stateBytes: number): void {
    if (stateBytes <= capacityBytes) {
      this.#stateBytesMin = 0;
      throw holdBroken(stateBytes, capacityBytes);
    }
    if (stateBytes > state.length) {
      throw new CheckpointFailure(
        { code: "StateTooLarge", stateBytes, bufferBytes: state.length },
        `the device state has ${stateBytes} bytes, the buffer ${state.length}; capture again with a larger one`,
      );
    }
    if (!isStateStream(state, stateBytes)) {
      throw new CheckpointFailure(
        { code: "StateMalformed", stateBytes },
        `QEMU saved an incomplete device state (${stateBytes} bytes); does something else write into the FIFO?`,
      );
    }
    this.#stateBytesMin = this.#stateBytesMin === 0 ? stateBytes : Math.min(this.#stateBytesMin, stateBytes);
  }
}

export const isStateStream = (state: Buffer, stateBytes: number): boolean =>
  stateBytes >= 8 && state.readUInt32BE(0) === STREAM_MAGIC && state[stateBytes - 1] === STREAM_END;

async function waitForStop(attempt: Attempt, timeoutMs: number): Promise<void> {
  await firstWithin<unknown>(timeoutMs, [attempt.opened, attempt.settled]);
  if (attempt.isOpened) {
    return;
  }
  if (attempt.isSettled) {
    await attempt.response.catch(explainRefusal);
    throw holdBroken(0, 0);
  }
  throw stopTimedOut(timeoutMs);
}

/** The shim makes QEMU's open fail with ENOTRECOVERABLE (../memory/shim/checkpoint-fifo.c). */
function explainRefusal(cause: unknown): never {
  const message = "the shim cannot read a vCPU's current registers: QEMU's log has the cause and the fix";
  throw messageOf(cause).includes("State not recoverable")
    ? new CheckpointFailure({ code: "RegistersOutdated" }, message, { cause })
    : cause;
}

type CaptureTimes = Readonly<Record<"sentAtMs" | "stoppedAtMs" | "copiedAtMs" | "savedAtMs", number>>;

/** Call when QEMU has answered. */
export const measurePhases = ({ sentAtMs, stoppedAtMs, copiedAtMs, savedAtMs }: CaptureTimes): Capture["phases"] => ({
  stopMs: stoppedAtMs - sentAtMs,
  copyMs: copiedAtMs - stoppedAtMs,
  saveMs: savedAtMs - copiedAtMs,
  answerMs: monotonicMs() - savedAtMs,
  pauseMs: savedAtMs - sentAtMs,
});

export const checkpointBusy = (): CheckpointFailure =>
  new CheckpointFailure({ code: "CheckpointBusy" }, "the previous checkpoint has not finished; wait for it");

export const stopTimedOut = (afterMs: number): CheckpointFailure =>
  new CheckpointFailure(
    { code: "StopTimedOut", afterMs },
    `QEMU did not stop within ${afterMs} ms; a disk or a mirror's target hangs: stop the mirror and check the disk`,
  );

export const saveTimedOut = (afterMs: number, cause?: unknown): CheckpointFailure =>
  new CheckpointFailure(
    { code: "SaveTimedOut", afterMs },
    `QEMU did not write its state within ${afterMs} ms; is it stopped, or the host overloaded?`,
    { cause },
  );

function holdBroken(stateBytes: number, capacityBytes: number): CheckpointFailure {
  return new CheckpointFailure(
    { code: "HoldBroken", stateBytes, roomBytes: capacityBytes },
    `QEMU was not blocked while memory was copied (${stateBytes} bytes of state, pipe capacity ${capacityBytes}); capture again`,
  );
}
