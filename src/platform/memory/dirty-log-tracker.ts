/** Tracking by QEMU's own dirty log (dirty-log.ts). It works on every kernel, and is the default. */
import { type Steps, runStepsSync } from "./cooperative-yield.ts";
import type { DirtyLog } from "./dirty-log.ts";
import type { PageRuns } from "./page-runs.ts";
import { PodRefusal } from "./pod-files.ts";
import type { GuestActivity, Tracker } from "./tracker.ts";

/** 4 GiB, which take about 10 ms if every page is dirty. */
const STEP_GROUPS = 1024;

export class DirtyLogTracker implements Tracker {
  readonly method = "dirtyLog";
  readonly #log: DirtyLog;
  #checkpointsCount = 0;
  #lossesCount = 0;
  /**
   * Whether the caller has read memory while the VM ran, since the last checkpoint. It may then hold a value that a
   * page had only between two comparisons.
   */
  #wasReadRunning = true;

  constructor(log: DirtyLog) {
    this.#log = log;
  }

  get knownLosses(): number | undefined {
    return this.#wasReadRunning ? undefined : this.#lossesCount;
  }

  *start(): Steps {
    yield* this.#log.start();
    yield* this.#collect(undefined, "running");
  }

  /** A scan of a stopped VM has to run inside of a checkpoint, for which the shim has synced the log. */
  scan(runs: PageRuns, guest: GuestActivity): void {
    if (guest === "running") {
      runStepsSync(this.scanInSteps(runs));
      return;
    }
    if (this.#log.checkpointsCount === this.#checkpointsCount) {
      throw new PodRefusal("has not synced its dirty log for a checkpoint");
    }
    runStepsSync(this.#collect(runs, guest));
  }

  *scanInSteps(runs: PageRuns): Steps {
    yield* this.#log.sync();
    yield* this.#collect(runs, "running");
  }

  close(): void {
    this.#log.close();
  }

  *#collect(runs: PageRuns | undefined, guest: GuestActivity): Steps {
    const { blocks, checkpointsCount, lossesCount } = this.#log;
    for (const block of blocks) {
      const isAllDirty =
        lossesCount !== this.#lossesCount || (guest === "stopped" && block.isCompared && this.#wasReadRunning);
      if (isAllDirty) {
        runs?.add(block.firstPage, block.pageCount);
      }
      for (let from = 0; from < block.groupsCount; from += STEP_GROUPS) {
        if (from > 0) {
          yield;
        }
        this.#log.take(block, isAllDirty ? undefined : runs, from, Math.min(from + STEP_GROUPS, block.groupsCount));
      }
    }
    this.#checkpointsCount = checkpointsCount;
    this.#lossesCount = lossesCount;
    this.#wasReadRunning = guest === "running";
  }
}
