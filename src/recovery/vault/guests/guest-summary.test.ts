import { expect, test } from "@jest/globals";
import { helloOf } from "../../../../test/fixtures/recovery/vault-peer.ts";
import type { GuestRecord } from "./guest-record.ts";
import { summarizeStoredGuest } from "./guest-summary.ts";
import type { StoredPoint } from "../store/stored-point.ts";

const { guest, disks } = helloOf("web", 512);
const at = "2026-01-31T08:00:00.000Z";
const record: GuestRecord = {
  version: 1,
  site: "hamburg",
  guest,
  disks,
  objectiveSeconds: 60,
  generation: 0,
  firstHeardAt: at,
  heardAt: at,
  sourceAheadMs: 0,
  machines: [],
  sender: "",
  usedBytes: 0,
  start: null,
};

test("a truncated list has the latest points, all locked ones, and the failback point", () => {
  const points = [9, 8, 7, 6, 5, 4, 3, 2, 1].map((number): StoredPoint => ({
    number,
    id: `${number}`,
    at,
    keptAt: at,
    epoch: 0,
    kind: "Crash",
    bytes: 1,
    disks,
    ...(number <= 2 ? { lockedUntil: at } : {}),
  }));
  expect(summarizeStoredGuest({ record, points }, 4, true).points.map(({ number }) => number)).toEqual([9, 8, 2, 1]);
  const returning = { number: 4, id: "4", by: "ann", since: at };
  const start = { generation: 1, by: "ann", reason: "fire", at, run: null, returning };
  const { points: listed } = summarizeStoredGuest({ record: { ...record, start }, points }, 4, true);
  expect(listed.map(({ number }) => number)).toEqual([9, 4, 2, 1]);
});
