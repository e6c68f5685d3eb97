/**
 * Checkpoints that the shim takes under a permit (../memory/shim/capture.c), with the contract of device-state.ts. They need no
 * monitor command, pipe or worker thread. With the option `encoding`, the shim also encodes the pages and the state's changes if it
 * can, and the VM does not wait for this process at all.
 *
 * The monitor still takes the first checkpoint, those of a VM that does not run, and all of them if the shim cannot. Before the
 * shim's first checkpoint comes a self-test: a save that is discarded, and must end with the same device as the monitor's. During
 * it the shim compares every section with QEMU's own save (../memory/shim/device-save.c).
 */
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../../lib/failure.ts";
import { CAPTURE_TIME } from "../memory/capture-layout.ts";
import { CAPTURE_PROGRESS, CapturePermit, type EncodedEpoch, type EncodingTerms } from "../memory/capture-permit.ts";
import { waitUntilReadable } from "../memory/libc.ts";
import type { PageBudget } from "../memory/page-budget.ts";
import { readShortcutCause } from "../memory/shim.ts";
import { monotonicMs } from "../telemetry/clock.ts";
import {
  type Capture,
  CAPTURE_TIMEOUT_MS,
  type CaptureOptions,
  checkpointBusy,
  type Checkpointer,
  CheckpointFailure,
  isStateStream,
  measurePhases,
  readLastSection,
  saveTimedOut,
  stopTimedOut,
} from "./device-state.ts";
import type { QmpClient, QmpVersion } from "./qmp-client.ts";
import { QmpFailure } from "./qmp-failure.ts";

/** A full stop flushes the disks. One at this interval keeps a switchover's flush short, and notices a disk that hangs. */
const FULL_STOP_INTERVAL_MS = 250;
/** Only for an engine that hangs. A slow copy must succeed, because the next one would be no faster. */
const PERMIT_MS = 60_000;
const SELF_TEST_FAILED =
  "the shim saves other devices than QEMU's monitor: report the QEMU version and the VM's devices";
/** For a shim that names no cause. */
const SAVE_FAILED =
  "the shim could not save the devices: replace this replica or restart the VM, to load this release's shim";
const TOO_OLD =
  "this QEMU could run a monitor command during a checkpoint: use QEMU 9.0 or later, or 7.2.9 or a later 7.2";

/** Earlier versions run a pending command in any drain, where a `cont` would resume the VM and a `stop` would be lost. */
const defersCommands = ({ major, minor, micro }: QmpVersion): boolean =>
  major >= 9 || (major === 7 && minor === 2 && micro >= 9);

export type Encoding = {
  readonly terms: EncodingTerms;
  /** Called instead of `whileStopped` and `onSaved`, and `state` stays as it is. The VM may be running again. */
  readonly onEncoded: (epoch: EncodedEpoch) => void;
  /** Called if the capture fails after the shim has taken pages from the dirty log. Any page may then be dirty. */
  readonly onLost: () => void;
};

export type ShimCaptureOptions = CaptureOptions & { readonly encoding?: Encoding | undefined };

/** `encoded` has the shim's further times, if it has encoded the epoch. `resumeMs` is that of the previous checkpoint. */
export type ShimCapture = Capture & { readonly encoded?: { readonly scanMs: number; readonly resumeMs: number } };

type PermitRequest = {
  readonly whileStopped: () => void;
  readonly state: Buffer;
  readonly options: ShimCaptureOptions;
};

export class ShimCheckpointer {
  readonly #pid: number;
  readonly #qmp: QmpClient;
  readonly #monitor: Checkpointer;
  readonly #permit: CapturePermit | undefined;
  readonly #permitMs: number;
  #fallbackReason: string | undefined;
  /** The last section of the monitor's last state. */
  #expectedSection: number | undefined;
  #isTested = false;
  #fullStopAtMs = -Infinity;
  #isCapturing = false;
  /** Set until the shim has finished a checkpoint that has failed here. */
  #isAbandoning = false;
  /** Set from the permit until its epoch is collected. */
  #encoding: Encoding | undefined;
  #collected: { readonly stateBytes: number } | CheckpointFailure | undefined;

