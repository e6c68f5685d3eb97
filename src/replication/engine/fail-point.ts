/**
 * Fail points: kill a process at a named step of the protocol, for tests on real guests.
 *
 * Enabled only by TWINRUN_FAIL_POINTS=1. The file `fail-point` in the engine's run directory is then polled several
 * times a second. It has one line, "<step> <victim> [skip]": the step is the tag of an effect or an event
 * (side-state.ts), the victim is `engine`, `guest` or `both`, and `skip` is the number of hits to ignore first. The
 * file is removed once it is read, so a fail point fires once.
 */
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";

export type Victim = "engine" | "guest" | "both";

export class FailPoints {
  readonly #path: string;
  readonly #timer: NodeJS.Timeout | undefined;
  #step = "";
  #victim: Victim = "engine";
  #skip = 0;

  constructor(runDirectory: string, environment: NodeJS.ProcessEnv = process.env) {
    this.#path = join(runDirectory, "fail-point");
    if (environment["TWINRUN_FAIL_POINTS"] === "1") {
      this.#poll(); // A new engine takes its first steps before the first poll.
      this.#timer = setInterval(() => this.#poll(), 100);
      this.#timer.unref();
    }
  }

  /** Kills with SIGKILL when `step` is the armed one. `killGuest` must be synchronous. */
  hit(step: string, killGuest: () => void): void {
    if (this.#step !== step) {
      return;
    }
    if (this.#skip > 0) {
      this.#skip -= 1;
      return;
    }
    this.#step = "";
    if (this.#victim !== "engine") {
      killGuest();
    }
    if (this.#victim !== "guest") {
      process.kill(process.pid, "SIGKILL");
    }
  }

  #poll(): void {
    let text: string;
    try {
      text = readFileSync(this.#path, "utf8");
    } catch {
      return;
    }
    rmSync(this.#path, { force: true });
    const [step = "", victim = "engine", skip = "0"] = text.trim().split(/\s+/);
    this.#step = step;
    this.#victim = victim === "guest" || victim === "both" ? victim : "engine";
    this.#skip = Number(skip);
  }
}
