import { expect, test } from "@jest/globals";
import {
  addLink,
  type Liveness,
  recordLinkActivity,
  recordLinkHeartbeat,
  nextLinkTimeoutMs,
  stepLiveness,
} from "./liveness.ts";

const limits = { heartbeatMs: 60, silenceMs: 400 };

test("a silent link times out, and not before the predicted time", () => {
  const opened = stepLiveness(addLink(addLink({}, "r0", 1_000), "r1", 1_000), 1_000, limits);
  expect(opened.actions.map(({ tag }) => tag)).toEqual(["sendHeartbeat", "sendHeartbeat"]);
  const liveness = recordLinkActivity(opened.liveness, "r1", 1_070);
  const withoutHeartbeats = { ...limits, heartbeatMs: Infinity };
  expect(nextLinkTimeoutMs(liveness, 1_100, limits.silenceMs)).toBe(300);
  expect(stepLiveness(liveness, 1_400, withoutHeartbeats).actions).toEqual([]);
  const { actions, liveness: left } = stepLiveness(liveness, 1_401, withoutHeartbeats);
  expect(actions).toEqual([{ tag: "timedOut", link: "r0" }]);
  expect(nextLinkTimeoutMs(left, 1_401, limits.silenceMs)).toBe(69);
  expect(nextLinkTimeoutMs(left, 2_000, limits.silenceMs)).toBe(0);
  expect(nextLinkTimeoutMs({}, 2_000, limits.silenceMs)).toBeUndefined();
});

type Heartbeat = Parameters<typeof recordLinkHeartbeat>[2];

/** Simulates two sides that exchange heartbeats, and returns the first one's round-trip estimate. */
function measure(heartbeatMs: number, oneWayMs: number): number | null {
  const sides: [Liveness, Liveness] = [addLink({}, "r0", 0), addLink({}, "r0", 0)];
  const inFlight: { readonly to: 0 | 1; readonly atMs: number; readonly heartbeat: Heartbeat }[] = [];
  for (let nowMs = 0; nowMs < 20 * heartbeatMs; nowMs += 0.5) {
    for (const { to, heartbeat } of inFlight.filter(({ atMs }) => atMs === nowMs)) {
      sides[to] = recordLinkHeartbeat(sides[to], "r0", heartbeat, nowMs);
    }
    for (const from of [0, 1] as const) {
      // The second side is offset by a third of an interval.
      const isDue = (nowMs - from * Math.floor(heartbeatMs / 3)) % heartbeatMs === 0;
      const step = isDue ? stepLiveness(sides[from], nowMs, { heartbeatMs: 0, silenceMs: Infinity }) : undefined;
      sides[from] = step?.liveness ?? sides[from];
      for (const action of step?.actions ?? []) {
        if (action.tag === "sendHeartbeat") {
          inFlight.push({ to: from === 0 ? 1 : 0, atMs: nowMs + oneWayMs, heartbeat: action });
        }
      }
    }
  }
  return sides[0]["r0"]?.rttMs ?? null;
}

test.each([
  [71, 0.5],
  [71, 40],
  [1_430, 0.5],
])(
  "[heartbeat-round-trip] with heartbeats every %d ms the round trip is that of the link alone: twice %d ms",
  (heartbeatMs, oneWayMs) => {
    expect(measure(heartbeatMs, oneWayMs)).toBeCloseTo(2 * oneWayMs, 3);
  },
);
