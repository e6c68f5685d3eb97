/** The ATA values follow patterns of real disks in linuxhw/EnterpriseDrive (CC BY 4.0). */
import { expect, test } from "@jest/globals";
import { evaluatePart } from "./part-rules.ts";
import { parseSmartReport } from "./smart-report.ts";

type Row = readonly [id: number, name: string, value: number, raw: number, threshold?: number];

const ata = (passed: boolean, ...rows: readonly Row[]): object => ({
  smart_status: { passed },
  ata_smart_attributes: {
    table: rows.map(([id, name, value, raw, thresh = 0]) => ({
      id,
      name,
      value,
      thresh,
      when_failed: thresh > 0 && value <= thresh ? "now" : "",
      raw: { value: raw },
    })),
  },
});
const wornNvme = (log: object): object => ({
  smart_status: { passed: false },
  nvme_smart_health_information_log: { critical_warning: 4, percentage_used: 130, ...log },
});
const WORN: Row = [202, "Percent_Lifetime_Remain", 0, 100, 1];

test.each<[string, string | undefined, object]>([
  ["a few old remapped sectors", undefined, ata(true, [5, "Reallocated_Sector_Ct", 100, 24])],
  ["a packed counter", undefined, ata(true, [187, "Uncorrectable_Error_Cnt", 100, 4_204_155])],
  ["a small rate", undefined, ata(true, [198, "Offline_Uncorrectable", 117, 4_000])],
  ["wear that counts up", undefined, ata(true, [230, "Media_Wearout_Indicator", 1, 0], [231, "SSD_Life_Left", 1, 99])],
  ["an unused wear attribute", undefined, ata(true, [233, "Media_Wearout_Indicator", 0, 33_596])],
  ["many old remapped sectors", "DiskWearing", ata(true, [5, "Reallocated_Sector_Ct", 90, 1_500])],
  ["a few pending sectors", "DiskWearing", ata(true, [197, "Current_Pending_Sector", 200, 8])],
  ["an attribute below its threshold", "DiskWearing", ata(true, [184, "End-to-End_Error", 90, 10, 99])],
  ["no erase cycles left", "DiskWearing", ata(true, [177, "Wear_Leveling_Count", 1, 868])],
  ["a check that fails for wear alone", "DiskWearing", ata(false, WORN)],
  ["SCSI's endurance limit", "DiskWearing", { smart_status: { passed: false, scsi: { asc: 0x5d, ascq: 0x73 } } }],
  ["NVMe wear and heat", "DiskWearing", wornNvme({ critical_warning: 6 })],
  ["wear and no spare blocks", "DiskFailing", ata(false, WORN, [232, "Available_Reservd_Space", 1, 0, 10])],
  ["a fatal error under a number for wear", "DiskFailing", ata(false, [202, "Unknown_SSD_Attribute", 1, 32, 10])],
  ["NVMe wear and errors", "DiskFailing", wornNvme({ media_errors: 3 })],
  ["NVMe wear and few spare blocks", "DiskFailing", wornNvme({ available_spare: 15 })],
  ["NVMe wear in read-only mode", "DiskFailing", wornNvme({ critical_warning: 12 })],
])("a disk with %s at the first reading has the fault %s", (_, code, report) => {
  const health = parseSmartReport(JSON.stringify(report));
  const history = { recent: () => 0, wasHealthy: true, code: undefined };
  expect(health).toBeDefined();
  expect(evaluatePart({ kind: "disk", id: "a", part: "disk/a", health, isCovered: false }, history)?.code).toBe(code);
});
