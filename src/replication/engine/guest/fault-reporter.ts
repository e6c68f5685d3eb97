/** Fault reporter: sends faults to the agent, and rate-limits repetitions. */
import type { EngineMessage } from "../../core/assignment.ts";
import type { Fault, Repair } from "../../core/faults.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

/** Minimum interval between reports of the same fault. */
const REPEAT_INTERVAL_MS = 1_000;

export class FaultReporter {
  readonly #sendToAgent: (message: EngineMessage) => void;
  readonly #reportedAtMs = new Map<string, number>();

  constructor(sendToAgent: (message: EngineMessage) => void) {
    this.#sendToAgent = sendToAgent;
  }

  /** Reports a fault. Call `reportRepaired` when it clears, if the fault catalogue requires that. */
  report(fault: Fault): void {
    const key = `${fault.component} ${fault.code}`;
    const nowMs = monotonicMs();
    if (nowMs - (this.#reportedAtMs.get(key) ?? -Infinity) >= REPEAT_INTERVAL_MS) {
      this.#reportedAtMs.set(key, nowMs);
      this.#sendToAgent({ tag: "fault", ...fault });
    }
  }

  reportRepaired(repair: Repair): void {
    this.#sendToAgent({ tag: "repaired", ...repair });
  }
}
