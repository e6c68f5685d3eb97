/** Parser for the output of `smartctl --json --info --health --attributes` for an ATA, SCSI or NVMe disk. */
import { readObjects, readPath, readText } from "../../../lib/json-merge.ts";
import type { SmartHealth } from "./part-readings.ts";

/** The bits of the Critical Warning of NVMe. Bit 1 is temperature, which is transient and is evaluated from the disk's sensor. */
const NVME_WARNINGS = [
  [0x01, "its spare blocks are nearly used up"],
  [0x04, "its reliability is degraded"],
  [0x08, "it has become read-only"],
  [0x10, "the backup of its volatile memory has failed"],
] as const;
const NVME_LOG = "nvme_smart_health_information_log";
/** The sense code for warnings, such as temperature. smartctl reports a failed check for these too. */
const SCSI_WARNING = 0x0b;

/**
 * Undefined if the disk reported no health: it is in standby, has no SMART, or could not be opened. The exit status of
 * smartctl is ignored, because it is nonzero precisely when there is something to report.
 */
export function parseSmartReport(text: string): SmartHealth | undefined {
  const report = parseReport(text);
  const isPassed = readPath(report, "smart_status", "passed");
  if (typeof isPassed !== "boolean") {
    return undefined;
  }
  const model = readText(report, "model_name") ?? readText(report, "scsi_model_name") ?? "unknown model";
  const scsiCounts = ["read", "write", "verify"].map((operation) =>
    readCount(report, "scsi_error_counter_log", operation, "total_uncorrected_errors"),
  );
  return {
    label: `${model}, serial number ${readText(report, "serial_number") ?? "unknown"}`.slice(0, 200),
    verdict: findVerdict(report, isPassed),
    usedPercent: readCount(report, NVME_LOG, "percentage_used"),
    counts: {
      uncorrected: sum([readCount(report, NVME_LOG, "media_errors"), ...scsiCounts, ...listRaw(report, [187, 198])]),
      remapped: sum([readCount(report, "scsi_grown_defect_list"), ...listRaw(report, [5, 197])]),
    },
  };
}

function parseReport(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function readCount(value: unknown, ...path: readonly string[]): number | undefined {
  const found = readPath(value, ...path);
  return typeof found === "number" ? found : undefined;
}

/** A missing count is not 0, or the next complete response would make all lifetime errors look new. */
const sum = (counts: readonly (number | undefined)[]): number | undefined =>
  counts.reduce((total, count) => (count === undefined ? total : (total ?? 0) + count), undefined);

/** Some vendors count other things under these numbers, and smartctl then gives the attribute another name. */
const listRaw = (report: unknown, ids: readonly number[]): readonly (number | undefined)[] =>
  readObjects(report, "ata_smart_attributes", "table")
    .filter((row) => ids.includes(readCount(row, "id") ?? 0))
    .filter((row) => /Realloc|Uncorr|Pending/i.test(readText(row, "name") ?? ""))
    .map(readRaw);

/** Vendors pack several numbers into `value`. The text begins with the one that the attribute is named for. */
function readRaw(row: unknown): number | undefined {
  const leading = /^(0x[\da-f]+|\d+)/.exec(readText(row, "raw", "string") ?? "")?.[0];
  return leading === undefined ? readCount(row, "raw", "value") : Number(leading);
}

function findVerdict(report: unknown, isPassed: boolean): string | undefined {
  const warning = readCount(report, NVME_LOG, "critical_warning");
  if (warning !== undefined) {
    return NVME_WARNINGS.find(([bit]) => (warning & bit) !== 0)?.[1];
  }
  const isOnlyWarned = readCount(report, "smart_status", "scsi", "asc") === SCSI_WARNING;
  return isPassed || isOnlyWarned ? undefined : "it fails its SMART health check";
}
