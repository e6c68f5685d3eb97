import { expect, test } from "@jest/globals";
import { parseCommandLine } from "../command-line.ts";
import { shouldWait, readWaitTimeoutMs } from "./follow.ts";

/** Scripts rely on these defaults, so they must not change between releases. */
test.each([
  { line: "protect web --nodes a,b", waits: false, minutes: 30 },
  { line: "import web.ova", waits: false, minutes: 30 },
  { line: "unprotect web", waits: true, minutes: 10 },
  { line: "switchover web", waits: true, minutes: 5 },
  { line: "failover web", waits: true, minutes: 5 },
  { line: "faults clear web", waits: true, minutes: 5 },
  { line: "maintenance node-a begin", waits: true, minutes: 30 },
  { line: "verify web", waits: true, minutes: 1_440 },
])("[wait-flags] $line", ({ line, waits, minutes }) => {
  const parse = (...flags: readonly string[]) => ({ invocation: parseCommandLine([...line.split(" "), ...flags]) });
  expect(shouldWait(parse())).toBe(waits);
  expect(shouldWait(parse("--wait"))).toBe(true);
  expect(shouldWait(parse("--no-wait"))).toBe(false);
  expect(readWaitTimeoutMs(parse())).toBe(minutes * 60_000);
  expect(readWaitTimeoutMs(parse("--timeout", "90s"))).toBe(90_000);
});
