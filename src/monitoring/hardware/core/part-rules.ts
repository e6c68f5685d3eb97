/** Hardware fault thresholds, each with its rationale. Documented in docs/reference/hardware-thresholds.md. */
import type { HardwareCode } from "../../../cluster/core/faults/hardware-faults.ts";
import { countSpareMembers, type MeasuredPart, type SmartHealth } from "./part-readings.ts";

export type PartSymptom = { readonly code: HardwareCode; readonly message: string };

export type PartHistory = {
  /** Increase of one of the part's counters within its window. */
  readonly recent: (counter: string) => number;
  /** The part was seen working. */
  readonly wasHealthy: boolean;
  /**
   * The part's current fault. It clears at a lower value than it was raised at, so that a value on the threshold does
   * not flap.
   */
  readonly code: string | undefined;
};

type PartOfKind<Kind extends MeasuredPart["kind"]> = Extract<MeasuredPart, { readonly kind: Kind }>;

const HOUR_MS = 3_600_000;
/** Memory: the window of mcelog. Disks: field studies give the risk for the 60 days after a first error. */
export const TALLY_WINDOWS_MS = { memory: 24 * HOUR_MS, disk: 60 * 24 * HOUR_MS, port: HOUR_MS } as const;

/** Radiation flips a bit of a module far less than once a day, so ten are a weak cell. It is mcelog's threshold for a module. */
const CORRECTED_TO_WARN = 10;
/** A row or a chip is failing, and one more wrong bit in the same word cannot be corrected. It is mcelog's limit per socket. */
const CORRECTED_TO_PREDICT = 100;
/** Assumed age of memory counters whose driver does not report it. */
const COUNTED_DAYS_DEFAULT = 100;
/** One bad spot or interrupted write affects a few sectors. A hundred are damage to the medium, whenever they appeared. */
const BAD_SECTORS_THRESHOLD = 100;
/** Flash retires blocks in normal use, and some models count each of their sectors. */
const SSD_REMAPPED_THRESHOLD = 1_000;
/** Ethernet is specified for one wrong bit in 10^12, which at 100 Gbit/s without a pause damages 360 frames an hour. */
const CRC_ERRORS_THRESHOLD = 1_000;
/** Ten losses. A peer that boots at the other end of a direct cable takes the carrier away a few times. */
const CARRIER_CHANGES_THRESHOLD = 20;
/** Chip sensors are accurate to a few degrees, and a change of load moves them by as much. */
const MARGIN_CELSIUS = 5;

export function evaluatePart(reading: MeasuredPart, history: PartHistory): PartSymptom | undefined {
  if (reading.mayBeUnconnected === true && !history.wasHealthy) {
    return undefined;
  }
  switch (reading.kind) {
    case "memory":
      return evaluateMemory(history) ?? evaluateMemoryTotals(reading);
    case "offlineDisk":
      return {
        code: history.code === "DiskFailing" ? "DiskFailing" : "DiskOffline",
        message: `it does not respond; its state in the kernel is ${reading.state}`,
      };
    case "disk":
      return evaluateDisk(reading, history);
    case "raid":
      return evaluateRaid(reading, history);
    case "port":
      return evaluatePort(reading, history);
    case "temperature":
      return evaluateTemperature(reading, history);
    case "fan":
      return evaluateFan(reading);
    case "power":
      return reading.hasInput ? undefined : { code: "PowerSupplyLost", message: "it has no input" };
    case "ups":
      return reading.isDischarging ? { code: "OnBattery", message: "the server runs on its battery" } : undefined;
  }
}

/** Returns true if this reading proves that the part is present and works. */
export function isHealthyPart(reading: MeasuredPart): boolean {
  switch (reading.kind) {
    case "raid":
      return reading.missingCount === 0;
    case "port":
      return reading.hasCarrier === true;
    case "temperature":
      return (reading.celsius ?? Infinity) < reading.criticalCelsius - MARGIN_CELSIUS;
    case "fan":
      return (reading.rpm ?? 0) > 0 && !reading.hasAlarm;
    case "power":
      return reading.hasInput;
    case "offlineDisk":
      return false;
    case "memory":
    case "disk":
    case "ups":
      return true;
  }
}

const reaches = (count: number, threshold: number, isRaised: boolean): boolean =>
  count >= (isRaised ? threshold / 2 : threshold);

function evaluateMemory({ recent, code }: PartHistory): PartSymptom | undefined {
  const [corrected, uncorrected] = [recent("corrected"), recent("uncorrected")];
  if (uncorrected > 0) {
    return { code: "MemoryFailing", message: `errors that could not be corrected within a day: ${uncorrected}` };
  }
  const message = `${corrected} errors were corrected within a day`;
  if (reaches(corrected, CORRECTED_TO_PREDICT, code === "MemoryFailing")) {
    return { code: "MemoryFailing", message };
  }
  const isMany = reaches(corrected, CORRECTED_TO_WARN, code !== undefined);
  return isMany ? { code: "MemoryErrorsCorrected", message } : undefined;
}

/** Errors from before the agent's first reading are of unknown age, so they predict nothing. */
function evaluateMemoryTotals({ counts, countedSeconds }: PartOfKind<"memory">): PartSymptom | undefined {
  const days = countedSeconds === undefined ? COUNTED_DAYS_DEFAULT : Math.max(1, countedSeconds / 86_400);
  const message = `errors since the node started: ${counts.corrected} corrected, ${counts.uncorrected} not corrected`;
  return counts.uncorrected > 0 || counts.corrected >= CORRECTED_TO_WARN * days
    ? { code: "MemoryErrorsLogged", message }
    : undefined;
}

