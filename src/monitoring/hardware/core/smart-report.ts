/** Parser for the output of `smartctl --json --info --health --attributes` for an ATA, SCSI or NVMe disk. */
import { readPath, readText } from "../../../lib/json-merge.ts";
import {
  type AtaAttribute,
  isEnduranceUsedUp,
  listAtaAttributes,
  listErrorCounts,
  readSmartNumber,
} from "./ata-attributes.ts";
import type { SmartHealth } from "./part-readings.ts";

const NVME_RELIABILITY = 0x04;
/** The bits of the Critical Warning of NVMe. Bit 1 is temperature, which is transient and is evaluated from the disk's sensor. */
const NVME_WARNINGS = [
  [0x01, "its spare blocks are nearly used up"],
  [NVME_RELIABILITY, "its reliability is degraded"],
  [0x08, "it has become read-only"],
  [0x10, "the backup of its volatile memory has failed"],
] as const;
const NVME_LOG = "nvme_smart_health_information_log";
/** The sense code for warnings, such as temperature. smartctl reports a failed check for these too. */
const SCSI_WARNING = 0x0b;
/** The sense code for "media impending failure, endurance limit met". */
const SCSI_ENDURANCE = { asc: 0x5d, ascq: 0x73 };
/** Some firmware leaves other data in the upper bytes of its counter of media errors. */
const MEDIA_ERRORS_MAX = 2 ** 32;

/**
 * Undefined if the disk reported no health: it is in standby, has no SMART, or could not be opened. The exit status of
 * smartctl is ignored, because it is nonzero precisely when there is something to report.
 */
export function parseSmartReport(text: string): SmartHealth | undefined {
  const report = parseReport(text);
  const isPassed = readPath(report, "smart_status", "passed");
  const attributes = listAtaAttributes(report);
  const counts = readCounts(report, attributes);
  if (typeof isPassed !== "boolean" || (isPassed && isPlaceholder(report, counts))) {
    return undefined;
  }
  const isOnlyWorn = isVerdictFromWear(report, attributes) && (counts.uncorrected ?? 0) === 0;
  return {
    label: formatLabel(report),
    verdict: isOnlyWorn ? undefined : findVerdict(report, isPassed),
    usedPercent: readUsedPercent(report, attributes),
    failingAttribute: attributes.find(({ name, isFailing }) => isFailing && !/Temp|Unknown/i.test(name))?.name,
    pendingCount: sum(listErrorCounts(attributes, [197])) ?? 0,
    isSolidState: readSmartNumber(report, "rotation_rate") === 0,
    counts,
  };
}

function formatLabel(report: unknown): string {
  const model = readText(report, "model_name") ?? readText(report, "scsi_model_name") ?? "unknown model";
  return `${model}, serial number ${readText(report, "serial_number") ?? "unknown"}`.slice(0, 200);
}

/** A controller responds "OK" for a logical drive whatever its disks do, but has no temperature or counter for it. */
const isPlaceholder = (report: unknown, { uncorrected, remapped }: SmartHealth["counts"]): boolean =>
  (uncorrected ?? remapped) === undefined &&
  (readSmartNumber(report, "temperature", "current") === 0 || readPath(report, "smart_support", "available") === false);

function readCounts(report: unknown, attributes: readonly AtaAttribute[]): SmartHealth["counts"] {
  const scsi = ["read", "write", "verify"].map((operation) =>
    readSmartNumber(report, "scsi_error_counter_log", operation, "total_uncorrected_errors"),
  );
  const nvme = [readSmartNumber(report, NVME_LOG, "media_errors")].filter((count = 0) => count < MEDIA_ERRORS_MAX);
  return {
    uncorrected: sum([...nvme, ...scsi, ...listErrorCounts(attributes, [187, 198])]),
    remapped: sum([readSmartNumber(report, "scsi_grown_defect_list"), ...listErrorCounts(attributes, [5])]),
  };
}

const hasScsiEnduranceCode = (report: unknown): boolean =>
  Object.entries(SCSI_ENDURANCE).every(([key, code]) => readSmartNumber(report, "smart_status", "scsi", key) === code);

const readUsedPercent = (report: unknown, attributes: readonly AtaAttribute[]): number | undefined =>
  attributes.some(isEnduranceUsedUp) || hasScsiEnduranceCode(report)
    ? 100
    : (readSmartNumber(report, NVME_LOG, "percentage_used") ??
      readSmartNumber(report, "scsi_percentage_used_endurance_indicator"));

/** Many SSDs fail their own check when they reach the writes of their warranty, although nothing else has changed. */
function isVerdictFromWear(report: unknown, attributes: readonly AtaAttribute[]): boolean {
  const read = (key: string, fallback = 0): number => readSmartNumber(report, NVME_LOG, key) ?? fallback;
  const warnings = NVME_WARNINGS.filter(([bit]) => (read("critical_warning") & bit) !== 0);
  if (warnings.length > 0) {
    const hasHalfOfSpares = read("available_spare", 100) >= (100 + read("available_spare_threshold")) / 2;
    return warnings.every(([bit]) => bit === NVME_RELIABILITY) && read("percentage_used") >= 100 && hasHalfOfSpares;
  }
  const failing = attributes.filter(({ isFailing }) => isFailing);
  return failing.length > 0 ? failing.every(isEnduranceUsedUp) : hasScsiEnduranceCode(report);
}

function parseReport(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** A missing count is not 0, or the next complete response would make all lifetime errors look new. */
const sum = (counts: readonly (number | undefined)[]): number | undefined =>
  counts.reduce((total, count) => (count === undefined ? total : (total ?? 0) + count), undefined);

function findVerdict(report: unknown, isPassed: boolean): string | undefined {
  const warning = readSmartNumber(report, NVME_LOG, "critical_warning");
  if (warning !== undefined) {
    return NVME_WARNINGS.find(([bit]) => (warning & bit) !== 0)?.[1];
  }
  const isOnlyWarned = readSmartNumber(report, "smart_status", "scsi", "asc") === SCSI_WARNING;
  return isPassed || isOnlyWarned ? undefined : "it fails its SMART health check";
}