  /** Takes ownership of `monitor`. */
  constructor(pid: number, qmp: QmpClient, monitor: Checkpointer, permitMs = PERMIT_MS) {
    this.#permitMs = permitMs;
    this.#pid = pid;
    this.#qmp = qmp;
    this.#monitor = monitor;
    try {
      this.#permit = new CapturePermit(pid);
      this.#fallbackReason = defersCommands(qmp.version) ? undefined : TOO_OLD;
    } catch (error) {
      this.#fallbackReason = messageOf(error);
    }
    void qmp.closed.then(() => this.#permit?.close());
  }

  /** Why the monitor takes all checkpoints, if it does. */
  get fallbackReason(): string | undefined {
    return this.#fallbackReason;
  }

  /** Undefined unless the shim takes the checkpoints. */
  get budget(): PageBudget | undefined {
    return this.#isTested && this.#fallbackReason === undefined ? this.#permit?.budget : undefined;
  }

  get isCapturing(): boolean {
    return this.#isCapturing || this.#isAbandoning || this.#monitor.isCapturing;
  }

  async capture(whileStopped: () => void, state: Buffer, options: ShimCaptureOptions = {}): Promise<ShimCapture> {
    if (this.isCapturing) {
      throw checkpointBusy();
    }
    this.#isCapturing = true;
    try {
      if (!this.#isTested) {
        await this.#runSelfTest(state, options);
      }
      const captured = this.#isTested ? await this.#captureInShim({ whileStopped, state, options }) : undefined;
      return captured ?? (await this.#captureByMonitor(whileStopped, state, options));
    } finally {
      this.#isCapturing = false;
    }
  }

  /** Calls `onEncoded` if the shim has encoded the epoch by now. Do so before handling anything that the VM may have done later. */
  collect(): void {
    const encoding = this.#encoding;
    try {
      const epoch = encoding && this.#permit?.readEncoded();
      if (encoding !== undefined && epoch !== undefined) {
        this.#encoding = undefined;
        if (!isStateStream(epoch.areas.state, epoch.stateBytes)) {
          throw new Error("the device state is incomplete");
        }
        this.#monitor.recordRunningState(epoch.areas.state);
        encoding.onEncoded(epoch);
        this.#collected = { stateBytes: epoch.stateBytes };
      }
    } catch (cause) {
      this.#encoding = undefined;
      this.#collected = this.#fallBack(`the shim's checkpoint is invalid (${messageOf(cause)}): replace this replica`);
    }
  }

  /** Call when no encoded checkpoints follow. */
  endEncoding(): void {
    this.#permit?.endEncoding();
  }

  /** Resumes the VM, and waits until a checkpoint in progress has returned. Close the monitor and the shim only after this. */
  async close(): Promise<void> {
    this.#permit?.close();
    await this.#monitor.close();
    while (this.#isCapturing) {
      await sleep(1);
    }
  }

  async #captureByMonitor(whileStopped: () => void, state: Buffer, options: CaptureOptions): Promise<Capture> {
    const captured = await this.#monitor.capture(whileStopped, state, options);
    this.#expectedSection = readLastSection(state, captured.stateBytes);
    return captured;
  }

  async #runSelfTest(state: Buffer, { timeoutMs = CAPTURE_TIMEOUT_MS }: CaptureOptions): Promise<void> {
    try {
      const captured = await this.#captureInShim({ whileStopped: () => undefined, state, options: { timeoutMs } });
      this.#isTested = captured !== undefined;
      if (captured !== undefined && readLastSection(state, captured.stateBytes) !== this.#expectedSection) {
        this.#fallbackReason = SELF_TEST_FAILED;
      }
    } catch (error) {
      if (this.#fallbackReason === undefined) {
        throw error;
      }
    }
  }

