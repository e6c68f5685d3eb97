/** Asks an engine to leave, and sees to it that it does in time. */
import { type Log } from "../platform/telemetry/log.ts";
import { type EngineProcess } from "./engine-process.ts";

export type StopOrder = {
  readonly timeoutMs: number;
  /**
   * What becomes of a guest that runs here. `moves`: it is handed over. `movesInTime`: the same, but if that takes too long it stays.
   * `stays`: the quorum lets it run on here alone. `untouched`: the engine leaves without asking anybody.
   */
  readonly guest: "moves" | "movesInTime" | "stays" | "untouched";
};

/** How long an engine gets after `keepGuest` to hear from the quorum and let go of QEMU, before it is killed. */
const KEEP_GUEST_MS = 5_000;

/** Resolves with `ended`, which has to resolve when the engine has ended. */
export async function stopEngine(
  engine: EngineProcess,
  ended: Promise<void>,
  order: StopOrder,
  log: Log,
): Promise<void> {
  const { timeoutMs, guest } = order;
  const kill = (): void => {
    log.warn({ timeoutMs }, "the engine did not stop in time; killing it");
    engine.kill();
  };
  const keep = (): void => {
    log.warn({ timeoutMs }, "the hand-over takes too long; the guest stays, and runs alone until the next agent");
    engine.send({ tag: "keepGuest" });
    timer = setTimeout(kill, KEEP_GUEST_MS);
  };
  const limitMs = guest === "stays" ? timeoutMs + KEEP_GUEST_MS : timeoutMs;
  let timer = setTimeout(guest === "movesInTime" ? keep : kill, limitMs);
  engine.send(guest === "stays" ? { tag: "keepGuest" } : { tag: "stop", handOver: guest !== "untouched" });
  await ended;
  clearTimeout(timer);
}
