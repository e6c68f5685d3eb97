import { describe, expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../../test/fixtures/messages.ts";
import { type BootObservations, evaluateBoot, readConsole, recordReset, type BootCriteria } from "./boot-verdict.ts";

const baseline: BootObservations = {
  console: "[    0.000000] Linux version 6.1\n",
  hasAgentResponded: false,
  portState: "none",
  hasPanicked: false,
  resetsCount: 0,
};

type Case = {
  readonly when: string;
  readonly observed: Partial<BootObservations>;
  readonly proof?: BootCriteria;
  readonly expected: Names | undefined;
};

describe("boot evaluation", () => {
  test.each<Case>([
    { when: "it boots", observed: {}, expected: undefined },
    { when: "its agent responds", observed: { hasAgentResponded: true }, expected: "Passed" },
    { when: "it shows a login prompt", observed: { console: "Debian 12\n\nweb login: " }, expected: "Passed" },
    { when: "somebody logged in once", observed: { console: "Last login: Tue\nstarting" }, expected: undefined },
    { when: "its port responds", observed: { portState: "open" }, proof: { port: 80 }, expected: ["Passed", "80"] },
    {
      when: "only one of two criteria is met",
      observed: { portState: "open", hasAgentResponded: true },
      proof: { port: 80, text: "ready" },
      expected: undefined,
    },
    { when: "it panics", observed: { hasPanicked: true }, expected: "Failed" },
    { when: "there is no system", observed: { console: "No bootable device." }, expected: "Failed" },
    { when: "it keeps rebooting", observed: { resetsCount: 5 }, expected: "Failed" },
    {
      when: "nothing is observed",
      observed: { timedOutAfterSeconds: 300 },
      expected: ["Unknown", "300 s"],
    },
    {
      when: "its port stays closed",
      observed: { timedOutAfterSeconds: 300, portState: "refused", hasAgentResponded: true },
      proof: { port: 80 },
      expected: ["Failed", "300 s", "80"],
    },
    {
      when: "it announces no address",
      observed: { timedOutAfterSeconds: 300, portState: "noAddress" },
      proof: { port: 80 },
      expected: ["Unknown", "300 s", "IPv4"],
    },
  ])("$when", ({ observed, proof, expected }) => {
    const verdict = evaluateBoot({ ...baseline, ...observed }, proof);
    expect(verdict === undefined ? undefined : `${verdict.result}: ${verdict.message}`).toEqual(
      expected === undefined ? undefined : textWith(expected),
    );
  });
});

test.each([
  { when: "two reboots under SeaBIOS", eventsMs: [9_000, 9_038, 9_039, 30_000, 30_038, 30_039], expected: undefined },
  { when: "a tight reboot loop", eventsMs: Array.from({ length: 50 }, (_, index) => index * 100), expected: "Failed" },
])("the verdict after $when is $expected", ({ eventsMs, expected }) => {
  const resetsCount = eventsMs.reduce<readonly number[]>((times, atMs) => recordReset(times, atMs), []).length;
  expect(evaluateBoot({ ...baseline, resetsCount }, undefined)?.result).toBe(expected);
});

test("the console is read as a terminal shows it", () => {
  const log = "\u001b[2J\u001b[1;1H10 %\r20 %\rdone\r\n\u001b[0;32mweb\u001b[0m login: \u0007";
  expect(readConsole(log)).toBe("done\nweb login: ");
});
