/**
 * Records the faults of this side's disks across engine restarts: an engine that restarts because of a disk must
 * neither forget why, nor retry at once and for ever. A fault is healed when both sides are in sync again; if it comes
 * back soon, its count goes on from where it was.
 *
 * The faults are kept as disk-faults.json in the guest's run directory, which does not survive a reboot of the host.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { replaceFileSync } from "../../../platform/linux/atomic-file.ts";
import { DISK_FAULTS_FILE } from "../../core/assignment.ts";
import { type Log } from "../../../platform/telemetry/log.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

export type DiskFault = {
  /** For people: what failed, where, and what to do. */
  readonly message: string;
  /** The disk is not broken, but has no room left. */
  readonly isFull: boolean;
  /** The disk lacks writes that the guest was told are done, so no guest may run on it. */
  readonly isIncomplete?: boolean | undefined;
  readonly count: number;
  /** A time of the wall clock, because another process reads it. */
  readonly lastAtMs: number;
  readonly isHealed: boolean;
};

export type NewDiskFault = Pick<DiskFault, "message" | "isFull" | "isIncomplete">;

const RETRY_FIRST_MS = 1_000;
/** The longest pause between retries, and so the longest delay until an enlarged or replaced volume is used. */
const RETRY_LAST_MS = 30_000;
const FORGET_MS = 10 * 60_000;
/**
 * Failures within this time count as one, because requests that were under way together fail together. It is shorter
 * than any pause between retries.
 */
const TOGETHER_MS = 500;

/** Returns how long to leave a disk alone after it has failed `count` times. */
export function planRestMs(count: number): number {
  return Math.min(RETRY_LAST_MS, RETRY_FIRST_MS * 2 ** Math.min(count - 1, 10));
}

/** Returns the fault after a failed request, which counts as a new failure or as part of the last one. */
export function planFault(before: DiskFault | undefined, now: NewDiskFault, nowMs: number): DiskFault {
  // A disk that lacks writes still lacks them, whatever fails next.
  const isIncomplete = now.isIncomplete === true || (before?.isHealed === false && before.isIncomplete === true);
  const fault = { ...now, isIncomplete, lastAtMs: nowMs, isHealed: false };
  if (before === undefined || elapsedSince(before.lastAtMs, nowMs) >= FORGET_MS) {
    return { ...fault, count: 1 };
  }
  const isTogether = !before.isHealed && elapsedSince(before.lastAtMs, nowMs) < TOGETHER_MS;
  return { ...fault, count: isTogether ? before.count : before.count + 1 };
}

export class DiskFaults {
  readonly #path: string;
  readonly #log: Log;
  readonly #faults: Map<string, DiskFault>;
  #isKept = true;

  constructor(runDirectory: string, log: Log) {
    this.#path = join(runDirectory, DISK_FAULTS_FILE);
    this.#log = log;
    this.#faults = new Map(Object.entries(readFaults(this.#path)));
  }

  /** Lists the faults that are not healed. */
  list(): readonly DiskFault[] {
    return [...this.#faults.values()].filter(({ isHealed }) => !isHealed);
  }

  /** Whether a disk lacks writes that the guest was told are done, as far as anybody knows. */
  get isIncomplete(): boolean {
    return this.list().some(({ isIncomplete }) => isIncomplete === true);
  }

  note(id: string, now: NewDiskFault): void {
    this.#faults.set(id, planFault(this.#faults.get(id), now, Date.now()));
    this.#isKept = false;
    this.keep();
  }

  /** Notes that every disk works again. */
  heal(): void {
    if (this.list().length > 0) {
      this.#faults.forEach((fault, id) => this.#faults.set(id, { ...fault, isHealed: true }));
      this.#isKept = false;
      this.keep();
    }
  }

  /** How much longer the disks are to be left alone. */
  get restMs(): number {
    const nowMs = Date.now();
    const rests = this.list().map(({ count, lastAtMs }) => {
      const restMs = planRestMs(count);
      // A clock that was set back must not make it longer.
      return Math.min(restMs, restMs - elapsedSince(lastAtMs, nowMs));
    });
    return Math.max(0, ...rests);
  }

  /**
   * Saves the faults if they have changed. A failure, such as a full run directory, is only logged, because only the
   * next engine needs the file.
   */
  keep(): void {
    if (this.#isKept) {
      return;
    }
    try {
      replaceFileSync(this.#path, JSON.stringify(Object.fromEntries(this.#faults)));
      this.#isKept = true;
    } catch (error) {
      this.#log.error({ error, path: this.#path }, "faults of disks cannot be kept: make room in the run directory");
    }
  }
}

/** Returns no faults if the file is missing or unreadable. */
function readFaults(path: string): Readonly<Record<string, DiskFault>> {
  try {
    return JSON.parse(readFileSync(path, "utf8")) as Record<string, DiskFault>;
  } catch {
    return {};
  }
}

const PREFIX = "disk ";

/** Words the message about a failed disk in the form that both sides use. */
export const sayDiskFault = (id: string, what: string): string => `${PREFIX}${id}: ${what}`;

/** Whether the reason that the peer gives is a disk of its own. */
export const isOfDisk = (reason: string): boolean => reason.startsWith(PREFIX);
