/** Trace checker: replays each trace, and cross-checks those of one guest in one directory (one run). */
import type { Side } from "../../src/replication/core/side-state.ts";
import { CrossCheck } from "./cross-check.ts";
import { FileReplay, type StepFunction, type TraceStep } from "./replay.ts";

const PRINTED_PROBLEMS_MAX = 20;

export type TraceReport = { readonly isValid: boolean; readonly lines: readonly string[] };

export class TraceCheck {
  readonly #stepWith: StepFunction | undefined;
  readonly #guests = new Map<string, CrossCheck>();
  readonly #problems: string[] = [];
  #files = 0;
  #events = 0;

  constructor(stepWith?: StepFunction) {
    this.#stepWith = stepWith;
  }

  /** Adds one file, in chunks of any size. */
  addFile(name: string, chunks: Iterable<string>): void {
    this.#files += 1;
    let guest: CrossCheck | undefined;
    const observer = {
      onStart: (first: Side, where: string): void => {
        const key = `${name.slice(0, name.lastIndexOf("/") + 1)}${first.guest}`;
        guest = this.#guests.get(key) ?? new CrossCheck();
        this.#guests.set(key, guest);
        guest.begin(where);
      },
      parseLine: (step: TraceStep): void => {
        this.#events += 1;
        guest?.addStep(step);
      },
      onEnd: (last: Side): void => {
        guest?.end(last);
      },
      report: (problem: string): void => {
        this.#problems.push(problem);
      },
    };
    const replay = new FileReplay(name, observer, this.#stepWith);
    let rest = "";
    for (const chunk of chunks) {
      const rows = `${rest}${chunk}`.split("\n");
      rest = rows.pop() ?? "";
      rows.forEach((row) => {
        replay.addLine(row);
      });
    }
    replay.finish(rest);
  }

  report(): TraceReport {
    const lines: string[] = [];
    for (const [guest, check] of this.#guests) {
      check.finish();
      this.#problems.push(...check.problems.map((problem) => `${guest}: ${problem}`));
      const { processes, terms, takeovers, acks, releases, leases } = check;
      const counts = `${takeovers} takeovers, ${acks} acknowledgements, ${releases} releases`;
      const leased = leases === 0 ? "" : `, ${leases} times by a lease`;
      lines.push(`${guest}: ${processes} engine processes, ${terms} terms, ${counts}${leased}`);
    }
    if (this.#events === 0) {
      this.#problems.push("there is no trace to check: run the engines with a trace directory");
    }
    lines.push(...this.#problems.slice(0, PRINTED_PROBLEMS_MAX).map((problem) => `VIOLATION ${problem}`));
    const isValid = this.#problems.length === 0;
    const verdict = isValid ? "all accepted" : `${this.#problems.length} violations`;
    lines.push(`${this.#files} traces, ${this.#events} events replayed: ${verdict}`);
    return { isValid, lines };
  }
}
