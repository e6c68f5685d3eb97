import { expect, test } from "@jest/globals";
import { monitoring } from "../../../api/monitoring.ts";
import {
  type Layer,
  type MonitoringStatus,
  monitoringStatus,
  USAGE_DAYS_MAX,
  type UsageDay,
} from "../../../api/monitoring-status.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { type MonitoringRound, ROUND_MS } from "./monitoring-round.ts";
import { listUsageDays, recordUsage, resumeUsage } from "./usage.ts";

const spec = monitoring.parse({ probes: [{ name: "web", port: 80, http: {}, objective: { latencyMs: 50 } }] });

type Load = { readonly run?: number; readonly wait?: number; readonly throttled?: number; readonly requestMs?: number };

/** A guest with four vCPUs whose output is held for 20 ms, and a leader that records it. */
class Guest {
  record = resumeUsage(undefined);
  totals = { runMs: 0, waitMs: 0, throttledMs: 0, holdsCount: 0 };
  side = { node: "node-a", instance: "1", vcpusCount: 4, isMeasured: true };
  slowdown: MonitoringStatus["slowdown"];
  atMs: number;

  constructor(at: string) {
    this.atMs = Date.parse(at);
  }

  advance(minutes: number, { run = 1, wait = 0, throttled = 0, requestMs = 30 }: Load = {}): void {
    for (let left = Math.round((minutes * 60_000) / ROUND_MS); left > 0; left -= 1) {
      const { runMs, waitMs, throttledMs, holdsCount } = this.totals;
      this.atMs += ROUND_MS;
      this.totals = {
        runMs: runMs + run * ROUND_MS,
        waitMs: waitMs + wait * ROUND_MS,
        throttledMs: throttledMs + throttled * ROUND_MS,
        holdsCount: holdsCount + 5,
      };
      const probes = [{ name: "web", state: requestMs > 50 ? "Slow" : "Met" } as const];
      this.record = recordUsage(this.record, this.#buildRound(requestMs), { at: "", probes, slowdown: this.slowdown });
    }
  }

  beginSlowdown(...causes: Layer[]): void {
    const since = encodeTime(this.atMs);
    this.slowdown = { probe: "web", since, latencyMs: 99, causes, shares: [], unexplainedMs: 0, says: "slow" };
  }

  endSlowdown(): void {
    this.slowdown = this.slowdown && { ...this.slowdown, until: encodeTime(this.atMs) };
  }

  changeLeader(): void {
    this.record = resumeUsage(listUsageDays(this.record));
  }

  /** The days as they are listed once the guest has been unmeasured for long enough. */
  list(): readonly UsageDay[] {
    this.side.isMeasured = false;
    this.advance(10);
    this.side.isMeasured = true;
    return listUsageDays(this.record);
  }

  #buildRound(ms: number): MonitoringRound {
    const { runMs, waitMs, throttledMs, holdsCount } = this.totals;
    const { node, instance, vcpusCount, isMeasured } = this.side;
    const primary = {
      node: { node, atMs: this.atMs, coresCount: 8, runningCount: 1 },
      side: {
        guest: "web-1",
        instance,
        role: "primary",
        state: "protected",
        vcpus: { runMs, waitMs, count: vcpusCount },
        limit: { throttledMs, cores: 2 },
        hold: { count: holdsCount, ms: 20 * holdsCount },
      },
    };
    return {
      atMs: this.atMs,
      namespace: "shop",
      name: "web",
      mode: "FaultTolerant",
      spec,
      probed: { probes: { web: [{ ageMs: 0, ms, phases: {}, roundTripsCount: 2 }] }, services: {}, pathMs: [] },
      primary: isMeasured ? primary : undefined,
      isInSync: true,
      dependencies: {},
      changes: [],
    };
  }
}

test("a day has the guest's CPU time, demand and throttling, in a form that the API accepts", () => {
  const guest = new Guest("2026-03-02T08:00:00Z");
  guest.advance(60, { run: 1, wait: 0.5, throttled: 0.2 });
  const usage = guest.list();
  expect(usage).toEqual([
    {
      day: "2026-03-02",
      minutesCount: 60,
      vcpusCount: 4,
      limitCores: 2,
      busiestHourVcpus: 1.5,
      busySeconds: 3_595,
      throttledSeconds: 719,
    },
  ]);
  expect(monitoringStatus.safeParse({ at: "2026-03-02T09:00:00Z", probes: [], usage }).error).toBeUndefined();
});

