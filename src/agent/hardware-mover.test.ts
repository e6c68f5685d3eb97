import { expect, test } from "@jest/globals";
import type { HardwareFault } from "../api/hardware-fault.ts";
import { isHardwareHealthy, encodeHealthInSequence } from "../replication/core/node-heartbeat.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import type { GuestStatus } from "./guest-status.ts";
import { HardwareMover } from "./hardware-mover.ts";

const given = { movesGuests: true, predictsLoss: true, isPeerHealthy: true, inSync: "True" };

test.each([
  ["go one after the other, and are not asked again at once", {}, ["db", "web"]],
  ["stay with the policy Report", { movesGuests: false }, []],
  ["stay for a part that only needs a person", { predictsLoss: false }, []],
  ["stay if the peer is unhealthy too", { isPeerHealthy: false }, []],
  ["stay while they are not in sync", { inSync: "False" }, []],
])("guests %s", (_what, difference, expected) => {
  const { movesGuests, predictsLoss, isPeerHealthy, inSync } = { ...given, ...difference };
  const requested: string[] = [];
  const report = { role: "primary", conditions: [{ type: "InSync", status: inSync }] };
  const runnerOf = (guest: string) => ({
    readStatus: () => ({ peerNode: "b", report }) as unknown as GuestStatus,
    requestSwitchover: async () => ({ accepted: requested.push(guest) < 0, message: "not now" }),
  });
  const heartbeats = { isOwnHardwareHealthy: true, isPeerHealthy: () => isPeerHealthy };
  const mover = new HardwareMover({
    movesGuests,
    hardware: { faults: [{ part: "disk/sda", predictsLoss } as HardwareFault] },
    runners: new Map(["db", "web"].map((guest) => [guest, runnerOf(guest)])),
    heartbeats,
    log: silentLog,
  });
  mover.check(0);
  expect([heartbeats.isOwnHardwareHealthy, requested]).toEqual([!predictsLoss, []]);
  [5_000, 10_000, 15_000].forEach((nowMs) => mover.check(nowMs));
  expect(requested).toEqual(expected);
});

test("an evacuated host reports itself as unhealthy for six hours after its failure prediction", async () => {
  const hardware = { faults: [{ part: "temperature/cpu", predictsLoss: true } as HardwareFault] };
  const report = { role: "primary", conditions: [{ type: "InSync", status: "True" }] };
  const runner = {
    readStatus: () => ({ peerNode: "b", report }) as unknown as GuestStatus,
    requestSwitchover: async () => ({ accepted: true, message: "" }),
  };
  const heartbeats = { isOwnHardwareHealthy: false, isPeerHealthy: () => true };
  const runners = new Map([["db", runner]]);
  const mover = new HardwareMover({ movesGuests: true, hardware, runners, heartbeats, log: silentLog });
  mover.check(0);
  await new Promise((resolve) => setImmediate(resolve));
  runners.clear();
  mover.check(3_600_000);
  hardware.faults = [];
  mover.check(6.9 * 3_600_000);
  expect(heartbeats.isOwnHardwareHealthy).toBe(false);
  mover.check(7 * 3_600_000);
  expect(heartbeats.isOwnHardwareHealthy).toBe(true);
});

test("a ping says whether the hardware is healthy, and a plain sequence number never does", () => {
  const sequences = [
    encodeHealthInSequence(7, true),
    encodeHealthInSequence(0xffff_ffff, true),
    encodeHealthInSequence(0xffff_ffff, false),
    7,
  ];
  expect(sequences.map(isHardwareHealthy)).toEqual([true, true, false, false]);
  expect(Math.max(...sequences)).toBe(0xffff_ffff);
});
