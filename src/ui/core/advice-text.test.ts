import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildUsageDays } from "../../../test/fixtures/monitoring/monitored-vms.ts";
import { buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { monitoring } from "../../api/monitoring.ts";
import type { Layer, UsageDay } from "../../api/monitoring-status.ts";
import type { Advice } from "../../monitoring/core/slowdown/advice.ts";
import { adviseVm } from "./advice-text.ts";

const nowMs = Date.parse("2026-03-10T08:00:00Z");

type Difference = {
  readonly probe?: object;
  readonly trips?: number;
  readonly spec?: object;
  readonly history?: object[];
  readonly hardware?: object;
};

function advise(
  usage: readonly UsageDay[],
  { probe = { http: {} }, trips = 1, spec, history = [], hardware }: Difference = {},
): Advice {
  const probes = [{ name: "web", state: "Met", roundTripsCount: trips }];
  const vm = buildVmView({
    spec: {
      virtualMachineRef: { name: "web-vm" },
      monitoring: monitoring.parse({ probes: [{ name: "web", port: 80, ...probe }] }),
      ...spec,
    },
    status: { monitoring: { probes, usage }, history, hardware },
  });
  return adviseVm(vm, nowMs);
}

const days = (count: number, difference: Partial<UsageDay> = {}): UsageDay[] =>
  buildUsageDays(nowMs, count, difference);
const codeOf = (advice: Advice): string => (advice.tag === "step" ? advice.step.code : advice.tag);

/** Two weeks, on whose oldest `count` days the layer has caused a slowdown. */
const slowed = (layer: Layer, count: number, difference: Partial<UsageDay> = {}): UsageDay[] =>
  days(14, difference).map((day, index) => (index >= 14 - count ? { ...day, slowdowns: [{ layer, count: 1 }] } : day));

test.each([
  ["FaultTolerant", "change it to HighAvailability"],
  ["HighAvailability", "spread its disk writes"],
])("a VM in %s that is near a ceiling gets advice at once", (mode, says) => {
  const condition = { type: "LatencyWithinBound", status: "True", reason: "NearCeiling" } as const;
  const conditions = [{ ...condition, message: "", lastTransitionTime: "2026-03-10T07:00:00Z" }];
  expect(adviseVm(buildVmView({ spec: { mode }, conditions }), nowMs).says).toContain(says);
});

test("with fewer than 14 days of data it reports how many are missing, however clear the case", () => {
  expect(advise([]).says).toEqual(textWith("14", "web", "0"));
  const overloaded = { slowdowns: [{ layer: "GuestLoad" as const, count: 9 }] };
  const today = buildUsageDays(nowMs + 86_400_000, 1, overloaded);
  expect(advise([...today, ...days(13, overloaded)]).says).toEqual(textWith("14", "web", "13", "1"));
  expect(advise(days(30, { minutesCount: 60 }))).toMatchObject({ missingDaysCount: 14 });
});

test.each([{ vcpusCount: 3 }, { limitCores: 3 }])("after a step to %j the days are counted again", (size) => {
  const usage = [...days(4, size), ...days(30, { slowdowns: [{ layer: "GuestLoad", count: 9 }] }).slice(4)];
  expect(advise(usage).says).toEqual(textWith("web", "4", "10"));
});

test("more vCPUs after three slowdowns by the guest's own load, with the command that resizes it", () => {
  expect([advise(slowed("GuestLoad", 2)), advise(slowed("Disk", 9))].map(codeOf)).toEqual(["fits", "fits"]);
  const adopted = advise(slowed("GuestLoad", 3, { vcpusCount: 8, limitCores: 8 }));
  expect(adopted.says).toEqual(textWith("web", "10", "8"));
  expect(adopted).toMatchObject({ step: { command: "kubectl twinrun resize web --cpus 10 -n shop" } });
  expect(advise(slowed("GuestLoad", 3), { hardware: { instancetype: "u1.large" } })).toMatchObject({
    step: {
      how: expect.stringContaining("3 vCPUs"),
      command: "kubectl twinrun resize web --instancetype TYPE -n shop",
    },
  });
});

test("a higher limit above 5 % of throttling, and it is the one step although more vCPUs are wanted, too", () => {
  expect(codeOf(advise(days(14, { limitCores: 1, throttledSeconds: 2_000 })))).toBe("fits");
  expect(advise(slowed("GuestLoad", 3, { limitCores: 1, throttledSeconds: 2_100 }))).toMatchObject({
    says: textWith("web", "1", "1.5"),
    later: [{ code: "MoreVcpus" }],
  });
});

test("another node if the work of others is the cause, unless the guest has left that node since", () => {
  const usage = slowed("NodeProcessor", 3);
  expect(advise(usage)).toMatchObject({ step: { command: "kubectl twinrun switchover web --to node-b -n shop" } });
  const history = [
    { at: "2026-03-08T08:00:00Z", primary: "node-a" },
    { at: "2026-01-01T08:00:00Z", primary: "node-b" },
  ];
  expect(codeOf(advise(usage, { history }))).toBe("fits");
});

test("no other node for a starved engine, which may be the standby's and is needed on both nodes", () => {
  expect(codeOf(advise(slowed("Engine", 9)))).toBe("fits");
});

test("HighAvailability only if held output misses the SLO on every day", () => {
  const usage = days(14, { heldOverObjectiveMinutes: 12 });
  expect(JSON.stringify(advise(usage))).toEqual(textWith("HighAvailability"));
  expect(codeOf(advise([...days(1), ...usage.slice(1)]))).toBe("fits");
  expect(codeOf(advise(usage, { spec: { mode: "HighAvailability" } }))).toBe("fits");
});

test("persistent connections are advised before a weaker mode if round trips wait for checkpoints", () => {
  const reconnecting = { probe: { https: {}, reconnect: true }, trips: 3 };
  const advice = advise(days(14, { heldOverObjectiveMinutes: 12 }), reconnecting);
  expect(advice).toMatchObject({ step: { code: "KeptConnections" }, later: [{ code: "HighAvailability" }] });
  expect(JSON.stringify(advice)).toEqual(textWith("9.49 ms"));
  expect(codeOf(advise(days(14), { ...reconnecting, spec: { mode: "HighAvailability" } }))).toBe("fits");
  expect(codeOf(advise(days(14), { probe: { tls: {} }, trips: 2 }))).toBe("fits");
});

describe("fewer vCPUs", () => {
  const quiet = (count: number): UsageDay[] => days(count, { vcpusCount: 4, busiestHourVcpus: 1.9 });
  const change = (day: string, difference: Partial<UsageDay>): UsageDay[] =>
    quiet(45).map((each) => (each.day === day ? { ...each, ...difference } : each));

  test("after two quiet month-ends, by one step", () => {
    expect(advise(quiet(45)).says).toEqual(textWith("web", "3", "4"));
  });

  test("not after one or none, and it says so", () => {
    expect(advise(quiet(30)).says).toEqual(textWith("web"));
    expect(advise(quiet(30).slice(12)).says).toEqual(textWith("web"));
  });

  test.each([
    ["a month-end was busy", change("2026-01-31", { busiestHourVcpus: 2 })],
    ["a month-end was measured only in part", change("2026-02-28", { minutesCount: 900 })],
    ["a day that was hardly measured was busy", change("2026-02-10", { minutesCount: 30, busiestHourVcpus: 3 })],
    ["the guest's own load has made it slow", change("2026-02-10", { slowdowns: [{ layer: "GuestLoad", count: 1 }] })],
    ["the rest would be too busy", days(45, { busiestHourVcpus: 0.9 })],
    ["there is only one", days(45, { vcpusCount: 1, busiestHourVcpus: 0 })],
  ])("not if %s", (_why, usage) => {
    expect(codeOf(advise(usage))).toBe("fits");
  });
});
