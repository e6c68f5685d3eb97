/**
 * Dirty page tracker interface. tracker-selection.ts selects the method.
 *
 * Contract of a scan: it adds every page written since the last scan (it may add more) and starts watching those again. While
 * the guest runs, a page written during the scan is in this scan or in the next one, never in none.
 */
import type { PageRuns } from "./page-runs.ts";
import type { Steps } from "./cooperative-yield.ts";

export type TrackingMethod = "dirtyLog" | "userfaultfd" | "comparison";
export type GuestActivity = "stopped" | "running";

export interface Tracker {
  readonly method: TrackingMethod;
  /** Set while the shim may take the next checkpoint's pages from the dirty log instead of a scan: the losses seen so far. */
  readonly knownLosses?: number | undefined;
  /**
   * Starts tracking: writes are seen once the last step has ended. A step takes about 20 ms at most, so that other work
   * gets a turn in between.
   */
  start(): Generator<undefined, void>;
  /** The slower methods need to know from `guest` whether the VM may write during the scan. */
  scan(runs: PageRuns, guest: GuestActivity): void;
  /** Scans a running guest in steps. Only methods that can scan incrementally have it. */
  scanInSteps?(runs: PageRuns): Steps;
  /**
   * Reads pages as they were at their last scan, if the method keeps them. The comparison method has to: if it sent
   * other content than it compares with later, a page that changed back in between would never be sent again.
   */
  readonly read?: (runs: PageRuns, target: Uint8Array, offset: number) => number;
  /** False once the host has changed so that writes may be missed. Such a tracker has to be replaced. */
  isReliable?(): boolean;
  close(): void;
}
