import { expect, test } from "@jest/globals";
import { type Alter, START_MS, SyntheticGuest } from "../../../../test/monitoring/synthetic-guest.ts";
import { probe } from "../../../api/monitoring.ts";
import type { ProbeSample } from "../../api/prober-protocol.ts";
import { findProbeSpecWarning } from "./probe-warnings.ts";

const DAY_MS = 86_400_000;
const withSample =
  (fields: Partial<ProbeSample>): Alter =>
  (round) => {
    const sample = { ageMs: 0, ms: 40, phases: {}, roundTripsCount: 1, ...fields };
    return { ...round, probed: { ...round.probed, probes: { shop: [sample] } } };
  };
const validFor = (fromDay: number, toDay: number): Alter =>
  withSample({ certificate: { notBeforeMs: START_MS + fromDay * DAY_MS, notAfterMs: START_MS + toDay * DAY_MS } });
const warningOf = (guest: SyntheticGuest): string | undefined => guest.status.probes[0]?.warning;

test.each([
  [-60, 30, undefined],
  [-4, 2, undefined],
  [-80, 10, "expires"],
  [-90, -1, "expired"],
  [1, 90, "before"],
])("a certificate from day %d to day %d has its end in the status, and the warning %s", (fromDay, toDay, word) => {
  const guest = new SyntheticGuest().run(10, {}, validFor(fromDay, toDay));
  expect(Date.parse(guest.status.probes[0]?.certificateExpiresAt ?? "")).toBe(START_MS + toDay * DAY_MS);
  expect(warningOf(guest)).toEqual(word === undefined ? undefined : expect.stringContaining(word));
});

test("a warning has one event, even across a leader change, and ends with the renewal", () => {
  const guest = new SyntheticGuest().run(20, {}, validFor(-90, -1)).changeLeader().run(20, {}, validFor(-90, -1));
  expect([warningOf(guest.run(5, {}, validFor(0, 90))), guest.tags]).toEqual([undefined, ["probeWarned"]]);
});

test("redirects are reported unless a page was served within a minute", () => {
  const redirect = withSample({ isRedirect: true });
  const guest = new SyntheticGuest();
  expect(warningOf(guest.run(5, {}, redirect))).toContain("redirects");
  expect(warningOf(guest.run(5).run(55, {}, redirect))).toBeUndefined();
  expect(warningOf(guest.run(5, {}, redirect))).toContain("redirects");
});

test("MySQL's port needs a mysql probe", () => {
  const find = (fields: object): string | undefined =>
    findProbeSpecWarning(probe.parse({ name: "db", port: 3306, ...fields }));
  expect(find({})).toContain("mysql");
  expect(find({ mysql: { credentialsSecretRef: { name: "login" } } })).toBeUndefined();
});
