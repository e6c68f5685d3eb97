/**
 * The primary's end of a replication session: first copy (first-copy.ts), then epochs, over one connection.
 *
 * An epoch is captured while the guest stands still (memory copied out, output position and disk boundary marked) and shipped
 * while it runs on. Up to EPOCHS_IN_FLIGHT of them may wait for their acknowledgement. The stream is ordered: disk writes go
 * out as they happen, labelled with the epoch the guest was in, pages and device state after the stop, `epochEnd` last.
 *
 * In a session of HighAvailability the guest is not stopped, and no memory goes out but what a boot needs. An epoch
 * there is what the guest wrote to its disks in one turn of the event loop; each write is answered when its epoch is
 * acknowledged. `copyMemory` and then `startEpochs` turn such a session into one with checkpoints.
 *
 * Contract with the protocol machine: `copied` once the copy has caught up, `captured` for each epoch in order, nothing after
 * `end`. Pages that were scanned and not acknowledged go back to `lacking`, so a later session may start from them. Frames that
 * were not acknowledged are kept, at most of EPOCHS_IN_FLIGHT epochs and the one the guest is in, to be sent again on another link.
 */
import { type CheckpointContract } from "../../core/assignment.ts";
import {
  encodeDiskWrite,
  encodeDiskZero,
  encodeEpochEnd,
  type Frame,
  type FrameParts,
  payloadBytesOf,
} from "../../core/frames.ts";
import { PageRuns, type PageSet, union } from "../../../platform/memory/page-runs.ts";
import { PreciseTimer } from "../../../platform/memory/precise-timer.ts";
import { type FrameConnection } from "../../../platform/net/frame-connection.ts";
import { type Checkpointer, readLastSection } from "../../../platform/qemu/device-state.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { type Log } from "../../../platform/telemetry/log.ts";
import { type CapturedEpoch, EpochShipper } from "./epoch-shipper.ts";
import { EpochSlots, reservePages, type Slot } from "./epoch-slots.ts";
import { slowdownMaxOf, planEpochPagesMax } from "./convergence.ts";
import { CopyAhead } from "./copy-ahead.ts";
import { EpochThrottle } from "./epoch-throttle.ts";
import { type Figures } from "./checkpoint-stats.ts";
import { FirstCopy } from "./first-copy.ts";
import { FrameSender } from "./frame-sender.ts";
import { GuestThrottle } from "./guest-throttle.ts";
import { type Guest } from "../guest/guest.ts";
import { observeEpoch, type PacingState, planCapture, startPacing } from "./pacing.ts";
import { type DiskStream, type PrimaryDisks } from "../disks/primary-disks.ts";
import { copyWhileRunning } from "./ram-copy.ts";
import { Verification } from "./verification.ts";
import { WriteBatches } from "../disks/write-batches.ts";

const EPOCHS_IN_FLIGHT = 3;
const CAPTURE_FAILURES_MAX = 3;
/**
 * A stop that takes longer than this is taken to wait for a disk that hangs; see primary-stall.ts.
 */
const STOP_PATIENCE_MS = 5_000;
/** How long to wait for the end of another stop of the guest. */
const BUSY_CHECKPOINT_MS = 2;
const DUE_NOW_MS = 0.05;
/** A guest that fell idle before its gap was over is checkpointed this much later at most. */
const BUSY_LOOK_MS = 0.5;
/** A guest with one client falls idle this soon after its reply. */
const LOOK_CLOSELY_MS = 0.5;
const CLOSE_LOOK_MS = 0.1;

type Epoch = CapturedEpoch & {
  readonly outputPosition: number;
  readonly outputSinceMs: number | undefined;
  readonly capturedAtMs: number;
  readonly ahead: CopyAhead | undefined;
};

