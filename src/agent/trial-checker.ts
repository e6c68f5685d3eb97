/**
 * Trial checker: lets a standby's engine check the QEMU of the trial VMI that the operator names, and holds the result for the
 * status. See operator/core/renewal/successor-trial.ts. A check without a definite result is repeated while the trial lasts.
 */
import { messageOf } from "../lib/failure.ts";
import { monotonicMs } from "../platform/telemetry/clock.ts";
import type { CandidateResult, FoundGuest } from "../replication/core/assignment.ts";
import type { TrialPods } from "./core/trial-pods.ts";
import type { EngineProcess } from "./engine-process.ts";
import type { TrialQemu } from "./launch/guest-launcher.ts";

export type TrialResult = CandidateResult & { readonly pod: string };

type CheckingEngine = Pick<EngineProcess, "send">;

export type TrialCheckerOptions = {
  readonly readPods: () => TrialPods | undefined;
  readonly findQemu: (pods: TrialPods) => Promise<TrialQemu | undefined>;
  readonly readEngine: () => CheckingEngine | undefined;
  readonly onChanged: () => void;
};

/** An engine that has not responded for this long has lost the request. */
const RESPONSE_TIMEOUT_MS = 120_000;
const MESSAGE_LENGTH_MAX = 1_024;

type PendingCheck = TrialQemu & { readonly engine: CheckingEngine; readonly sentAtMs: number };

export class TrialChecker {
  readonly #options: TrialCheckerOptions;
  #result: TrialResult | undefined;
  #pending: PendingCheck | undefined;
  #isSearching = false;

  constructor(options: TrialCheckerOptions) {
    this.#options = options;
  }

  /** Undefined unless it is about the current trial. */
  get result(): TrialResult | undefined {
    return this.#options.readPods()?.uids.includes(this.#result?.pod ?? "") === true ? this.#result : undefined;
  }

  /** Call every few seconds. Never rejects. */
  async poll(): Promise<void> {
    const pods = this.#options.readPods();
    const isDecided = (this.result?.outcome ?? "unknown") !== "unknown";
    if (pods === undefined || isDecided || this.#isSearching || this.#isAwaitingResponse(pods)) {
      return;
    }
    this.#isSearching = true;
    try {
      this.#request(await this.#options.findQemu(pods));
    } catch (error) {
      this.#record(pods.uids[0] ?? "", { outcome: "unknown", message: messageOf(error) });
    } finally {
      this.#isSearching = false;
    }
  }

  onResponse(response: CandidateResult & Pick<FoundGuest, "pid">): void {
    const pending = this.#pending;
    if (pending?.qemu.pid === response.pid) {
      this.#pending = undefined;
      this.#record(pending.pod, response);
    }
  }

  #isAwaitingResponse({ uids }: TrialPods): boolean {
    const pending = this.#pending;
    return (
      pending !== undefined &&
      pending.engine === this.#options.readEngine() &&
      uids.includes(pending.pod) &&
      monotonicMs() - pending.sentAtMs < RESPONSE_TIMEOUT_MS
    );
  }

  #request(found: TrialQemu | undefined): void {
    const engine = this.#options.readEngine();
    if (found !== undefined && engine !== undefined) {
      this.#pending = { ...found, engine, sentAtMs: monotonicMs() };
      engine.send({ tag: "checkCandidate", qemu: found.qemu });
    }
  }

  #record(pod: string, { outcome, message }: CandidateResult): void {
    this.#result = { pod, outcome, message: message.slice(0, MESSAGE_LENGTH_MAX) || outcome };
    this.#options.onChanged();
  }
}