  get #usablePermit(): CapturePermit | undefined {
    return this.#fallbackReason === undefined && this.#expectedSection !== undefined ? this.#permit : undefined;
  }

  /** Undefined if the monitor has to take this checkpoint. */
  async #captureInShim(request: PermitRequest): Promise<ShimCapture | undefined> {
    const permit = this.#usablePermit;
    if (permit === undefined) {
      return undefined;
    }
    const { timeoutMs = CAPTURE_TIMEOUT_MS, encoding } = request.options;
    const sentAtMs = monotonicMs();
    try {
      permit.grant(this.#chooseFullStop(sentAtMs), this.#permitMs, encoding?.terms);
      this.#encoding = encoding;
      const hasStopped = await permit.waitFor(CAPTURE_PROGRESS.stopped, timeoutMs);
      const stateBytes = this.#takeCollected();
      if (!hasStopped) {
        throw stopTimedOut(timeoutMs);
      }
      if (stateBytes !== undefined) {
        await readPendingEvents(this.#qmp);
        return describeEncoded(permit, stateBytes, sentAtMs);
      }
      return permit.progress === CAPTURE_PROGRESS.declined ? undefined : await this.#copy(permit, request, sentAtMs);
    } catch (error) {
      this.#abandon(permit, encoding);
      throw permit.isClosed ? QmpFailure.closed("a checkpoint", "QEMU has exited, or the engine has detached") : error;
    }
  }

  #abandon(permit: CapturePermit, encoding: Encoding | undefined): void {
    if (permit.revoke()) {
      encoding?.onLost();
    }
    this.#isAbandoning = true;
    void permit.waitFor(CAPTURE_PROGRESS.resumed).then(() => {
      this.#isAbandoning = false;
    });
  }

  /** Returns the length of the device state if the epoch was encoded. */
  #takeCollected(): number | undefined {
    this.collect();
    const collected = this.#collected;
    this.#encoding = this.#collected = undefined;
    if (collected instanceof CheckpointFailure) {
      throw collected;
    }
    return collected?.stateBytes;
  }

  /** Lets the caller copy memory while the shim waits. */
  async #copy(
    permit: CapturePermit,
    { whileStopped, state, options }: PermitRequest,
    sentAtMs: number,
  ): Promise<Capture> {
    const { timeoutMs = CAPTURE_TIMEOUT_MS, holdMs = 0 } = options;
    const stoppedAtMs = monotonicMs();
    requirePaused(permit);
    whileStopped();
    requirePaused(permit);
    if (holdMs > 0) {
      await sleep(holdMs);
    }
    permit.revoke();
    const copiedAtMs = monotonicMs();
    const stateBytes = await this.#readState(permit, state, timeoutMs);
    const savedAtMs = monotonicMs();
    options.onSaved?.(stateBytes);
    await permit.waitFor(CAPTURE_PROGRESS.resumed);
    return { stateBytes, phases: measurePhases({ sentAtMs, stoppedAtMs, copiedAtMs, savedAtMs }), isByShim: true };
  }

  /** Prefers the cause that the shim reports. */
  #fallBack(symptom: string): CheckpointFailure {
    const reason = readShortcutCause(this.#pid, "fast checkpoints") ?? symptom;
    this.#fallbackReason = reason;
    this.endEncoding();
    return new CheckpointFailure({ code: "StateMalformed", stateBytes: 0 }, reason);
  }

  #chooseFullStop(nowMs: number): boolean {
    const isFull = nowMs - this.#fullStopAtMs >= FULL_STOP_INTERVAL_MS;
    this.#fullStopAtMs = isFull ? nowMs : this.#fullStopAtMs;
    return isFull;
  }

  async #readState(permit: CapturePermit, state: Buffer, timeoutMs: number): Promise<number> {
    await readPendingEvents(this.#qmp);
    if (!(await permit.waitFor(CAPTURE_PROGRESS.saved, timeoutMs))) {
      throw saveTimedOut(timeoutMs);
    }
    const stateBytes = permit.readState(state);
    if (!isStateStream(state, stateBytes)) {
      throw this.#fallBack(SAVE_FAILED);
    }
    this.#monitor.recordRunningState(state);
    return stateBytes;
  }
}

/**
 * The event loop reads the monitor between two immediates. So an event from before the stop, such as a press of the power button, is
 * known before the checkpoint can be sent.
 */
function readPendingEvents({ fileDescriptor }: QmpClient): Promise<void> | undefined {
  const isPending = fileDescriptor === undefined || waitUntilReadable(fileDescriptor, 0);
  return isPending ? new Promise((resolve) => setImmediate(() => setImmediate(resolve))) : undefined;
}

function describeEncoded(permit: CapturePermit, stateBytes: number, sentAtMs: number): ShimCapture {
  const tookMs = monotonicMs() - sentAtMs;
  const stopMs = permit.readDurationMs(CAPTURE_TIME.stop, tookMs);
  const scanMs = permit.readDurationMs(CAPTURE_TIME.scan, tookMs);
  const saveMs = permit.readDurationMs(CAPTURE_TIME.save, tookMs);
  const copyMs = permit.readDurationMs(CAPTURE_TIME.copy, tookMs);
  const resumeMs = permit.readDurationMs(CAPTURE_TIME.resume, CAPTURE_TIMEOUT_MS);
  const pauseMs = Math.min(tookMs, stopMs + scanMs + saveMs + copyMs);
  const phases = { stopMs, copyMs, saveMs, answerMs: tookMs - pauseMs, pauseMs };
  return { stateBytes, phases, isByShim: true, encoded: { scanMs, resumeMs } };
}

function requirePaused(permit: CapturePermit): void {
  if (!permit.isTaken) {
    throw new CheckpointFailure(
      { code: "PermitExpired" },
      "QEMU resumed the VM before its memory was copied; is the host overloaded?",
    );
  }
}
