import { describe, expect, test } from "@jest/globals";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import { buildGuestPair } from "../../../test/fixtures/cluster/resources.ts";
import { parseGuestPair } from "../../api/guest-pair.ts";
import { assert } from "../../lib/assert.ts";
import { PROTOCOL_VERSION } from "../../replication/core/messages.ts";
import { type FaultEvent, stepFaults } from "../../cluster/core/faults/fault-log.ts";
import { planSideStatus, type SideStatus, type SideView } from "./side-status.ts";
import { decideWrite } from "./side-status-writes.ts";

const EARLY = "2026-01-31T08:30:00Z";
const LATE = "2026-01-31T08:30:30Z";
const baseline: SideView = {
  node: "node-a",
  observedGeneration: 4,
  supervision: "running",
  wantedShape: null,
  trouble: null,
  disks: ["disk0"],
  links: ["direct"],
  report: buildReport(),
  faults: [],
  takeovers: { count: 0, last: undefined },
};
const plan = (difference: Partial<SideView> = {}, before?: SideStatus, now = EARLY): SideStatus =>
  planSideStatus({ ...baseline, ...difference }, before, now);

test("term and primary that were known stay known while a new engine has not read the record", () => {
  const before = plan();
  const view = { report: buildReport({ role: "starting", state: "starting", term: 0, primaryNode: "" }) };
  expect(plan(view, before)).toMatchObject({
    state: "starting",
    term: before.term,
    primaryNode: before.primaryNode ?? "none",
  });
});

test.each([
  ["Consistent", true, "Consistent"],
  ["Consistent", false, undefined],
  ["Empty", false, "Empty"],
] as const)(
  "without an engine, %s on a node that has its record (%s) is repeated as %s",
  (state, hasRecord, repeated) => {
    const before = plan({ report: buildReport({ content: { state, volumes: [] } }) });
    const side = plan({ report: null, supervision: "ended", hasReplicaRecord: hasRecord }, before);
    expect(side.content?.state).toBe(repeated);
  },
);

test("the engines' protocol version is reported, and a change is written at once", () => {
  const side = plan();
  expect(side.protocol).toBe(PROTOCOL_VERSION);
  expect(decideWrite(side, { ...side, protocol: undefined }, { sinceMs: 0 })).toBe("atOnce");
});

test("only the primary reports its description, at once and only until the operator has stored it", () => {
  const machine = { digest: "d1", description: "{}" };
  const [fresh, stored] = [plan({ machine }), plan({ machine, pinnedDigest: "d1" })];
  const standby = plan({ machine, report: buildReport({ role: "standby" }) });
  expect([fresh.machine, stored.machine, standby.machine]).toEqual([machine, { digest: "d1" }, { digest: "d1" }]);
  expect(decideWrite(fresh, stored, { sinceMs: 0 })).toBe("atOnce");
});

test("a hardware fault is written at once, and stays out of the list that earlier releases read", () => {
  const fault = { node: "node-a", part: "disk/sda@Slot_04", code: "DiskFailing", predictsLoss: true, since: EARLY };
  const hardwareFaults = [{ ...fault, message: "it fails its own check of health", remedy: "replace the disk" }];
  const side = plan({ hardwareFaults });
  expect(parseGuestPair(buildGuestPair({}, { sides: [side] }), "status").status?.sides?.[0]).toMatchObject({
    hardwareFaults,
  });
  expect(side).not.toHaveProperty("faults");
  expect(plan({ hardwareFaults: [] })).not.toHaveProperty("hardwareFaults");
  expect(decideWrite(side, plan(), { sinceMs: 0 })).toBe("atOnce");
});

test("the dirty log is reported outside the field whose values earlier releases validate", () => {
  const side = plan({ report: buildReport({ tracker: "dirtyLog" }) });
  expect(side).toMatchObject({ tracker: "none", tracking: { method: "dirtyLog" } });
  expect(decideWrite(side, plan({ report: buildReport({ tracker: "none" }) }), { sinceMs: 0 })).toBe("atOnce");
});

test("why trackers were skipped is reported, within the limits of the API", () => {
  const trackersPassedOver = ["dirtyLog: its self-test failed", `userfaultfd: ${"x".repeat(2_000)}`];
  const side = plan({ report: buildReport({ tracker: "comparison", trackersPassedOver }) });
  expect(parseGuestPair(buildGuestPair({}, { sides: [side] }), "status").status?.sides?.[0]).toMatchObject({
    tracker: "comparison",
    tracking: { method: "comparison", passedOver: [trackersPassedOver[0], expect.stringMatching(/^userfaultfd: x/)] },
  });
});

