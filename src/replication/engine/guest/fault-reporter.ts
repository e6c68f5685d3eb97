/** Fault reporter: sends faults to the agent, and rate-limits repetitions. */
import { type EngineMessage } from "../../core/assignment.ts";
import { type Fault, type Repair } from "../../core/faults.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

/** Minimum interval between reports of the same fault. */
const TELL_AGAIN_MS = 1_000;

export class FaultReporter {
  readonly #sendToAgent: (message: EngineMessage) => void;
  readonly #toldAtMs = new Map<string, number>();

  constructor(sendToAgent: (message: EngineMessage) => void) {
    this.#sendToAgent = sendToAgent;
  }

  /** The end of the fault is reported, too, if the catalogue of faults asks for that. */
  tell(fault: Fault): void {
    const key = `${fault.component} ${fault.code}`;
    const nowMs = monotonicMs();
    if (nowMs - (this.#toldAtMs.get(key) ?? -Infinity) >= TELL_AGAIN_MS) {
      this.#toldAtMs.set(key, nowMs);
      this.#sendToAgent({ tag: "fault", ...fault });
    }
  }

  tellRepaired(repair: Repair): void {
    this.#sendToAgent({ tag: "repaired", ...repair });
  }
}
