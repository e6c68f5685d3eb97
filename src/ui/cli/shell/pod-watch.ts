/** Watches pods during a wait, so that it ends early when one of them will not come up. */
import { CliFailure } from "../../../lib/cli-failure.ts";
import { formatFinding } from "../../doctor/core/findings.ts";
import type { PodProblem } from "../../doctor/core/pod-problems.ts";
import { describePodProblems, type PodScope, readPodProblems } from "../../doctor/pod-facts.ts";
import { readWaitTimeoutMs } from "./follow.ts";
import type { Session } from "./session.ts";

/** Enough for a few restarts or for a network plugin to start, and short enough to report within two minutes. */
const PROBLEM_MS_MAX = 75_000;

const identify = ({ object, kind }: PodProblem): string => `${object.metadata.uid ?? object.metadata.name}/${kind}`;

/** Times problems by its own clock: after a repair, an old pod needs time for its next attempt. */
export class PodWatch {
  readonly #session: Session;
  readonly #remedy: string;
  readonly #firstSeenAtMs = new Map<string, number>();
  readonly #shown = new Set<string>();
  #problems: readonly PodProblem[] = [];

  /** `remedy` ends the error's message. */
  constructor(session: Session, remedy: string) {
    this.#session = session;
    this.#remedy = remedy;
  }

  /** Prints each lasting problem once. Throws Failed if one of them is an error. */
  async check(scope: PodScope): Promise<void> {
    this.#problems = await readPodProblems(this.#session, scope);
    const nowMs = performance.now();
    const limitMs = Math.min(PROBLEM_MS_MAX, readWaitTimeoutMs(this.#session));
    for (const key of this.#problems.map(identify)) {
      this.#firstSeenAtMs.set(key, this.#firstSeenAtMs.get(key) ?? nowMs);
    }
    const lasting = this.#problems.filter(
      (each) => nowMs - (this.#firstSeenAtMs.get(identify(each)) ?? nowMs) >= limitMs,
    );
    const error = lasting.find(({ isError }) => isError);
    if (error !== undefined) {
      await this.printProblems();
      const [finding] = await describePodProblems(this.#session, [error]);
      throw new CliFailure("Failed", `${finding?.message ?? ""}\n${this.#remedy}`);
    }
    await this.#print(lasting.filter((problem) => !this.#shown.has(identify(problem))));
  }

  /** Prints what the last check has found, for a wait that fails. */
  printProblems(): Promise<void> {
    return this.#print(this.#problems);
  }

  /** Runs a wait that calls {@link check}, and explains its timeout. */
  async explain<Value>(wait: Promise<Value>): Promise<Value> {
    try {
      return await wait;
    } catch (error) {
      if (error instanceof CliFailure && error.detail.code === "TimedOut") {
        await this.printProblems();
      }
      throw error;
    }
  }

  async #print(problems: readonly PodProblem[]): Promise<void> {
    const { terminal } = this.#session;
    problems.forEach((problem) => this.#shown.add(identify(problem)));
    for (const finding of await describePodProblems(this.#session, problems)) {
      terminal.log(formatFinding(finding, terminal.stderrPaint).join("\n"));
    }
  }
}