test("more reasons than the API has entries are all reported", () => {
  const trackersPassedOver = Array.from({ length: 10 }, (_, index) => `reason ${index}`);
  const side = plan({ report: buildReport({ tracker: "dirtyLog", trackersPassedOver }) });
  const { tracking } = parseGuestPair(buildGuestPair({}, { sides: [side] }), "status").status?.sides?.[0] ?? {};
  expect(tracking?.passedOver?.join("; ")).toBe(trackersPassedOver.join("; "));
});

describe("faults", () => {
  const failed: FaultEvent = {
    tag: "faulted",
    node: "node-a",
    component: "disk/disk0",
    code: "DiskFailed",
    message: "write failed: EIO",
  };
  const { records } = stepFaults([], failed, Date.parse(EARLY));

  test("appear in the status in the API's format, and are omitted while there are none", () => {
    const side = plan({ faults: records });
    const parsed = parseGuestPair({ ...buildGuestPair({}, { sides: [side] }) }, "status").status?.sides?.[0];
    expect(parsed?.faults).toEqual(records);
    expect(plan()).not.toHaveProperty("faults");
  });

  test("are written at once when there is a new one or a repair, and with the stats when only a count changes", () => {
    const before = plan({ faults: records });
    const again = stepFaults(records, failed, Date.parse(LATE)).records;
    const repaired = stepFaults(records, { ...failed, tag: "repaired" }, Date.parse(LATE)).records;
    expect(decideWrite(before, plan(), { sinceMs: 0 })).toBe("atOnce");
    expect(decideWrite(plan({ faults: again }, before), before, { sinceMs: 0 })).toBe("no");
    expect(decideWrite(plan({ faults: repaired }, before), before, { sinceMs: 0 })).toBe("atOnce");
  });
});

test("throttling to the link share is written at once, the size of the share with the stats", () => {
  const traffic = { bytesPerSecond: 40 * 2 ** 20, nodePeakBytesPerSecond: 90 * 2 ** 20 };
  const limited = (mib: number, isHeldTo = true): SideStatus =>
    plan({ traffic, report: buildReport({ linkShare: { bytesPerSecond: mib * 2 ** 20, isHeldTo } }) });
  expect(limited(45).traffic).toEqual({ mibPerSecond: 40, nodePeakMiBPerSecond: 90, heldToMiBPerSecond: 45 });
  expect(limited(45, false).traffic).toEqual({ mibPerSecond: 40, nodePeakMiBPerSecond: 90 });
  expect(decideWrite(limited(45), limited(45, false), { sinceMs: 0 })).toBe("atOnce");
  expect(decideWrite(limited(40), limited(45), { sinceMs: 0 })).toBe("no");
});

test("a verification's start and end are written at once, its progress with the stats, and its result outlives the engine", () => {
  const last = {
    at: EARLY,
    epoch: 7,
    comparedBytes: 4096,
    differingBytes: 0,
    leftBytes: 0,
    unknownBytes: 0,
    asked: "now",
  };
  const side = (percent: number | null, ended = {}): SideStatus =>
    plan({ report: buildReport({ verification: { percent, ...ended } }) });
  expect(side(40).verification).toEqual({ percent: 40 });
  expect(decideWrite(side(40), side(30), { sinceMs: 0 })).toBe("no");
  expect(decideWrite(side(40), plan(), { sinceMs: 0 })).toBe("atOnce");
  expect(decideWrite(side(null, { last }), side(90), { sinceMs: 0 })).toBe("atOnce");
  expect(plan({ report: null }, side(null, { last })).verification).toEqual({ last });
  const item = { ...buildGuestPair({}, { sides: [side(50, { last, refusal: { at: LATE, message: "why" } })] }) };
  expect(parseGuestPair(item, "status").status?.sides?.[0]?.verification).toMatchObject({ percent: 50, last });
});

test("a conflict of generations is written at once, within the limit of the API", () => {
  const side = plan({ report: buildReport({ conflict: "x".repeat(2_000) }) });
  expect(side.conflict).toHaveLength(1_024);
  expect(decideWrite(side, plan(), { sinceMs: 0 })).toBe("atOnce");
});

test("a manual pause or resume of the guest is written at once", () => {
  const [runs, paused] = [undefined, "Paused" as const].map((guestState) =>
    plan({ report: buildReport({ guestState }) }),
  );
  expect([runs?.guestState, paused?.guestState]).toEqual([undefined, "Paused"]);
  expect(decideWrite(paused as SideStatus, runs, { sinceMs: 0 })).toBe("atOnce");
  expect(decideWrite(runs as SideStatus, paused, { sinceMs: 0 })).toBe("atOnce");
});