test.each([
  [35, 1],
  [40, 3],
])("a peak of %d s in each hour makes the 99th percentile %d", (seconds, vcpus) => {
  const guest = new Guest("2026-03-02T08:00:00Z");
  for (let hour = 0; hour < 3; hour += 1) {
    guest.advance(0.5);
    guest.advance(seconds / 60, { run: 3 });
    guest.advance(59.5 - seconds / 60);
  }
  expect(guest.list()[0]?.busiestHourVcpus).toBe(vcpus);
});

test("midnight begins another day", () => {
  const guest = new Guest("2026-03-02T23:30:00Z");
  guest.advance(29.9, { run: 3 });
  guest.advance(20);
  expect(guest.list()).toMatchObject([
    { day: "2026-03-03", minutesCount: 20, busiestHourVcpus: 1 },
    { day: "2026-03-02", minutesCount: 30, busiestHourVcpus: 3 },
  ]);
});

test.each([
  ["another QEMU", { instance: "2" }, 9e9],
  ["another node", { node: "node-b" }, 9e9],
  ["totals that went back", {}, 0],
])("%s costs one window, and adds nothing that was not used", (_what, side, runMs) => {
  const guest = new Guest("2026-03-02T08:00:00Z");
  guest.advance(10);
  Object.assign(guest.side, side);
  guest.totals.runMs = runMs;
  guest.advance(10);
  expect(guest.list()).toMatchObject([{ busySeconds: 1_190, busiestHourVcpus: 1 }]);
});

test("time in which the agent was unreachable is not measured", () => {
  const guest = new Guest("2026-03-02T08:00:00Z");
  guest.advance(10);
  guest.list();
  guest.advance(10);
  expect(guest.list()).toMatchObject([{ minutesCount: 20 }]);
});

test("a day is reset when the guest is resized", () => {
  const guest = new Guest("2026-03-02T08:00:00Z");
  guest.advance(10, { run: 4 });
  Object.assign(guest.side, { instance: "2", vcpusCount: 5 });
  guest.advance(5);
  expect(guest.list()).toMatchObject([{ vcpusCount: 5, minutesCount: 5, busiestHourVcpus: 1 }]);
});

test("a new leader continues the day, and a slowdown that both leaders saw is counted once", () => {
  const guest = new Guest("2026-03-02T08:00:00Z");
  guest.beginSlowdown("Disk");
  guest.advance(10.1, { run: 3 });
  guest.changeLeader();
  guest.beginSlowdown("GuestLoad", "Disk");
  guest.advance(10.1);
  guest.changeLeader();
  guest.advance(1);
  guest.endSlowdown();
  guest.advance(10.1);
  guest.changeLeader();
  guest.advance(1);
  const slowdowns = [
    { layer: "GuestLoad", count: 1 },
    { layer: "Disk", count: 1 },
  ];
  expect(guest.list()).toMatchObject([{ minutesCount: 31, busiestHourVcpus: 3, slowdowns }]);
});

test("a slowdown that never ends counts for each day that it fills", () => {
  const guest = new Guest("2026-03-01T23:50:00Z");
  guest.beginSlowdown("GuestLoad");
  guest.advance(20);
  guest.atMs = Date.parse("2026-03-02T23:50:00Z");
  guest.advance(20);
  expect(guest.list().map(({ slowdowns }) => slowdowns)).toEqual([
    undefined,
    [{ layer: "GuestLoad", count: 1 }],
    undefined,
  ]);
});

test("late requests count against held output only if they would have been in time without it", () => {
  const guest = new Guest("2026-03-02T08:00:00Z");
  guest.advance(1);
  guest.advance(7, { requestMs: 85 });
  guest.advance(5, { requestMs: 95 });
  expect(guest.list()[0]?.heldOverObjectiveMinutes).toBe(7);
});

test("the list changes every ten minutes at most, and the record does not grow", () => {
  const guest = new Guest("2026-03-02T08:00:00Z");
  const lists = new Set<string>();
  for (let minute = 0; minute < 59; minute += 1) {
    guest.advance(1, { run: minute / 20 });
    lists.add(JSON.stringify(listUsageDays(guest.record)));
  }
  expect([lists.size, guest.record.peaks.length]).toEqual([6, 8]);
  for (let day = 0; day < 100; day += 1) {
    guest.atMs += 86_400_000;
    guest.advance(0.25);
  }
  const days = guest.list();
  expect([days.length, days[0]?.day]).toEqual([USAGE_DAYS_MAX, "2026-06-10"]);
});
