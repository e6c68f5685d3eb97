/** A running import or export. It belongs to the tab, so it continues while the user visits other pages. */
import { useCallback, useSyncExternalStore } from "react";
import { backOff } from "../../../lib/backoff.ts";
import type { TransferUpdate, TransferRequest } from "../../api/transfer-protocol.ts";
import { messageOf } from "../../../lib/failure.ts";
import { ServerRefusal } from "../api-client.ts";
import { requestTransfer, TransientTransferError, type TransferChannel } from "./transfer-socket.ts";

export type TransferState<Result> = {
  /** `waiting`: an automatic retry is pending. */
  readonly phase: "running" | "waiting" | "stopped" | "failed" | "done";
  /** The index of the current step. */
  readonly step: number;
  readonly line: string;
  /** The step's progress from 0 to 1, if known. */
  readonly share: number | undefined;
  readonly logLines: readonly string[];
  readonly problem: string;
  readonly mustSignIn: boolean;
  /** The export has paused the guest, and its resume has not been confirmed. */
  readonly isPaused: boolean;
  readonly result: Result | undefined;
};

type Work<Job, Result> = (run: TransferRun<Job, Result>, signal: AbortSignal) => Promise<Result>;

const LOG_LINES_MAX = 40;
const BACKOFF_MAX_MS = 30_000;

export class TransferRun<Job, Result> {
  readonly job: Job;
  state: TransferState<Result> = {
    phase: "stopped",
    step: 0,
    line: "",
    share: undefined,
    logLines: [],
    problem: "",
    mustSignIn: false,
    isPaused: false,
    result: undefined,
  };
  readonly #work: Work<Job, Result>;
  #stopping = new AbortController();

  constructor(job: Job, work: Work<Job, Result>) {
    this.job = job;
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
    this.change({ phase: "running", problem: "", mustSignIn: false });
    this.#work(this, signal).then(
      (result) => {
        this.change({ phase: "done", result });
      },
      (error: unknown) => {
        const mustSignIn = error instanceof ServerRefusal && error.code === "Unauthorized";
        this.change(signal.aborted ? { phase: "stopped" } : { phase: "failed", problem: messageOf(error), mustSignIn });
      },
    );
  }

  stop(): void {
    this.#stopping.abort();
  }

  change(next: Partial<TransferState<Result>>): void {
    this.state = { ...this.state, ...next };
    notifyListeners();
  }

  log(line: string): void {
    if (this.state.logLines.at(-1) !== line) {
      this.change({ logLines: [...this.state.logLines, line].slice(-LOG_LINES_MAX) });
    }
  }

  /** Runs the copy on the server, and retries after transient errors. */
  async copy<Outcome>(buildRequest: () => TransferRequest, respond: TransferChannel["respond"]): Promise<Outcome> {
    const { signal } = this.#stopping;
    let failures = 0;
    const onUpdate = (update: TransferUpdate): void => {
      failures = update.tag === "progress" ? 0 : failures;
      this.#applyUpdate(update);
    };
    for (; ; failures += 1) {
      try {
        return await requestTransfer<Outcome>(buildRequest(), { signal, respond, onUpdate }, failures);
      } catch (error) {
        if (!(error instanceof TransientTransferError)) {
          throw error;
        }
        this.change({ phase: "waiting", problem: error.message });
        await sleep(backOff({ firstMs: 500, maxMs: BACKOFF_MAX_MS }, failures), signal);
      }
    }
  }

  #applyUpdate(update: TransferUpdate): void {
    this.change({ phase: "running", problem: "" });
    if (update.tag === "said") {
      this.log(update.line);
    } else if (update.tag === "progress") {
      this.change({ line: update.line, share: update.share });
    } else if (update.tag === "paused") {
      this.change({ isPaused: update.isPaused });
    }
  }
}

/** Ends early when the signal is aborted. */
function sleep(durationMs: number, signal: AbortSignal): Promise<void> {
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

function notifyListeners(): void {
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
export function useRun<Job, Result>(
  name: string,
): readonly [TransferRun<Job, Result> | undefined, (run: TransferRun<Job, Result> | undefined) => void] {
  const read = (): TransferRun<Job, Result> | undefined => runs.get(name) as TransferRun<Job, Result> | undefined;
  useSyncExternalStore(subscribe, () => read()?.state);
  const replace = useCallback(
    (run: TransferRun<Job, Result> | undefined): void => {
      if (run === undefined) {
        runs.delete(name);
        notifyListeners();
      } else {
        runs.set(name, run);
        run.start();
      }
    },
    [name],
  );
  return [read(), replace];
}