describe("what is written", () => {
  test.each<{ when: string; view: Partial<SideView>; shows: object }>([
    {
      when: "a primary in sync",
      view: {},
      shows: {
        role: "primary",
        state: "protected",
        term: 3,
        outputMode: "held",
      },
    },
    {
      when: "no engine runs yet",
      view: { report: null, supervision: "starting" },
      shows: { role: "starting", state: "starting", term: 0, syncPercent: 0 },
    },
    {
      when: "a standby waits for its pod",
      view: {
        report: buildReport({ role: "standby", state: "waiting" }),
        wantedShape: "standby",
      },
      shows: { role: "standby", state: "waiting", wantedShape: "standby" },
    },
    {
      when: "the guest was released",
      view: { report: null, supervision: "released" },
      shows: { role: "released", outputMode: "open" },
    },
    {
      when: "the guest shut down",
      view: { report: null, supervision: "ended" },
      shows: { role: "ended" },
    },
    {
      when: "something is wrong",
      view: { trouble: "no pod" },
      shows: { trouble: "no pod" },
    },
    {
      when: "the error is very long",
      view: { trouble: "x".repeat(5_000) },
      shows: { trouble: "x".repeat(1_024) },
    },
  ])("$when: and the CRD accepts it", ({ view, shows }) => {
    const side = plan(view);
    expect(side).toMatchObject(shows);
    const { status } = parseGuestPair(buildGuestPair({}, { sides: [side] }), "object");
    expect(status?.sides?.[0]).toEqual(side);
    expect(side.conditions.map(({ type }) => type)).toEqual([
      "InSync",
      "QuorumReachable",
      "LatencyWithinBound",
      "DisksHealthy",
      "LinksHealthy",
    ]);
  });

  test("the time of a condition moves with its status only", () => {
    const before = plan();
    const same = plan({ report: buildReport({ epoch: 99 }) }, before, LATE);
    expect(same.conditions[0]?.lastTransitionTime).toBe(EARLY);
    const condition = {
      type: "InSync",
      status: "False",
      reason: "Unprotected",
      message: "alone",
    } as const;
    const lost = plan({ report: buildReport({ conditions: [condition] }) }, before, LATE);
    expect(lost.conditions[0]).toMatchObject({
      status: "False",
      lastTransitionTime: LATE,
    });
  });

  test("every disk and link is listed, even while their state is unknown", () => {
    const none = plan({ report: buildReport({ role: "standby", state: "waiting", disks: [], links: [] }) });
    expect(none).toMatchObject({
      disks: [{ id: "disk0", syncPercent: 0, dirtyBytes: 0 }],
      links: [{ name: "direct", alive: false }],
    });
    expect(plan({ report: null })).toMatchObject({ disks: none.disks, links: none.links });
  });

  test("takeovers add up over agents, and the last one stays", () => {
    const last = {
      cause: "the primary fell silent",
      durationMs: 40,
      term: 4,
      epoch: 41,
      at: EARLY,
    };
    const first = plan({ takeovers: { count: 1, last } });
    const later = plan({ takeovers: { count: 0, last: undefined } }, first, LATE);
    expect(later).toMatchObject({ takeoversCount: 1, lastTakeover: last });
  });

  test("while no engine reports, what the last one knew of the record stays", () => {
    const side = plan({ report: null, supervision: "waiting" }, plan(), LATE);
    expect(side).toMatchObject({
      role: "starting",
      state: "waiting",
      term: 3,
      epoch: 41,
      primaryNode: "host-a",
    });
  });
});

