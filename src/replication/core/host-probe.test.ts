/** The rules of host probes: when they apply, and with which limit. */
import { expect, test } from "@jest/globals";
import type { QuorumStats } from "./assignment.ts";
import {
  adaptToRoundTrip,
  agreeOnLimit,
  decideConfirmationMs,
  decideProbeRole,
  findHostDetection,
  findStoreKind,
  formatHostDetection,
  NO_HELD_LIMIT,
  observeProgress,
  type OfferSituation,
  type PendingProbes,
  planProbeOffer,
  type ProbeLimit,
} from "./host-probe.ts";
import type { Side } from "./side-state.ts";

const PROTECTED = { tag: "protected", mode: "FaultTolerant", epochs: { first: 5, acked: 5 } };

test.each([
  ["a protected primary", true, "FaultTolerant", PROTECTED, "primary"],
  ["its standby", true, "FaultTolerant", { tag: "holding" }, "standby"],
  ["a VM without the setting", undefined, "FaultTolerant", PROTECTED, "disabled"],
  ["a HighAvailability standby", true, "HighAvailability", { tag: "holding" }, "disabled"],
  ["a change of mode, during its copy", true, "FaultTolerant", { ...PROTECTED, mode: "HighAvailability" }, "idle"],
  [
    "the same, before its first checkpoint",
    true,
    "FaultTolerant",
    { ...PROTECTED, epochs: { first: 6, acked: 5 } },
    "idle",
  ],
  ["a switchover", true, "FaultTolerant", { ...PROTECTED, tag: "handingOver" }, "idle"],
] as const)("the role of %s", (...[, probeHosts, mode, state, expected]) => {
  expect(decideProbeRole({ probeHosts }, { mode, state } as Side)).toBe(expected);
});

const withWitness = (kind: string): object => ({ pair: { witness: { kind } } });

test.each([
  [{}, "shared"],
  [{ reachable: false }, undefined],
  [{ inForce: false }, undefined],
  [withWitness("s3"), "pair"],
  [{ ...withWitness("none"), reachable: false }, "pairWithoutWitness"],
])("the store of the active quorum %j is %s", (change, expected) => {
  const inactive = { inForce: false, reachable: true, ...withWitness("quorum") };
  expect(findStoreKind([inactive, { inForce: true, reachable: true, ...change }] as QuorumStats[])).toBe(expected);
});

const SITUATION: OfferSituation = {
  role: "primary",
  linksCount: 2,
  store: "shared",
  byRoundTrip: { probeMs: 70, untilMs: 0 },
  byFalseAlarm: NO_HELD_LIMIT,
  nowMs: 100,
};

test.each<[Partial<OfferSituation>, string]>([
  [{}, "after 120 ms: derived from the round trip"],
  [{ byRoundTrip: { probeMs: 200, untilMs: 0 } }, "after 250 ms: derived from the round trip"],
  [{ byRoundTrip: { probeMs: 210, untilMs: 0 } }, "500 ms: the round trip is too long"],
  [{ store: "pair" }, "after 200 ms: the least that a pair store allows"],
  [{ store: "pairWithoutWitness" }, "500 ms: host probes need a witness"],
  [{ store: undefined }, "500 ms: host probes begin when"],
  [{ role: "idle" }, "500 ms: host probes begin when"],
  [{ role: "disabled" }, "500 ms: host probes need FaultTolerant"],
  [{ linksCount: 1 }, "500 ms: host probes need two links"],
  [{ byFalseAlarm: { probeMs: 140, untilMs: 101 } }, "after 190 ms: raised for an hour"],
  [{ byFalseAlarm: { probeMs: 280, untilMs: 101 } }, "500 ms: host probes are suspended"],
  [{ byFalseAlarm: { probeMs: 280, untilMs: 100 } }, "after 120 ms"],
])("with %j a failed host is detected %s", (change, expected) => {
  const message = formatHostDetection(planProbeOffer({ ...SITUATION, ...change }), 500);
  expect(findHostDetection(`every replication link is up; ${message}`)).toContain(expected);
});

test("the longer offer applies, and either replica can decline", () => {
  const offers: ProbeLimit[] = [
    { probeMs: 70, reason: "roundTrip" },
    { probeMs: 150, reason: "pairStore" },
    { reason: "oneLink" },
  ];
  const agreed = offers.map((own) => offers.map((peer) => agreeOnLimit(own, peer).probeMs));
  expect(agreed).toEqual([
    [70, 150, undefined],
    [150, 150, undefined],
    [undefined, undefined, undefined],
  ]);
});

test("the limit follows a longer round trip at once, and a shorter one 10 s after the last long one", () => {
  let held = NO_HELD_LIMIT;
  const samples = [
    [3, 0],
    [10, 1_000],
    [10, 2_000],
    [0, 11_999],
    [0, 12_000],
  ] as const;
  const limits = samples.map(([rttMs, nowMs]) => (held = adaptToRoundTrip(held, rttMs, nowMs)).probeMs);
  expect(limits).toEqual([70, 100, 100, 100, 70]);
});

test.each([0, 3, 10, 46])(
  "with a round trip of %i ms, a new connection has time, and follows a delayed ACK",
  (rttMs) => {
    const { probeMs } = adaptToRoundTrip(NO_HELD_LIMIT, rttMs, 0);
    expect(decideConfirmationMs(probeMs)).toBeGreaterThan(rttMs + 15);
    expect(probeMs - decideConfirmationMs(probeMs)).toBeGreaterThan(rttMs + 45);
  },
);

test("only the oldest unacknowledged probes are retained", () => {
  let pending: PendingProbes = [];
  for (let count = 1; count <= 20; count += 1) {
    pending = observeProgress(pending, { sentBytes: count, acknowledgedBytes: 1, silentMs: 0 }, count);
  }
  expect(pending.map(({ atMs }) => atMs)).toEqual([2, 3, 4, 5, 6, 7, 8, 9]);
});