export type ReplicationEvents = {
  /** It is known how much a copy has to send; more than that was assumed before. */
  readonly onCounted: () => void;
  readonly onCopied: () => void;
  readonly onCaptured: (epoch: number, final: boolean) => void;
  /** This session cannot go on; the guest can. */
  readonly onBroken: () => void;
  /** The guest cannot be checkpointed any more. `isBlocked`: QEMU has not stopped in time, and may still do so. */
  readonly onFailed: (why: string, isBlocked: boolean) => void;
  /**
   * Whether the guest still has the devices that it had when the engine attached. It is asked when a checkpoint
   * suggests a change; if there is one, that checkpoint is not shipped, because the standby could not load it.
   */
  readonly keepsDevices: () => Promise<boolean>;
};

const codeOf = (error: unknown): string | undefined =>
  (error as { readonly detail?: { readonly code?: string } }).detail?.code;

export class Replication implements DiskStream {
  readonly session: string;
  readonly copies: FirstCopy;
  readonly #guest: Guest;
  readonly #disks: PrimaryDisks;
  readonly #figures: Figures;
  readonly #events: ReplicationEvents;
  readonly #log: Log;
  readonly #lacking: PageSet;
  readonly #scanned = new PageRuns();
  readonly #merged = new PageRuns();
  readonly #slots = new EpochSlots();
  readonly #inFlight: Epoch[] = [];
  readonly #sender: FrameSender;
  readonly #shipper: EpochShipper;
  readonly #brake: GuestThrottle;
  readonly #epochBrake: EpochThrottle;
  readonly #writes = new WriteBatches();
  #contract: CheckpointContract;
  #pacing: PacingState;
  /** 0 while bulk data goes out, then the epoch the guest is in. */
  #epoch = 0;
  #ended = false;
  #isCapturing = false;
  #captureDone: Promise<void> = Promise.resolve();
  #isRunningEpochs = false;
  #finalWanted = false;
  #isStoppedForGood = false;
  /** The pages of the current epoch that are sent ahead of its stop. */
  #ahead: CopyAhead | undefined;
  #isCopyingAhead = false;
  #aheadDone: Promise<void> = Promise.resolve();
  #throttled = false;
  readonly #timer = new PreciseTimer(() => {
    this.#schedule();
  });
  #startedAtMs = 0;
  #resumedAtMs = 0;
  #failures = 0;
  #epochRecords = 0;
  #epochBytes = 0;
  /** Whether the answers to disk writes wait for the standby, as they do in HighAvailability. */
  #isSynchronous = false;
  /**
   * This and `#mappingsCount` are from the last checkpoint; a change in either suggests that a device was plugged in.
   */
  #lastSection: number | undefined;
  #mappingsCount: number | undefined;
  /** Whether `lacking` may hold pages; what is added to it later is for the next session. */
  #isLacking = true;
  /** The verification that was begun last. */
  verification: Verification | undefined;
  #isHurried = false;

  constructor(options: {
    readonly session: string;
    readonly guest: Guest;
    readonly disks: PrimaryDisks;
    readonly connection: FrameConnection<Frame>;
    readonly contract: CheckpointContract;
    readonly linkShare: number | undefined;
    readonly lacking: PageSet;
    readonly figures: Figures;
    readonly events: ReplicationEvents;
    readonly log: Log;
  }) {
    this.session = options.session;
    this.#guest = options.guest;
    this.#disks = options.disks;
    this.#contract = options.contract;
    this.#lacking = options.lacking;
    this.#figures = options.figures;
    this.#events = options.events;
    this.#log = options.log;
    this.#pacing = startPacing(options.contract);
    this.#sender = new FrameSender(options.connection, options.figures, options.linkShare);
    this.#shipper = new EpochShipper(this.#sender, options.figures, () => {
      this.#schedule();
    });
    this.#brake = new GuestThrottle(options.guest, options.log, {
      syncDisks: () => options.disks.sync(),
      onStopping: () => {
        this.#sender.wakeWrites();
      },
      onStopped: (ms) => {
        options.figures.addPhase("hold", ms);
      },
    });
    this.#epochBrake = new EpochThrottle(this.#brake, () => slowdownMaxOf(this.#contract));
    this.copies = new FirstCopy({
      ...options,
      stream: this,
      sender: this.#sender,
      brake: this.#brake,
      contract: () => this.#contract,
      onCounted: options.events.onCounted,
      onCopied: () => {
        this.#endBatch(); // This is in the same turn as the effects of `copied`, so no write comes between.
        options.events.onCopied();
        if (this.#isSynchronous) {
          this.#brake.hold(0); // No checkpoints follow that would end the slowdown of the copy.
        }
      },
    });
  }

  // The stream.

  writeRoom(): Promise<void> | undefined {
    return this.#sender.writeRoom(() => this.#isCapturing || this.#brake.isStopping);
  }

  sendDiskWrite(disk: number, offset: number, data: Buffer): void {
    this.copies.noteGuestWrite();
    this.#sender.noteWrite(data.length, this.#epoch === 0 || this.copies.isCopyingMemory || this.#shipper.isUnderWay);
    this.verification?.noteDiskWrite(disk, offset, data.length, data);
    this.#sendDiskParts(encodeDiskWrite(this.#epoch, disk, offset, data), this.#epoch);
  }

  sendDiskWriteZero(disk: number, offset: number, bytes: number): void {
    this.verification?.noteDiskWrite(disk, offset, bytes, undefined);
    this.#sendDiskParts(encodeDiskZero(this.#epoch, disk, offset, bytes), this.#epoch);
  }

  acknowledged(): Promise<void> | undefined {
    return this.#writes.acknowledged;
  }

  #sendDiskParts(parts: FrameParts, epoch: number): void {
    if (this.#isSynchronous && epoch > 0 && !this.#writes.isOpen) {
      this.#writes.begin(this.#epoch);
      queueMicrotask(() => {
        this.#endBatch();
      });
    }
    const bytes = payloadBytesOf(parts);
    if (epoch > 0) {
      this.#epochRecords += 1;
      this.#epochBytes += bytes;
    }
    this.#figures.diskBytes += bytes;
    this.#sender.send(epoch, parts);
  }

  /** The link is lost; the standby holds all before epoch `from`, and gets the rest on another one. */
  resume(connection: FrameConnection<Frame>, from: number): void {
    this.#sender.resume(connection, from);
    this.verification?.whenResumed();
    this.#log.info({ session: this.session, from }, "the session goes on over another link");
  }

  /** Returns a comparison of the standby with the guest, for the caller to run. Replication goes on meanwhile. */
  verify(): Verification {
    this.verification = new Verification({
      memory: this.#isSynchronous ? undefined : this.#guest.memory,
      disks: this.#disks,
      mibPerSecond: () => this.#contract.resyncMiBPerSecond,
      session: {
        send: (parts) => {
          this.#sender.send(0, parts);
        },
        readSentEpoch: () => (this.#isSynchronous ? this.#epoch - 1 : undefined),
        hurry: () => {
          this.#isHurried = true;
          this.#schedule();
        },
        copyPages: (runs) => {
          this.#lacking.add(runs);
          this.#isLacking = true;
          this.#shipper.forgetPages();
        },
      },
    });
    return this.verification;
  }

  // Epochs.

  setContract(contract: CheckpointContract): void {
    this.#contract = contract;
  }

  setLinkShare(bytesPerSecond: number | undefined): void {
    this.#sender.setShare(bytesPerSecond);
    this.#schedule();
  }

  /** Whether the guest wants more of the links than its share, or did a moment ago. */
  get isLimitedToShare(): boolean {
    return this.#sender.isLimitedToShare;
  }

  /**
   * Makes the guest's writes wait for the standby from now on. Epoch `first` is sent empty, to confirm that the standby
   * has all earlier data.
   */
  startWrites(first: number): void {
    this.#epoch = first;
    this.#disks.setEpoch(first);
    this.#isSynchronous = true;
    this.#writes.begin(this.#epoch);
    this.#endBatch();
  }

  #endBatch(): void {
    const epoch = this.#writes.end();
    if (epoch === undefined || this.#ended) {
      return;
    }
    const totals = { pageCount: 0, diskRecords: this.#epochRecords, bytes: this.#epochBytes, deviceStateBytes: 0 };
    this.#nextEpoch();
    this.#sender.send(epoch, encodeEpochEnd(epoch, totals), () => undefined);
    this.#events.onCaptured(epoch, false);
  }

  #nextEpoch(): void {
    this.#epoch += 1;
    this.#disks.setEpoch(this.#epoch);
    this.#epochRecords = 0;
    this.#epochBytes = 0;
  }

  /**
   * Starts checkpoints. Output is held from the stop of epoch `first` on; after `copyMemory` it is held at once, so
   * that disk writes need not wait any more.
   */
  startEpochs(first: number): void {
    this.verification?.end("the guest goes over to checkpoints");
    if (this.#isSynchronous) {
      this.#guest.shim.gate.setMode("held");
      this.#isSynchronous = false;
      this.#writes.answer(Infinity);
    }
    this.#epoch = first;
    this.#disks.setEpoch(first);
    this.#isRunningEpochs = true;
    this.#noteResumed(monotonicMs());
    this.#epochBrake.begin(this.copies.rates.sendsPerMs);
    this.#guest.shim.gate.onOutput(() => {
      this.#schedule();
    });
    this.#slots.expect(this.#lacking.size());
    this.#capture();
  }

  captureFinal(): void {
    this.verification?.end("the guest is handed over to its other side");
    this.#finalWanted = true;
    this.#sender.hurry();
    this.#brake.hold(0);
    this.#schedule();
  }

  #schedule(): void {
    if (!this.#mayCapture()) {
      return; // The end of the capture, or the next acknowledgement, asks again.
    }
    const nowMs = monotonicMs();
    const { outputSinceMs } = this.#guest.shim.gate;
    const isBusy = outputSinceMs !== undefined && this.#guest.isBusy();
    const since = { startedAtMs: this.#startedAtMs, resumedAtMs: this.#resumedAtMs, outputSinceMs };
    const moment = { ...since, isBusy, linkFreeAtMs: this.#sender.freeAtMs };
    const dueMs = this.#finalWanted || this.#isHurried ? 0 : planCapture(this.#pacing, moment, this.#contract) - nowMs;
    if (dueMs < DUE_NOW_MS) {
      this.#timer.disarm();
      this.#capture();
    } else {
      const lookMs = isBusy && nowMs - outputSinceMs < LOOK_CLOSELY_MS ? CLOSE_LOOK_MS : BUSY_LOOK_MS;
      this.#timer.arm(isBusy ? Math.min(dueMs, lookMs) : dueMs);
    }
  }

  #mayCapture(): boolean {
    const isBusy = this.#isCapturing || this.#isCopyingAhead;
    if (this.#ended || !this.#isRunningEpochs || isBusy || this.#isStoppedForGood) {
      return false;
    }
    // While an epoch leaves in pieces, another one would only repeat its pages.
    const isOneEnough = this.#throttled || (this.#sender.share !== undefined && this.#shipper.isUnderWay);
    return this.#finalWanted || this.#inFlight.length < (isOneEnough ? 1 : EPOCHS_IN_FLIGHT);
  }

  #capture(): void {
    const { checkpointer } = this.#guest;
    if (this.#ended || this.#isCapturing || checkpointer === undefined) {
      return;
    }
    if (checkpointer.isCapturing) {
      this.#timer.arm(BUSY_CHECKPOINT_MS); // The previous session or the brake is stopping the guest.
      return;
    }
    this.#captureDone = this.#takeCheckpoint(checkpointer);
  }

  async #takeCheckpoint(checkpointer: Checkpointer): Promise<void> {
    this.#isCapturing = true;
    this.#sender.wakeWrites();
    const final = this.#finalWanted;
    const startedAtMs = monotonicMs();
    const intervalMs = startedAtMs - this.#startedAtMs;
    this.#startedAtMs = startedAtMs;
    const slot = this.#slots.take();
    const copied: Epoch[] = [];
    try {
      if (final) {
        this.#brake.hold(0);
        await this.#guest.pause.begin();
        this.#isStoppedForGood = true;
      }
      this.#guest.shim.setQuiet(true);
      const { stateBytes, phases } = await checkpointer.capture(
        () => {
          copied.push(...this.#copyOut(slot, final));
        },
        slot.state,
        { timeoutMs: STOP_PATIENCE_MS },
      );
      this.#guest.shim.setQuiet(false);
      const [captured] = copied;
      this.#noteResumed(monotonicMs() - phases.answerMs);
      this.#failures = 0;
      if (captured === undefined) {
        this.#isCapturing = false;
        this.#slots.giveBack(slot);
        this.#aheadDone = this.#copyAhead().catch((error: unknown) => {
          this.#whenCopyAheadFailed(error);
        });
        return;
      }
      this.#notePhases(phases, captured, { intervalMs, packetCount: this.#guest.shim.gate.countNewPackets() });
      if (this.#mayHaveOtherDevices(slot.state, stateBytes) && !(await this.#events.keepsDevices())) {
        throw new Error("the guest has other devices than it began with");
      }
      this.#isCapturing = false;
      this.#ship(captured, stateBytes, final);
      this.#schedule();
    } catch (error) {
      this.#guest.shim.setQuiet(false);
      this.#isCapturing = false;
      this.#whenCaptureFailed(error, slot, copied[0]);
    }
  }

  /** Whether a checkpoint suggests that the devices have changed; always true for the first of a session. */
  #mayHaveOtherDevices(state: Buffer, stateBytes: number): boolean {
    const lastSection = readLastSection(state, stateBytes);
    const { mappingsCount } = this.#guest.shim;
    const isSame = lastSection === this.#lastSection && mappingsCount === this.#mappingsCount;
    this.#lastSection = lastSection;
    this.#mappingsCount = mappingsCount;
    return !isSame;
  }

  #noteResumed(atMs: number): void {
    this.#resumedAtMs = atMs;
    this.#epochBrake.noteResumed(atMs);
  }

  /** Most of an epoch that would take too long to copy in its pause goes out while the guest runs; then it is captured again. */
  async #copyAhead(): Promise<void> {
    if (this.#ended) {
      return;
    }
    const memory = copyWhileRunning(this.#guest.memory);
    const slowdownMax = (): number => slowdownMaxOf(this.#contract);
    const parts = { memory, sender: this.#sender, lacking: this.#lacking, guest: this.#brake, slowdownMax };
    this.#ahead ??= new CopyAhead({
      epoch: this.#epoch,
      ...parts,
      onSent: (runs, data) => {
        this.verification?.notePages(runs, data);
      },
    });
    this.#isCopyingAhead = true;
    this.#shipper.forgetPages();
    const { isCopied, isStopped } = await this.#ahead.run();
    this.#isCopyingAhead = false;
    if (isCopied) {
      this.#slots.expect(this.#lacking.size());
      this.#capture();
    } else if (!isStopped) {
      this.#log.warn({ session: this.session }, "the guest writes more than the standby takes");
      this.#events.onBroken();
    }
  }

  /**
   * Captures the epoch while the guest stands still, so nothing here may wait or allocate more than it must. Returns no
   * epoch if copying its pages would take too long.
   */
  #copyOut(slot: Slot, final: boolean): readonly Epoch[] {
    if (this.#ended) {
      return []; // The session ended while QEMU was stopping; its brake and the disks' epoch must stay as they are.
    }
    const { shim } = this.#guest;
    const stoppedAtMs = monotonicMs();
    const runs = this.#copyPages(slot, final);
    if (runs === undefined) {
      return [];
    }
    const copiedMs = monotonicMs();
    if (shim.gate.mode !== "held") {
      shim.gate.setMode("held");
    }
    const { outputSinceMs } = shim.gate;
    const outputPosition = shim.gate.position();
    if (!final) {
      this.#epochBrake.noteCaptured(runs.pageCount, stoppedAtMs);
    }
    const ahead = this.#ahead;
    this.#ahead = undefined;
    const epoch = this.#epoch;
    this.#isHurried = false;
    this.verification?.whenStopped(epoch);
    const diskRecords = this.#epochRecords;
    const diskBytes = this.#epochBytes + (ahead?.bytes ?? 0);
    this.#nextEpoch();
    const output = { outputPosition, outputSinceMs };
    return [{ epoch, ...output, capturedAtMs: copiedMs, runs, slot, diskRecords, diskBytes, ahead }];
  }

  /**
   * Copies the written pages into the slot; undefined if they are too many. Pages that are not copied go back to
   * `lacking`, because a scan does not find them again.
   */
  #copyPages(slot: Slot, final: boolean): PageRuns | undefined {
    const { memory } = this.#guest;
    const startedMs = monotonicMs();
    const runs = new PageRuns(256);
    runs.add(0, memory.pageCount);
    try {
      memory.scan(this.#scanned, "stopped");
      this.#takeLacking(runs);
      if (!final && this.#isTooMuch(runs)) {
        this.#giveBack(runs);
        return undefined;
      }
      const scannedMs = monotonicMs();
      reservePages(slot, runs.pageCount);
      memory.read(runs, slot.pages);
      this.#figures.addPhase("scan", scannedMs - startedMs);
      this.#figures.addPhase("copy", monotonicMs() - scannedMs);
      return runs;
    } catch (error) {
      this.#giveBack(runs);
      throw error;
    }
  }

  #giveBack(runs: PageRuns): void {
    this.#lacking.add(runs);
    this.#isLacking = true;
  }

  /**
   * Whether the pages are too many for a pause. An epoch is copied ahead only once: the next stop copies all that is
   * left, however fast the guest writes.
   */
  #isTooMuch(runs: PageRuns): boolean {
    return this.#ahead === undefined && runs.pageCount > planEpochPagesMax(this.copies.rates.copiesPerMs);
  }

  /** What this epoch carries: what was just scanned and what an earlier attempt left behind. */
  #takeLacking(runs: PageRuns): void {
    if (!this.#isLacking) {
      runs.copyFrom(this.#scanned);
      return;
    }
    this.#isLacking = false;
    this.#lacking.toRuns(this.#merged);
    union(this.#scanned, this.#merged, runs);
    this.#lacking.clear();
  }

  #ship(epoch: Epoch, stateBytes: number, final: boolean): void {
    if (this.#ended) {
      this.#lacking.add(epoch.runs);
      epoch.ahead?.giveBack();
      return;
    }
    this.#inFlight.push(epoch);
    this.#slots.expect(epoch.runs.pageCount);
    this.#figures.addCheckpoint(epoch.runs.pageCount, monotonicMs());
    this.verification?.whenCaptured(epoch.epoch, epoch.runs, epoch.slot.pages);
    this.#shipper.ship(epoch, stateBytes);
    this.#events.onCaptured(epoch.epoch, final);
  }

  /** The machine has the acknowledgement: let the output leave. */
  release(throughEpoch: number): void {
    const { gate } = this.#guest.shim;
    let last: Epoch | undefined;
    const releasedAtMs = monotonicMs();
    while ((this.#inFlight[0]?.epoch ?? Infinity) <= throughEpoch) {
      last = this.#inFlight.shift();
      if (last !== undefined) {
        this.#slots.giveBack(last.slot);
        this.#noteRelease(last, releasedAtMs);
      }
    }
    this.#sender.acknowledge(throughEpoch);
    if (last !== undefined) {
      gate.releaseThrough(last.outputPosition);
    }
    this.#disks.acknowledge(throughEpoch);
    this.#writes.answer(throughEpoch);
    this.#schedule();
  }

  #noteRelease(epoch: Epoch, nowMs: number): void {
    this.#figures.addPhase("acknowledge", nowMs - epoch.capturedAtMs);
    if (epoch.outputSinceMs !== undefined) {
      this.#figures.addLatency(nowMs - epoch.outputSinceMs);
    }
    this.#epochBrake.noteAcknowledged(epoch.runs.pageCount, epoch.capturedAtMs, nowMs);
    this.#decideThrottle();
  }

  /**
   * Keeps to the latency contract by allowing only one epoch in flight. That is the strongest limit there is, so
   * latency that is still too high is only reported.
   */
  #decideThrottle(): void {
    const { recentAddedLatency } = this.#figures;
    if (recentAddedLatency.count % 32 === 0) {
      this.#throttled = recentAddedLatency.quantile(0.9) > this.#contract.maxAddedLatencyMs;
    }
  }

  /** When the oldest unacknowledged epoch was captured, or its batch of writes begun; undefined if there is none. */
  get oldestUnacknowledgedMs(): number | undefined {
    return this.#inFlight[0]?.capturedAtMs ?? this.#writes.oldestMs;
  }

  /** Since when the standby owes an answer to the oldest epoch, however long that took to send. */
  get waitsSinceMs(): number {
    return this.#sender.waitsSinceMs;
  }

  get isThrottled(): boolean {
    return this.#throttled;
  }

  /** The share of its time for which the guest stands still, so that the standby can follow. */
  get slowdown(): number {
    return this.#brake.slowdown;
  }

  /** After {@link end}: resolves when `lacking` has all that the standby lacks. Another session begins no sooner. */
  async settle(): Promise<void> {
    await this.copies.settle();
    await this.#captureDone;
    await this.#aheadDone;
  }

  /** Ends the session. What was sent in epochs after `acked` counts as lacking at the standby. */
  end(acked: number): void {
    if (this.#ended) {
      return;
    }
    this.#ended = true;
    this.verification?.end("the session with the standby ended");
    this.#timer.close();
    this.#brake.hold(0);
    this.copies.end();
    for (const { epoch, runs, ahead } of this.#inFlight) {
      if (epoch > acked) {
        this.#lacking.add(runs);
        ahead?.giveBack();
      }
    }
    this.#ahead?.giveBack();
    this.#inFlight.length = 0;
    this.#sender.end();
    this.#disks.acknowledge(acked);
    this.#disks.endSession();
    this.#writes.answer(Infinity); // By now the guest's output is held, or may leave without the standby.
  }

  #whenCaptureFailed(error: unknown, slot: Slot, copied: Epoch | undefined): void {
    this.#slots.giveBack(slot);
    if (copied !== undefined) {
      // Its disk writes are in the stream under a number that will never be whole: only a new session can go on.
      this.#lacking.add(copied.runs);
      copied.ahead?.giveBack();
      this.#log.warn({ error, session: this.session }, "a checkpoint failed after memory was copied");
      this.#events.onBroken();
      return;
    }
    if (codeOf(error) === "CheckpointBusy") {
      // The last session's checkpoint is still under way.
      setTimeout(() => {
        this.#capture();
      }, BUSY_CHECKPOINT_MS);
      return;
    }
    this.#whenStopFailed(error);
  }

  /** Another try would copy all that is left in one pause, so a new session copies it beside the running guest. */
  #whenCopyAheadFailed(error: unknown): void {
    this.#isCopyingAhead = false;
    if (codeOf(error) === "StopTimedOut") {
      this.#whenStopFailed(error);
      return;
    }
    this.#log.warn({ error, session: this.session }, "a copy ahead of a checkpoint failed");
    this.#events.onBroken();
  }

  #whenStopFailed(error: unknown): void {
    this.#failures += 1;
    this.#log.warn({ error, session: this.session }, "a checkpoint failed");
    const isBlocked = codeOf(error) === "StopTimedOut";
    if (this.#failures >= CAPTURE_FAILURES_MAX || isBlocked) {
      this.#events.onFailed(`checkpoints fail: ${error instanceof Error ? error.message : String(error)}`, isBlocked);
      return;
    }
    this.#noteResumed(monotonicMs());
    this.#schedule();
  }

  #notePhases(
    phases: { readonly stopMs: number; readonly saveMs: number; readonly pauseMs: number },
    epoch: Epoch,
    seen: { readonly intervalMs: number; readonly packetCount: number },
  ): void {
    this.#figures.addPhase("pause", phases.pauseMs);
    this.#figures.addPhase("stop", phases.stopMs);
    this.#figures.addPhase("deviceState", phases.saveMs);
    const sample = { pauseMs: phases.pauseMs, pageCount: epoch.runs.pageCount, ...seen };
    this.#pacing = observeEpoch(this.#pacing, sample, this.#contract);
  }
}