describe("when it is written", () => {
  const written = plan();
  const [link] = buildReport().links;
  assert(link !== undefined, "a report has a link");
  const stats = buildReport({
    epoch: 99,
    lagMs: 3,
    links: [{ ...link, rttMs: 9 }],
  });
  const standby = { role: "standby", state: "holding" } as const;

  test.each<{
    when: string;
    view: Partial<SideView>;
    sinceMs: number;
    decision: string;
  }>([
    { when: "nothing changes", view: {}, sinceMs: 59_000, decision: "no" },
    {
      when: "stats change, a moment ago",
      view: { report: stats },
      sinceMs: 5_000,
      decision: "no",
    },
    {
      when: "stats change, a while ago",
      view: { report: stats },
      sinceMs: 15_000,
      decision: "withStats",
    },
    {
      when: "the state changes",
      view: { report: buildReport({ state: "alone" }) },
      sinceMs: 0,
      decision: "atOnce",
    },
    {
      when: "the term changes",
      view: { report: buildReport({ term: 4 }) },
      sinceMs: 0,
      decision: "atOnce",
    },
    {
      when: "a shape is waited for",
      view: { wantedShape: "standby" },
      sinceMs: 0,
      decision: "atOnce",
    },
    {
      when: "an error appears",
      view: { trouble: "no pod" },
      sinceMs: 0,
      decision: "atOnce",
    },
    {
      when: "the spec was taken up",
      view: { observedGeneration: 5 },
      sinceMs: 0,
      decision: "atOnce",
    },
    {
      when: "a link dies",
      view: { report: buildReport({ links: [{ ...link, alive: false }] }) },
      sinceMs: 0,
      decision: "atOnce",
    },
    {
      when: "only the words of a condition change",
      view: {
        report: buildReport({
          conditions: [
            {
              type: "InSync",
              status: "True",
              reason: "Protected",
              message: "else",
            },
          ],
        }),
      },
      sinceMs: 0,
      decision: "no",
    },
  ])("$when => $decision", ({ view, sinceMs, decision }) => {
    expect(decideWrite(plan(view, written, LATE), written, { sinceMs })).toBe(decision);
  });

  test("the primary writes once a minute even without a change", () => {
    const before = plan();
    expect(decideWrite(plan({}, before), before, { sinceMs: 59_000 })).toBe("no");
    expect(decideWrite(plan({}, before), before, { sinceMs: 60_000 })).toBe("withStats");
    const waiting = plan({ report: buildReport(standby) });
    expect(decideWrite(plan({ report: buildReport(standby) }, waiting), waiting, { sinceMs: 600_000 })).toBe("no");
  });

  test("a side that does not run the guest writes stats less often", () => {
    const before = plan({ report: buildReport(standby) });
    const now = plan({ report: buildReport({ ...standby, epoch: 50 }) }, before, LATE);
    expect(decideWrite(now, before, { sinceMs: 61_000 })).toBe("no");
    expect(decideWrite(now, before, { sinceMs: 301_000 })).toBe("withStats");
  });

  const { checkpoint } = buildReport();
  test.each<{ when: string; report: Parameters<typeof buildReport>[0]; decision: string }>([
    { when: "a metric doubles", report: { checkpoint: { ...checkpoint, perSecond: 50 } }, decision: "withStats" },
    {
      when: "a metric falls to half",
      report: { checkpoint: { ...checkpoint, perSecond: 12 } },
      decision: "withStats",
    },
    {
      when: "only a p99 doubles",
      report: { addedLatency: { ...buildReport().addedLatency, p99Ms: 90 } },
      decision: "no",
    },
    { when: "a metric wavers", report: { checkpoint: { ...checkpoint, perSecond: 30 } }, decision: "no" },
    { when: "a round trip doubles that is none", report: { links: [{ ...link, rttMs: 0.9 }] }, decision: "no" },
    { when: "a copy comes along", report: { syncPercent: 98 }, decision: "withStats" },
    { when: "only the epoch moves", report: { epoch: 99 }, decision: "no" },
  ])("when $when it is written after 12 s: $decision; after a minute in any case", ({ report, decision }) => {
    const before = plan();
    const now = plan({ report: buildReport(report) }, before, LATE);
    expect(decideWrite(now, before, { sinceMs: 11_000 })).toBe("no");
    expect(decideWrite(now, before, { sinceMs: 13_000 })).toBe(decision);
    expect(decideWrite(now, before, { sinceMs: 61_000 })).toBe("withStats");
  });

  test("a transient state is written only if it persists", () => {
    const before = plan({ report: buildReport(standby) });
    const asking = plan({ report: buildReport({ ...standby, state: "asking" }) }, before);
    const alone = plan({ report: buildReport({ state: "alone", term: 4 }) }, before);
    expect(decideWrite(asking, before, { sinceMs: 5_000, transientMs: 0 })).toBe("no");
    expect(decideWrite(asking, before, { sinceMs: 5_000, transientMs: 1_000 })).toBe("atOnce");
    expect(decideWrite(alone, before, { sinceMs: 5_000 })).toBe("atOnce");
  });

  test("the first time it is written at once", () => {
    expect(decideWrite(plan(), undefined, { sinceMs: 0 })).toBe("atOnce");
  });
});

test("a migration's phase is written at once, its progress every 2 s, and its machine outlasts the migrator", () => {
  const migrating = (migration: Partial<NonNullable<SideView["migration"]>>, before?: SideStatus) =>
    plan({ supervision: "migrating", report: null, migration: { attempt: "1", phase: "Disks", ...migration } }, before);
  const written = migrating({ machine: "{}", leftBytes: 9, secondsLeft: undefined });
  expect(written.liveProtection).toStrictEqual({ attempt: "1", phase: "Disks", machine: "{}", leftBytes: 9 });
  const later = migrating({ leftBytes: 5 }, written);
  expect([1_000, 2_000].map((sinceMs) => decideWrite(later, written, { sinceMs }))).toEqual(["no", "withStats"]);
  const moved = migrating({ phase: "Moved" }, written);
  expect([moved.liveProtection?.machine, decideWrite(moved, written, { sinceMs: 0 })]).toEqual(["{}", "atOnce"]);
  expect(migrating({ attempt: "2" }, written).liveProtection?.machine).toBeUndefined();
});
