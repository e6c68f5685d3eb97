import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { processTime } from "../../../platform/telemetry/clock.ts";
import type { Message } from "../../core/messages.ts";
import type { Side } from "../../core/side-state.ts";
import { PrimaryStall } from "./primary-stall.ts";

const session = "1.n.1";
let state: object;
let sent: Message[];
let qemu: PromiseWithResolvers<void>;
let decision: boolean | undefined;

beforeEach(() => {
  jest.useFakeTimers();
  [state, sent, qemu, decision] = [{ tag: "protected", session }, [], Promise.withResolvers(), undefined];
});

afterEach(() => {
  jest.useRealTimers();
});

async function stallFor(ms: number): Promise<PrimaryStall> {
  const stall = new PrimaryStall({
    time: { ...processTime, nowMs: Date.now },
    side: () => ({ state }) as Side,
    send: (message) => sent.push(message),
    pingQemu: () => qemu.promise,
  });
  void stall.shouldFailOver().then((result) => (decision = result));
  await jest.advanceTimersByTimeAsync(ms);
  return stall;
}

test.each([
  [10, 200, true],
  [20_000, 2_000, false],
  [20_000, 6_000, true],
])(
  "[stall-grace] the standby confirms after %i ms, QEMU responds %i ms later: failover is %s",
  async (readyMs, laterMs, expected) => {
    (await stallFor(readyMs)).receive({ tag: "standbyReady", session });
    await jest.advanceTimersByTimeAsync(laterMs);
    qemu.resolve();
    await jest.advanceTimersByTimeAsync(200);
    expect(decision).toBe(expected);
  },
);

test("[stall-standby-dropped] no failover to a standby that is lost after its confirmation, and the stall is still reported", async () => {
  const stall = await stallFor(10);
  stall.receive({ tag: "standbyReady", session });
  state = { tag: "alone" };
  await jest.advanceTimersByTimeAsync(200);
  expect([decision, stall.listProblems().length]).toEqual([false, 1]);
});

test("the confirmation of another session does not count", async () => {
  (await stallFor(10)).receive({ tag: "standbyReady", session: "1.n.0" });
  await jest.advanceTimersByTimeAsync(10_000);
  expect(decision).toBeUndefined();
});
