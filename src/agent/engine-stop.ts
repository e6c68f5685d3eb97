/** Graceful engine shutdown with a timeout. */
import type { Log } from "../platform/telemetry/log.ts";
import type { EngineProcess } from "./engine-process.ts";

export type EngineStopOptions = {
  readonly timeoutMs: number;
  /**
   * The treatment of a guest that runs here. `switchover`: switch over. `switchoverOrStay`: the same, but the guest stays if that
   * times out. `stay`: the quorum lets it continue here alone. `untouched`: the engine exits without contacting the
   * peer or the quorum.
   */
  readonly guest: "switchover" | "switchoverOrStay" | "stay" | "untouched";
  /** The node has lost the guest's uplinks. */
  readonly isCutOff?: boolean;
};

/** Grace period after `keepGuest` for the engine to get the quorum's response and detach from QEMU, before it is killed. */
const KEEP_GUEST_MS = 5_000;
/** Without a witness, the engine of a cut-off node first makes sure that the store is still paired (cut-off-guard.ts). */
const CUT_OFF_DELAY_MS = 5_000;

const RUNNING_STATES: readonly string[] = ["alone", "syncing", "declaring", "protected", "arbitrating", "handingOver"];

/**
 * How to stop an engine in `state` that another one replaces at once; undefined if it can simply be killed. A primary first gives up
 * its standby, which would otherwise take over, and removes its mirrors, which would block the VM's writes.
 */
export const planEngineReplacement = (state = "", isCutOff = false): EngineStopOptions | undefined =>
  RUNNING_STATES.includes(state) ? { timeoutMs: 0, guest: "stay", isCutOff } : undefined;

/** Stops the engine. `ended` must resolve when it has exited. */
export async function stopEngine(
  engine: EngineProcess,
  ended: Promise<void>,
  options: EngineStopOptions,
  log: Log,
): Promise<void> {
  const { timeoutMs, guest, isCutOff = false } = options;
  const keepMs = KEEP_GUEST_MS + (isCutOff ? CUT_OFF_DELAY_MS : 0);
  const kill = (): void => {
    log.warn({ timeoutMs }, "the engine did not stop in time; killing it");
    engine.kill();
  };
  const keep = (): void => {
    log.warn({ timeoutMs }, "the switchover timed out; the VM stays here, unprotected until the next agent starts");
    engine.send({ tag: "keepGuest" });
    timer = setTimeout(kill, keepMs);
  };
  const limitMs = guest === "stay" ? timeoutMs + keepMs : timeoutMs;
  let timer = setTimeout(guest === "switchoverOrStay" ? keep : kill, limitMs);
  engine.send(guest === "stay" ? { tag: "keepGuest" } : { tag: "stop", handOver: guest !== "untouched" });
  await ended;
  clearTimeout(timer);
}
