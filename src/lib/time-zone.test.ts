import { describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";

/** In a process of its own, because a test cannot change its time zone, or remove Temporal. */
function evaluate(flags: readonly string[], zone: string, expressions: readonly string[]): unknown {
  const script = `
    import { formatLocalTime, parseDateTime, parsePastTime } from "./past-time.ts";
    import { isTimeZone, minuteOfDayAt, toInstantMs, toLocalMs } from "./time-zone.ts";
    const [ms, iso] = [Date.parse, (time) => time && new Date(time).toISOString()];
    console.log(JSON.stringify([${expressions.join()}]));`;
  const options = { cwd: import.meta.dirname, env: { ...process.env, TZ: zone }, encoding: "utf8" } as const;
  return JSON.parse(execFileSync(process.execPath, [...flags, "--input-type=module", "--eval", script], options));
}

describe.each([
  ["Node's Temporal", []],
  ["the polyfill", ["--no-harmony-temporal"]],
])("with %s", (_, flags) => {
  function expectIn(zone: string, rows: Readonly<Record<string, unknown>>): void {
    expect(evaluate(flags, zone, Object.keys(rows))).toEqual(Object.values(rows));
  }

  test("an hour that daylight saving time skips or repeats is never guessed in what a user types", () => {
    expectIn("Europe/Berlin", {
      'iso(parseDateTime("2026-03-29 01:30"))': "2026-03-29T00:30:00.000Z",
      'parseDateTime("2026-03-29 02:30")': null,
      'parseDateTime("2026-10-25 02:30")': null,
      'iso(parseDateTime("2026-10-25 02:30+01:00"))': "2026-10-25T01:30:00.000Z",
      'iso(parsePastTime("23:00", ms("2026-03-29T10:00Z")))': "2026-03-28T22:00:00.000Z",
      'formatLocalTime("2026-10-25T00:30Z")': "2026-10-25 02:30:00+02:00",
      'formatLocalTime("2026-10-25T01:30Z")': "2026-10-25 02:30:00+01:00",
      'formatLocalTime("2026-10-25T02:00Z")': "2026-10-25 03:00:00",
      'formatLocalTime("never")': "never",
    });
  });

  test("a schedule in a named zone runs once in such an hour", () => {
    expectIn("UTC", {
      'iso(toInstantMs(ms("2026-03-29T02:30Z"), "Europe/Berlin"))': "2026-03-29T01:30:00.000Z",
      'iso(toInstantMs(ms("2026-10-25T02:30Z"), "Europe/Berlin"))': "2026-10-25T00:30:00.000Z",
      'iso(toLocalMs(ms("2026-01-31T20:00Z"), "Asia/Kathmandu"))': "2026-02-01T01:45:00.000Z",
      'minuteOfDayAt(ms("2026-01-31T20:00Z") + 0.5, "Asia/Kathmandu")': 105,
      '["UTC", "US/Pacific", "Europe/Hamburg", "+01:00"].map(isTimeZone)': [true, true, false, false],
    });
  });

  test.each([
    ["JST-9", "09:00:00"],
    ["", "00:00:00"],
  ])("TZ=%s, which has no IANA name, still counts", (zone, time) => {
    expectIn(zone, { 'formatLocalTime("2026-01-31T00:00Z")': `2026-01-31 ${time}` });
  });
});
