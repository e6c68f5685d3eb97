import { expect, test } from "@jest/globals";
import { evaluateUplinks, stepUplinks, type UplinkWatch } from "./uplink-watch.ts";

/** Polls four times a second, like the agent; each part lasts the given number of milliseconds. */
function watch(parts: readonly (readonly [ms: number, up: boolean])[]): readonly string[] {
  const reported: string[] = [];
  let state: UplinkWatch = [];
  let nowMs = 0;
  for (const [ms, up] of parts) {
    for (const endMs = nowMs + ms; nowMs < endMs; nowMs += 250) {
      const step = stepUplinks(state, [{ name: "lan", up }], { node: "node-a", nowMs });
      state = step.watch;
      reported.push(...step.events.map(({ tag, component }) => `${nowMs} ms: ${component} ${tag}`));
    }
  }
  return reported;
}

test("an uplink that is down for longer than a flap is out of service, and in service when it has been up for a while", () => {
  expect(
    watch([
      [1_000, true],
      [250, false],
      [11_000, true],
      [3_000, false],
      [11_000, true],
    ]),
  ).toEqual(["11250 ms: uplink/lan repaired", "12750 ms: uplink/lan faulted", "25250 ms: uplink/lan repaired"]);
});

test.each([
  [[], "up"],
  [[true, true], "up"],
  [[true, false], "degraded"],
  [[false, false], "down"],
])("uplinks whose states are %j count as %s", (states, expected) => {
  expect(
    evaluateUplinks(
      states.map((up, index) => ({ name: `eth${index}`, up })),
      () => true,
    ),
  ).toBe(expected);
});

test("a node is not cut off by a failure that its peer may have caused", () => {
  expect(evaluateUplinks([{ name: "direct", up: false }], () => false)).toBe("degraded");
});

test("a lost port impairs a node, but only its other uplinks show whether it is cut off", () => {
  const port = { name: "port:tap0", up: false };
  const cases = [[port], [port, { name: "lan", up: true }], [port, { name: "lan", up: false }]];
  expect(cases.map((uplinks) => evaluateUplinks(uplinks, () => true))).toEqual(["degraded", "degraded", "down"]);
});
