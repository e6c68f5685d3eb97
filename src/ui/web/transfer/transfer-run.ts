/** A running import or export. It belongs to the tab, so it continues while the user visits other pages. */
import { useCallback, useSyncExternalStore } from "react";
import { type TransferNews, type TransferRequest } from "../../api/transfer-protocol.ts";
import { messageOf } from "../../../lib/failure.ts";
import { ServerRefusal } from "../api-client.ts";
import { askForTransfer, PassingTrouble, type TransferChannel } from "./transfer-socket.ts";

export type TransferState<Result> = {
  /** `waiting`: an automatic retry is pending. */
  readonly phase: "running" | "waiting" | "stopped" | "failed" | "done";
  /** The index of the current step. */
  readonly step: number;
  readonly line: string;
  /** The step's progress from 0 to 1, if known. */
  readonly share: number | undefined;
  readonly said: readonly string[];
  readonly trouble: string;
  readonly mustSignIn: boolean;
  /** The export has paused the guest, and its resume has not been confirmed. */
  readonly isPaused: boolean;
  readonly result: Result | undefined;
};

type Work<Wish, Result> = (run: TransferRun<Wish, Result>, signal: AbortSignal) => Promise<Result>;

const SAID_MAX = 40;
const PAUSE_MS_MAX = 30_000;

export class TransferRun<Wish, Result> {
  readonly wish: Wish;
  state: TransferState<Result> = {
    phase: "stopped",
    step: 0,
    line: "",
    share: undefined,
    said: [],
    trouble: "",
    mustSignIn: false,
    isPaused: false,
    result: undefined,
  };
  readonly #work: Work<Wish, Result>;
  #stopping = new AbortController();

  constructor(wish: Wish, work: Work<Wish, Result>) {
    this.wish = wish;
    this.#work = work;
  }

  get isBusy(): boolean {
    return this.state.phase === "running" || this.state.phase === "waiting";
  }

  /** Starts the run, or resumes it after a stop or a failure. */
  start(): void {
    if (this.isBusy) {
      return;
    }
    this.#stopping = new AbortController();
    const { signal } = this.#stopping;
    this.change({ phase: "running", trouble: "", mustSignIn: false });
    this.#work(this, signal).then(
      (result) => {
        this.change({ phase: "done", result });
      },
      (error: unknown) => {
        const mustSignIn = error instanceof ServerRefusal && error.code === "Unauthorized";
        this.change(signal.aborted ? { phase: "stopped" } : { phase: "failed", trouble: messageOf(error), mustSignIn });
      },
    );
  }

  stop(): void {
    this.#stopping.abort();
  }

  change(next: Partial<TransferState<Result>>): void {
    this.state = { ...this.state, ...next };
    tellListeners();
  }

  say(line: string): void {
    if (this.state.said.at(-1) !== line) {
      this.change({ said: [...this.state.said, line].slice(-SAID_MAX) });
    }
  }

  /** Runs the copy on the server, and retries after transient errors. */
  async copy<Answer>(writeRequest: () => TransferRequest, answer: TransferChannel["answer"]): Promise<Answer> {
    const { signal } = this.#stopping;
    let failures = 0;
    const onNews = (news: TransferNews): void => {
      failures = news.tag === "progress" ? 0 : failures;
      this.#take(news);
    };
    for (; ; failures += 1) {
      try {
        return await askForTransfer<Answer>(writeRequest(), { signal, answer, onNews }, failures);
      } catch (error) {
        if (!(error instanceof PassingTrouble)) {
          throw error;
        }
        this.change({ phase: "waiting", trouble: error.message });
        await pauseFor(Math.min(PAUSE_MS_MAX, 500 * 2 ** failures), signal);
      }
    }
  }

  #take(news: TransferNews): void {
    this.change({ phase: "running", trouble: "" });
    if (news.tag === "said") {
      this.say(news.line);
    } else if (news.tag === "progress") {
      this.change({ line: news.line, share: news.share });
    } else if (news.tag === "paused") {
      this.change({ isPaused: news.isPaused });
    }
  }
}

/** Ends early when the signal is aborted. */
function pauseFor(durationMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : durationMs);
    signal.addEventListener("abort", end);
  });
}

const runs = new Map<string, { readonly isBusy: boolean }>();
const listeners = new Set<() => void>();

function tellListeners(): void {
  for (const listener of listeners) {
    listener();
  }
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

addEventListener("beforeunload", (event) => {
  if ([...runs.values()].some(({ isBusy }) => isBusy)) {
    event.preventDefault();
  }
});

/** Returns this tab's run of that name, and a function that starts a new run or clears it. */
export function useRun<Wish, Result>(
  name: string,
): readonly [TransferRun<Wish, Result> | undefined, (run: TransferRun<Wish, Result> | undefined) => void] {
  const read = (): TransferRun<Wish, Result> | undefined => runs.get(name) as TransferRun<Wish, Result> | undefined;
  useSyncExternalStore(subscribe, () => read()?.state);
  const replace = useCallback(
    (run: TransferRun<Wish, Result> | undefined): void => {
      if (run === undefined) {
        runs.delete(name);
        tellListeners();
      } else {
        runs.set(name, run);
        run.start();
      }
    },
    [name],
  );
  return [read(), replace];
}
