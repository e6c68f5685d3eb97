/**
 * Keeps a fault map (fault-map.ts) of a guest's memory for as long as the host allows it: opens it, replaces one that lost a
 * fault, and looks beside the running guest whether it tells the truth.
 *
 * The check: every written page must lie in a region in which a fault was counted since the last scan. A small part of
 * the memory is looked at every tenth of a second, without changing anything. When a page breaks that rule the map is
 * given up for good, so that the next epoch scans all memory and finds the page.
 */
import { present } from "../../lib/assert.ts";
import { type Log } from "../telemetry/log.ts";
import { FaultMap, type FaultSource } from "./fault-map.ts";
import { type RamBlock } from "./ram-blocks.ts";

/**
 * Smaller guests get no fault map: a whole scan takes them half a millisecond, and the kernel has room for the maps of
 * only a few guests.
 */
const TRACKED_BYTES_MIN = 2 ** 30;
const CHECK_INTERVAL_MS = 100;
/** How much memory one check looks at. That blocks the event loop for about 0.2 ms. */
const CHECK_BYTES = 2 ** 28;
/** How long to wait before a broken map is replaced. A host that loses faults would otherwise keep opening new maps. */
const REOPEN_AFTER_MS = 60_000;

export type FaultWatchOptions = {
  readonly blocks: readonly RamBlock[];
  /** Starts counting the page faults in [from, to). Rejects if the host does not allow that. */
  readonly openSource: (from: number, to: number) => Promise<FaultSource>;
  /** The address of a page in [from, to) that counts as written and for which `isExpected` is false. */
  readonly findWritten: (from: number, to: number, isExpected: (address: number) => boolean) => number | undefined;
  readonly log: Pick<Log, "info" | "error"> | undefined;
  readonly nowMs: () => number;
  readonly bytesMin?: number | undefined;
  readonly doubtMs?: number | undefined;
};

export class FaultWatch {
  /** Settles once it is known whether the host allows counting page faults. */
  opened: Promise<void> = Promise.resolve();
  readonly #options: FaultWatchOptions;
  #map: FaultMap | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;
  #reopenAtMs = Number.POSITIVE_INFINITY;
  #block = 0;
  #offset = 0;

  constructor(options: FaultWatchOptions) {
    this.#options = options;
    const bytes = options.blocks.reduce((sum, block) => sum + block.bytes, 0);
    if (bytes >= (options.bytesMin ?? TRACKED_BYTES_MIN)) {
      this.opened = this.#open();
      this.#timer = setInterval(() => {
        this.check();
      }, CHECK_INTERVAL_MS);
      this.#timer.unref();
    }
  }

  /** Undefined where all memory has to be scanned. */
  get map(): FaultMap | undefined {
    return this.#map;
  }

  /** Looks at the next part of the memory, or replaces a map that lost a fault. */
  check(): void {
    const { log, nowMs } = this.#options;
    if (this.#map === undefined) {
      if (nowMs() >= this.#reopenAtMs) {
        this.opened = this.#open();
      }
    } else if (this.#map.isBroken) {
      log?.info({}, "page faults went uncounted: all of the guest's memory is scanned for a minute");
      this.#drop(nowMs() + REOPEN_AFTER_MS);
    } else if (this.#map.isTrusted) {
      this.#checkPart(this.#map);
    }
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
    this.#drop(Number.POSITIVE_INFINITY);
  }

  #checkPart(map: FaultMap): void {
    const { blocks, findWritten, log } = this.#options;
    const block = present(blocks[this.#block], "the block");
    const from = block.address + this.#offset;
    const to = Math.min(from + CHECK_BYTES, block.address + block.bytes);
    let missed: number | undefined;
    try {
      missed = findWritten(from, to, (address) => map.isExpected(address));
    } catch {
      this.#drop(Number.POSITIVE_INFINITY); // The guest's process has ended; its owner learns that elsewhere.
      return;
    }
    if (missed !== undefined) {
      log?.error(
        { block: block.name, offset: missed - block.address },
        "the guest wrote a page without a page fault that was counted: from now on all of its memory is scanned at each checkpoint",
      );
      this.#drop(Number.POSITIVE_INFINITY);
      return;
    }
    this.#offset += CHECK_BYTES;
    if (to === block.address + block.bytes) {
      this.#offset = 0;
      this.#block = (this.#block + 1) % blocks.length;
    }
  }

  #drop(reopenAtMs: number): void {
    this.#map?.close();
    this.#map = undefined;
    this.#reopenAtMs = reopenAtMs;
  }

  async #open(): Promise<void> {
    const { blocks, openSource, log, nowMs, doubtMs } = this.#options;
    this.#reopenAtMs = Number.POSITIVE_INFINITY;
    try {
      const from = Math.min(...blocks.map(({ address }) => address));
      const to = Math.max(...blocks.map(({ address, bytes }) => address + bytes));
      const source = await openSource(from, to);
      if (this.#isClosed) {
        source.close();
        return;
      }
      this.#map = new FaultMap(source, nowMs, doubtMs);
      log?.info({}, "page faults tell which parts of the guest's memory a checkpoint has to scan");
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      log?.info({ reason }, "each checkpoint scans all of the guest's memory, 0.7 ms for each GiB");
    }
  }
}
