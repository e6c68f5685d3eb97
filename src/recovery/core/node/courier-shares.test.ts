import { expect, test } from "@jest/globals";
import type { RecoveryBandwidth } from "../../../replication/core/journal/recovery-spec.ts";
import { type CourierDemand, findLimit, planCourierShares } from "./courier-shares.ts";

const MIB = 1024 * 1024;
const office: RecoveryBandwidth = {
  mibPerSecond: 10,
  hours: [
    { from: "08:00", to: "18:00", mibPerSecond: 2 },
    { from: "22:00", to: "06:30", mibPerSecond: 50 },
  ],
};

test.each([
  { time: "07:59", limit: 10 },
  { time: "08:00", limit: 2 },
  { time: "17:59", limit: 2 },
  { time: "18:00", limit: 10 },
  { time: "23:30", limit: 50 },
  { time: "00:00", limit: 50 },
  { time: "06:29", limit: 50 },
  { time: "06:30", limit: 10 },
])("at $time the limit is $limit MiB/s", ({ time, limit }) => {
  const [hours = 0, minutes = 0] = time.split(":").map(Number);
  expect(findLimit(office, hours * 60 + minutes)).toBe(limit);
});

test("time windows need no default limit, and may cover the full day", () => {
  const { hours } = office;
  expect(findLimit({ hours }, 19 * 60)).toBeUndefined();
  expect(findLimit({ hours: [{ from: "00:00", to: "00:00", mibPerSecond: 1 }] }, 700)).toBe(1);
  expect(findLimit(undefined, 0)).toBeUndefined();
});

const courier = (guest: string, isSending: boolean, policy = "far"): CourierDemand => ({
  guest,
  isSending,
  spec: { policy, bandwidth: policy === "free" ? undefined : { mibPerSecond: 12 } },
});

test("active senders divide their policy's limit, and idle ones know their share in advance", () => {
  const couriers = [courier("a", true), courier("b", true), courier("c", false), courier("d", true, "other")];
  const shares = planCourierShares([...couriers, courier("e", true, "free")], 0);
  expect(Object.fromEntries(shares)).toEqual({ a: 6 * MIB, b: 6 * MIB, c: 4 * MIB, d: 12 * MIB, e: undefined });
});

test.each([
  ["2026-03-07T15:59Z", 10],
  ["2026-03-07T16:00Z", 2],
  ["2026-03-08T14:59Z", 10],
  ["2026-03-08T15:00Z", 2],
  ["2026-03-09T01:00Z", 10],
])("hours follow the policy's time zone across a DST change: at %s the limit is %d MiB/s", (time, limit) => {
  const spec = { policy: "far", bandwidth: office, timeZone: "America/Los_Angeles" };
  expect(planCourierShares([{ guest: "a", isSending: true, spec }], Date.parse(time)).get("a")).toBe(limit * MIB);
});