/** A remapped sector loses no data, and many disks run for years with some. An unreadable sector does lose data. */
function evaluateDisk({ health, isCovered }: PartOfKind<"disk">, { recent }: PartHistory): PartSymptom | undefined {
  if (health === undefined) {
    return undefined;
  }
  const failing = health.verdict ?? findDataLoss(health, recent("uncorrected"));
  if (failing !== undefined) {
    return { code: isCovered ? "RaidMemberFailing" : "DiskFailing", message: `${failing} (${health.label})` };
  }
  const wear = findWear(health, recent("remapped"));
  return wear === undefined ? undefined : { code: "DiskWearing", message: `${wear} (${health.label})` };
}

function findDataLoss({ pendingCount }: SmartHealth, newErrorsCount: number): string | undefined {
  if (pendingCount >= BAD_SECTORS_THRESHOLD) {
    return `sectors that cannot be read: ${pendingCount}`;
  }
  return newErrorsCount > 0 ? `new errors that it could not correct: ${newErrorsCount}` : undefined;
}

function findWear(health: SmartHealth, newRemappedCount: number): string | undefined {
  const { pendingCount, usedPercent = 0, failingAttribute = "", isSolidState } = health;
  const { uncorrected = 0, remapped = 0 } = health.counts;
  const signs: readonly (readonly [boolean, string])[] = [
    [pendingCount > 0, `sectors that cannot be read: ${pendingCount}`],
    [newRemappedCount > 0, `newly remapped sectors: ${newRemappedCount}`],
    [remapped >= (isSolidState ? SSD_REMAPPED_THRESHOLD : BAD_SECTORS_THRESHOLD), `remapped sectors: ${remapped}`],
    [uncorrected >= BAD_SECTORS_THRESHOLD, `errors that it could not correct in its lifetime: ${uncorrected}`],
    [usedPercent >= 100, `it has used ${usedPercent} % of its rated write endurance`],
    [failingAttribute !== "", `its attribute ${failingAttribute} is below the vendor's threshold`],
  ];
  return signs.find(([applies]) => applies)?.[1];
}

/**
 * An array that was never seen complete, and has no faulty member, may have been created that way. No guest is moved for it.
 */
function evaluateRaid(reading: PartOfKind<"raid">, { wasHealthy }: PartHistory): PartSymptom | undefined {
  const { level, state, disksCount, missingCount, isRebuilding, members } = reading;
  if (state === "broken") {
    return { code: "RaidExhausted", message: `the ${level} is broken` };
  }
  if (missingCount === 0) {
    return undefined;
  }
  const faulty = members.filter(({ isFaulty }) => isFaulty).map(({ name, disk }) => `${name} on ${disk}`);
  const missing = `the ${level} is missing ${missingCount} of ${disksCount} members`;
  const message = faulty.length === 0 ? missing : `${missing} (faulty: ${faulty.join(", ")})`;
  if (isRebuilding) {
    return { code: "RaidDegraded", message: `${message}, and is being rebuilt` };
  }
  return countSpareMembers(reading) <= 0 && (wasHealthy || faulty.length > 0)
    ? { code: "RaidExhausted", message: `${message}, and may not survive the next error` }
    : { code: "RaidDegraded", message };
}

/** A link or an uplink that is down is a fault of its own. Only a bond hides the loss of a port from their monitors. */
function evaluatePort(
  { hasCarrier, isInWorkingBond }: PartOfKind<"port">,
  history: PartHistory,
): PartSymptom | undefined {
  const [damaged, changes] = [history.recent("damaged"), history.recent("carrierChanges")];
  const isRaised = history.code === "PortErrors";
  if (reaches(damaged, CRC_ERRORS_THRESHOLD, isRaised)) {
    return { code: "PortErrors", message: `${damaged} damaged frames arrived within an hour` };
  }
  if (reaches(changes, CARRIER_CHANGES_THRESHOLD, isRaised)) {
    return { code: "PortErrors", message: `its carrier changed ${changes} times within an hour` };
  }
  const isLost = hasCarrier === false && isInWorkingBond;
  return isLost ? { code: "PortDown", message: "it has no carrier; its bond continues without it" } : undefined;
}

/**
 * Uses the chip's own limit, at which it throttles or shuts down. Its alarm is ignored, because some chips never clear it.
 */
function evaluateTemperature(
  reading: PartOfKind<"temperature">,
  { wasHealthy, code }: PartHistory,
): PartSymptom | undefined {
  const { celsius, criticalCelsius, isLimitAssumed } = reading;
  if (celsius === undefined) {
    return undefined;
  }
  const message = `it is at ${Math.round(celsius)} °C, and its limit is ${isLimitAssumed ? "about " : ""}${Math.round(criticalCelsius)} °C`;
  // A sensor that was never seen below its limit may have a wrong one, so no guest is moved for it.
  if (wasHealthy && !isLimitAssumed && celsius >= criticalCelsius - (code === "Overheating" ? MARGIN_CELSIUS : 0)) {
    return { code: "Overheating", message };
  }
  const isHigh = celsius >= criticalCelsius - (code === undefined ? 1 : 2) * MARGIN_CELSIUS;
  return isHigh ? { code: "TemperatureHigh", message } : undefined;
}

/** Server fans are redundant. The temperatures show whether the remaining ones are enough. */
function evaluateFan({ rpm, hasAlarm, isOff }: PartOfKind<"fan">): PartSymptom | undefined {
  if (isOff) {
    return undefined;
  }
  if (rpm === 0) {
    return { code: "FanFailed", message: "it has stopped" };
  }
  return hasAlarm ? { code: "FanFailed", message: "its controller raises an alarm" } : undefined;
}
