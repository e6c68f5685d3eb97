/**
 * Client of the shim's checkpoints. shim/capture.c specifies the exchange.
 *
 * The pod can write anything to the shared memory. So the file must be sealed, the descriptors must be eventfds, and every number
 * is checked or limited.
 */
import { closeSync } from "node:fs";
import { startLateTimer } from "../telemetry/late-timer.ts";
import { AllocatedRange } from "./allocated-range.ts";
import {
  CACHE_OFFSET,
  CAPTURE_BYTES,
  type CAPTURE_TIME,
  CAPTURE_WORD as WORD,
  type CaptureAreas,
  PAGES_OFFSET,
  viewCaptureAreas,
} from "./capture-layout.ts";
import { flock, openPidfd } from "./libc.ts";
import { type CaptureHeader, PageBudget } from "./page-budget.ts";
import { CACHE_PAGES_MAX, TABLE_PAGES } from "./page-table.ts";
import { PodDescriptor, watchPodEventfd } from "./pod-files.ts";
import { PAGE_BYTES } from "./ram-blocks.ts";
import { mapSealedMemory, type SealedMemory } from "./sealed-memory.ts";
import { SPEEDUPS_OFF_REASON } from "./shim-layout.ts";
import { LOCK_EX_NB, readShortcutCause } from "./shim.ts";

export const CAPTURE_PROGRESS = { none: 0, stopped: 1, saved: 2, resumed: 3, declined: 4 } as const;

const LINK = "/memfd:twinrun-capture (deleted)";
const VERSION = 1;
const PERMIT = { none: 0, granted: 1, taken: 2, encoding: 3, encoded: 4 } as const;
const STATUS = { ready: 0, noSymbols: 1 } as const;
const NO_SYMBOLS =
  "this QEMU does not export the functions that pause and save a VM: use a QEMU that was built with modules";
const OTHER_RELEASE = "QEMU was started with the shim of another release: replace this replica, or restart the VM";

/** Allows the shim to take the dirty pages from the log, and to encode them. */
export type EncodingTerms = {
  /** At most TABLE_PAGES. A larger epoch is left to the engine. */
  readonly pagesMax: number;
  readonly cachePages: number;
  /** True if the standby was sent every epoch that the shim has encoded since this was last false, and no other. */
  readonly hasBases: boolean;
  /** See `lossesCount` in dirty-log.ts. After a further loss the epoch is left to the engine. */
  readonly knownLosses: number;
  /** Pages that must not be reduced to their changes. */
  readonly full?: { readonly from: number; readonly to: number } | undefined;
};

/** Its lengths fit the areas, which are shared memory and must not be retained. */
export type EncodedEpoch = {
  readonly areas: CaptureAreas;
  readonly pagesCount: number;
  readonly stateBytes: number;
  readonly hasStateDelta: boolean;
  /** The head of the output ring during the pause. */
  readonly outputHead: number;
};

const viewHeader = (memory: ArrayBuffer): CaptureHeader => ({
  words: new Int32Array(memory, 0, PAGE_BYTES / 4),
  times: new Float64Array(memory, 0, PAGE_BYTES / 8),
});

export class CapturePermit {
  readonly budget: PageBudget;
  readonly #header: CaptureHeader;
  #areas: CaptureAreas | undefined;
  readonly #cache: AllocatedRange;
  readonly #pages: AllocatedRange;
  /** Of the last permit. */
  #pagesMax = 0;
  readonly #permitFd: PodDescriptor;
  readonly #resources = new DisposableStack();
  #onProgress: (() => void) | undefined;

  /**
   * Throws the reason if the shim takes no checkpoints. Call it after QEMU has answered a command, which proves that no checkpoint
   * of an earlier engine is under way.
   */
  constructor(pid: number) {
    const opened = this.#resources;
    try {
      const { fd, bytes } = openCapture(pid, opened);
      this.#header = viewHeader(bytes);
      this.#areas = viewCaptureAreas(bytes);
      if (this.#load(WORD.version) !== VERSION) {
        throw new Error(OTHER_RELEASE);
      }
      if (this.#load(WORD.status) !== STATUS.ready) {
        const reason = this.#load(WORD.status) === STATUS.noSymbols ? NO_SYMBOLS : SPEEDUPS_OFF_REASON;
        throw new Error(readShortcutCause(pid, "fast checkpoints") ?? reason);
      }
      const pidfd = opened.adopt(openPidfd(pid), closeSync);
      this.#permitFd = opened.use(PodDescriptor.open(pidfd, this.#load(WORD.permitFd), "eventfd"));
      watchPodEventfd(pidfd, this.#load(WORD.progressFd), opened, () => {
        this.#onProgress?.();
        this.budget.confirmHold();
      });
      this.#cache = new AllocatedRange(fd, CACHE_OFFSET, CACHE_PAGES_MAX);
      this.#pages = new AllocatedRange(fd, PAGES_OFFSET, TABLE_PAGES);
      this.budget = new PageBudget(this.#header, () => this.#signalShim());
      this.budget.clear();
    } catch (error) {
      opened.dispose();
      throw error;
    }
  }

  get isClosed(): boolean {
    return this.#resources.disposed;
  }

  get progress(): number {
    return this.#load(WORD.progress);
  }

  /** Once the VM has stopped, true proves that it has not run since. */
  get isTaken(): boolean {
    return this.#load(WORD.permit) === PERMIT.taken;
  }

