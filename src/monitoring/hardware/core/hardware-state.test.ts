import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { type HardwareState, listPartFaults, stepHardware } from "./hardware-state.ts";
import type { PartReading } from "./part-readings.ts";
import { parseSmartReport } from "./smart-report.ts";

function buildDisk(pendingCount: number): PartReading {
  const table = [{ id: 197, name: "Current_Pending_Sector", raw: { value: pendingCount } }];
  const health = parseSmartReport(JSON.stringify({ smart_status: { passed: true }, ata_smart_attributes: { table } }));
  return { kind: "disk", id: "naa.1", part: "disk/sda", health, isCovered: false };
}

/** Samples each period twice, ten minutes apart. */
function listFaults(...periods: readonly (readonly [bootId: string, ...disks: PartReading[]])[]): unknown {
  const state = periods
    .flatMap((period) => [period, period])
    .reduce<HardwareState>(
      (before, [bootId, ...disks], index) => stepHardware(before, { disks }, { bootId, nowMs: index * 600_000 }),
      [],
    );
  return listPartFaults(state, "node-a", []);
}

test("a disk that vanishes is reported until the node reboots, and moves no VM", () => {
  expect(listFaults(["a", buildDisk(0)], ["a"])).toMatchObject([{ code: "DiskMissing", predictsLoss: false }]);
  expect(listFaults(["a", buildDisk(0)], ["a"], ["b"])).toEqual([]);
});

test("a disk's fault shows the current count and the original start", () => {
  expect(listFaults(["a", buildDisk(1)], ["a", buildDisk(87)])).toMatchObject([
    { code: "DiskWearing", message: textWith("87"), since: "1970-01-01T00:10:00Z" },
  ]);
});
