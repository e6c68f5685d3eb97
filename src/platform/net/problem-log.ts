/** Rate-limited log of connection errors, so that unauthenticated clients cannot fill the disk. */
import type { Log } from "../telemetry/log.ts";
import type { NetFailure } from "./net-failure.ts";

const PROBLEMS_PER_CODE_MAX = 10;
const PROBLEM_WINDOW_MS = 10_000;

export class ProblemLog {
  readonly #log: Log;
  #counts = new Map<string, number>();
  #windowEndsMs = 0;

  constructor(log: Log) {
    this.#log = log;
  }

  write(failure: NetFailure, fields: object): void {
    const nowMs = performance.now();
    if (nowMs >= this.#windowEndsMs) {
      const suppressed = [...this.#counts].filter(([, count]) => count > PROBLEMS_PER_CODE_MAX);
      if (suppressed.length > 0) {
        this.#log.warn({ counts: Object.fromEntries(suppressed) }, "suppressed repeated connection errors");
      }
      this.#counts = new Map();
      this.#windowEndsMs = nowMs + PROBLEM_WINDOW_MS;
    }
    const { code } = failure.detail;
    const count = (this.#counts.get(code) ?? 0) + 1;
    this.#counts.set(code, count);
    if (count <= PROBLEMS_PER_CODE_MAX) {
      this.#log.warn({ ...fields, detail: failure.detail }, failure.message);
    }
  }
}