  /** Permits one checkpoint, in which the shim waits up to `waitMs` for {@link revoke}. The previous one must have ended. */
  grant(isFullStop: boolean, waitMs: number, terms?: EncodingTerms): void {
    const { words } = this.#header;
    this.#pagesMax = terms !== undefined && this.#allocate(terms.cachePages, terms.pagesMax) ? terms.pagesMax : 0;
    if (terms !== undefined) {
      words[WORD.cachePages] = terms.hasBases ? 0 : terms.cachePages;
      words[WORD.knownLosses] = terms.knownLosses;
      words[WORD.fullFrom] = terms.full?.from ?? 0;
      words[WORD.fullTo] = terms.full?.to ?? 0;
    }
    words[WORD.pagesMax] = this.#pagesMax;
    words[WORD.waitMs] = waitMs;
    words[WORD.progress] = CAPTURE_PROGRESS.none;
    words[WORD.isFullStop] = Number(isFullStop);
    Atomics.store(words, WORD.permit, PERMIT.granted);
    this.#signalShim();
  }

  /** Undefined until the shim has encoded the permit's epoch. Throws if that exceeds the terms. */
  readEncoded(): EncodedEpoch | undefined {
    const areas = this.#areas;
    if (areas === undefined || this.#load(WORD.permit) !== PERMIT.encoded) {
      return undefined;
    }
    const pagesCount = this.#load(WORD.pagesCount);
    const stateBytes = this.#load(WORD.stateBytes);
    if (pagesCount > this.#pagesMax || stateBytes > areas.state.length) {
      throw new RangeError(`the shim reports ${pagesCount} pages and ${stateBytes} bytes of device state`);
    }
    const hasStateDelta = this.#load(WORD.hasStateDelta) !== 0;
    return { areas, pagesCount, stateBytes, hasStateDelta, outputHead: this.#load(WORD.outputHead) };
  }

  /** The length of a phase of the last checkpoint, limited to what is possible. */
  readDurationMs(phase: (typeof CAPTURE_TIME)[keyof typeof CAPTURE_TIME], maxMs: number): number {
    const ms = this.#header.times[phase] as number;
    return ms > 0 ? Math.min(ms, maxMs) : 0;
  }

  /** Ends the budget, and frees the encoder's memory, with the bases of deltas. */
  endEncoding(): void {
    this.budget.clear();
    this.#allocate(0, 0);
  }

  /**
   * Lets the VM resume once its devices are saved. A permit that the shim has not taken yet counts as declined. Returns true if the
   * shim has begun to take pages from the dirty log.
   */
  revoke(): boolean {
    const before = Atomics.exchange(this.#header.words, WORD.permit, PERMIT.none);
    if (before === PERMIT.granted) {
      Atomics.store(this.#header.words, WORD.progress, CAPTURE_PROGRESS.declined);
    } else if (before === PERMIT.taken && this.progress === CAPTURE_PROGRESS.saved) {
      this.#signalShim(); // Earlier, the shim has yet to look at the permit.
    }
    return before >= PERMIT.encoding;
  }

  /** Resolves with false if the time is up or this is closed first. There can be one wait at a time. */
  waitFor(progress: number, timeoutMs?: number): Promise<boolean> {
    const isOver = (): boolean => this.progress >= progress || this.isClosed;
    return new Promise((resolve) => {
      const end = (): void => {
        stopTimer?.();
        this.#onProgress = undefined;
        resolve(this.progress >= progress);
      };
      const stopTimer = timeoutMs === undefined || isOver() ? undefined : startLateTimer(timeoutMs, end);
      this.#onProgress = () => (isOver() ? end() : undefined);
      this.#onProgress();
    });
  }

  /** Copies the saved device state, and returns its length: 0 if the save has failed, or if the state does not fit. */
  readState(target: Buffer): number {
    const bytes = this.#load(WORD.stateBytes);
    const state = this.#areas?.state;
    return state === undefined || bytes > Math.min(state.length, target.length) ? 0 : state.copy(target, 0, 0, bytes);
  }

  /** Ends a wait. Later calls are harmless, and see a shim that does nothing. */
  close(): void {
    this.revoke();
    this.endEncoding();
    Object.assign(this.#header, viewHeader(new ArrayBuffer(PAGE_BYTES)));
    this.#areas = undefined;
    this.#resources.dispose();
    this.#onProgress?.();
  }

  #allocate(cachePages: number, epochPages: number): boolean {
    return !this.isClosed && this.#cache.resize(cachePages) && this.#pages.resize(epochPages);
  }

  #signalShim(): void {
    if (!this.isClosed) {
      this.#permitFd.signal();
    }
  }

  #load(word: number): number {
    return Atomics.load(this.#header.words, word) >>> 0;
  }
}

function openCapture(pid: number, opened: DisposableStack): SealedMemory {
  const memory = mapSealedMemory(pid, LINK, CAPTURE_BYTES, opened);
  if (memory === undefined) {
    throw new Error(readShortcutCause(pid, "fast checkpoints") ?? OTHER_RELEASE);
  }
  // SAFETY: integers only.
  if (flock(memory.fd, LOCK_EX_NB) !== 0) {
    throw new Error("another process has locked the shim's memory: replace this replica, or restart the VM");
  }
  return memory;
}
