/** Simulated process on its host's clock. Once killed it runs nothing; while frozen it queues its work, in order. */
import type { ProcessTime } from "../../src/platform/telemetry/clock.ts";
import type { Clock } from "./clock.ts";

type Work = () => void;

export class SimProcess {
  readonly time: ProcessTime;
  readonly #clock: Clock;
  readonly #backlog: Work[] = [];
  /** Timers that fire only after all pending I/O. */
  readonly #late: Work[] = [];
  #isDead = false;
  #isFrozen = false;
  #isInside = false;
  /** Counts the times that it was frozen. */
  #round = 0;

  /** `rate`: the real duration of one second on its host. */
  constructor(clock: Clock, rate: number) {
    const schedule =
      (isLate: boolean): ProcessTime["after"] =>
      (delayMs, run) => {
        const task = clock.after(delayMs * rate, () => {
          this.#enter(() => {
            if (!task.isCancelled) {
              run();
            }
          }, isLate);
        });
        return () => {
          task.isCancelled = true;
        };
      };
    this.#clock = clock;
    this.time = { nowMs: () => clock.nowMs / rate, after: schedule(false), afterReading: schedule(true) };
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  /** Runs `work` unless the process is dead; not before it thaws. */
  enter(work: Work): void {
    this.#enter(work, false);
  }

  #enter(work: Work, isLate: boolean): void {
    if (this.#isFrozen && !this.#isInside) {
      (isLate ? this.#late : this.#backlog).push(work);
    } else {
      this.#run(work);
    }
  }

  #run(work: Work): void {
    const wasInside = this.#isInside;
    this.#isInside = true;
    try {
      if (!this.#isDead) {
        work();
      }
    } finally {
      this.#isInside = wasInside;
    }
  }

  freeze(): void {
    this.#isFrozen = true;
    this.#round += 1;
  }

  /** Runs the queued work one item at a time, each with its consequences. */
  thaw(): void {
    const round = this.#round;
    this.#clock.after(0, () => {
      const work = this.#backlog.shift() ?? this.#late.shift();
      if (round !== this.#round) {
        return;
      }
      if (work === undefined) {
        this.#isFrozen = false;
      } else {
        this.#run(work);
        this.thaw();
      }
    });
  }

  kill(): void {
    this.#isDead = true;
  }
}
