/**
 * Disk fault log of this side. It survives engine restarts, so that an engine that restarts because of a disk neither
 * forgets why nor retries in a tight loop. A fault is repaired (`isHealed`) when both sides are in sync again; if it
 * recurs soon, its count continues.
 *
 * Stored as disk-faults.json in the guest's run directory, which does not survive a host reboot.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { backOff } from "../../../lib/backoff.ts";
import { replaceFileSync } from "../../../platform/linux/atomic-file.ts";
import { DISK_FAULTS_FILE } from "../../core/assignment.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

export type DiskFault = {
  /** User-facing: what failed, where, and the fix. */
  readonly message: string;
  /** The disk is not broken, but out of space. */
  readonly isFull: boolean;
  /** The disk is missing writes that were acknowledged to the guest, so no guest may run on it. */
  readonly isIncomplete?: boolean | undefined;
  readonly count: number;
  /** Wall-clock time, because another process reads it. */
  readonly lastAtMs: number;
  readonly isHealed: boolean;
};

export type NewDiskFault = Pick<DiskFault, "message" | "isFull" | "isIncomplete">;

const RETRY_FIRST_MS = 1_000;
/** The longest pause between retries, and so the longest delay until an enlarged or replaced volume is used. */
const RETRY_MAX_MS = 30_000;
const COUNT_RESET_MS = 10 * 60_000;
/**
 * Failures within this time count as one, because concurrent requests fail together. It is shorter than any retry backoff.
 */
const COALESCE_MS = 500;

/** Returns the backoff for a disk that has failed `count` times. */
export function diskBackoffMs(count: number): number {
  return backOff({ firstMs: RETRY_FIRST_MS, maxMs: RETRY_MAX_MS }, count - 1);
}

/** Returns the fault after a failed request, which counts as a new failure or as part of the last one. */
export function planFault(previous: DiskFault | undefined, newFault: NewDiskFault, nowMs: number): DiskFault {
  // An incomplete disk stays incomplete, whatever fails next.
  const isIncomplete =
    newFault.isIncomplete === true || (previous?.isHealed === false && previous.isIncomplete === true);
  const fault = { ...newFault, isIncomplete, lastAtMs: nowMs, isHealed: false };
  if (previous === undefined || elapsedSince(previous.lastAtMs, nowMs) >= COUNT_RESET_MS) {
    return { ...fault, count: 1 };
  }
  const isCoalesced = !previous.isHealed && elapsedSince(previous.lastAtMs, nowMs) < COALESCE_MS;
  return { ...fault, count: isCoalesced ? previous.count : previous.count + 1 };
}

export class DiskFaults {
  readonly #path: string;
  readonly #log: Log;
  readonly #faults: Map<string, DiskFault>;
  #isSaved = true;

  constructor(runDirectory: string, log: Log) {
    this.#path = join(runDirectory, DISK_FAULTS_FILE);
    this.#log = log;
    this.#faults = new Map(Object.entries(readFaults(this.#path)));
  }

  /** Lists the faults that are not repaired. */
  list(): readonly DiskFault[] {
    return [...this.#faults.values()].filter(({ isHealed }) => !isHealed);
  }

  /** True if a disk is known to be missing writes that were acknowledged to the guest. */
  get isIncomplete(): boolean {
    return this.list().some(({ isIncomplete }) => isIncomplete === true);
  }

  record(id: string, newFault: NewDiskFault): void {
    this.#faults.set(id, planFault(this.#faults.get(id), newFault, Date.now()));
    this.#isSaved = false;
    this.save();
  }

  /** Records that every disk works again. */
  markRepaired(): void {
    if (this.list().length > 0) {
      this.#faults.forEach((fault, id) => this.#faults.set(id, { ...fault, isHealed: true }));
      this.#isSaved = false;
      this.save();
    }
  }

  /** The remaining backoff before the disks are retried. */
  get backoffMs(): number {
    const nowMs = Date.now();
    const backoffs = this.list().map(({ count, lastAtMs }) => {
      const backoffMs = diskBackoffMs(count);
      // A clock that was set back must not make it longer.
      return Math.min(backoffMs, backoffMs - elapsedSince(lastAtMs, nowMs));
    });
    return Math.max(0, ...backoffs);
  }

  /**
   * Saves the faults if they have changed. A failure, such as a full run directory, is only logged, because only the
   * next engine needs the file.
   */
  save(): void {
    if (this.#isSaved) {
      return;
    }
    try {
      replaceFileSync(this.#path, JSON.stringify(Object.fromEntries(this.#faults)));
      this.#isSaved = true;
    } catch (error) {
      this.#log.error({ error, path: this.#path }, "cannot save the disk faults: free some space in the run directory");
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

/** Formats a disk fault message in the form that both sides recognize. */
export const formatDiskFault = (id: string, description: string): string => `${PREFIX}${id}: ${description}`;

/** Checks whether a reason from the peer is a fault of one of its disks. */
export const isDiskFaultReason = (reason: string): boolean => reason.startsWith(PREFIX);
