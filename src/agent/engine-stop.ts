/** Asks an engine to leave, and sees to it that it does in time. */
import { type Log } from "../telemetry/log.ts";
import { type EngineProcess } from "./engine-process.ts";

export type StopOrder = {
  readonly timeoutMs: number;
  readonly handOver: boolean;
  /** If the hand-over takes too long, the engine is told to leave the guest running before it is killed. */
  readonly mayStay: boolean;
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
  const { timeoutMs, handOver, mayStay } = order;
  const kill = (): void => {
    log.warn({ timeoutMs }, "the engine did not stop in time; killing it");
    engine.kill();
  };
  const keep = (): void => {
    log.warn({ timeoutMs }, "the hand-over takes too long; the guest stays, and runs alone until the next agent");
    engine.send({ tag: "keepGuest" });
    timer = setTimeout(kill, KEEP_GUEST_MS);
  };
  let timer = setTimeout(mayStay ? keep : kill, timeoutMs);
  engine.send({ tag: "stop", handOver });
  await ended;
  clearTimeout(timer);
}
