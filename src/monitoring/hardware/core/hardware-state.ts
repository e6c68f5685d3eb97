/**
 * State machine for the parts of a server, from one reading to the next.
 *
 *   healthy --a symptom--> suspected --the same symptom in the next reading--> faulty --five minutes without it--> healthy
 *
 * A part that could not be read keeps its state. A part that is no longer listed was removed, and its fault ends;
 * but a failing disk may have dropped off the bus, so its fault stays until another disk has its name or slot.
 * Any other disk that vanishes from a running node is missing until then, or until the node reboots.
 */
import type { HardwareFault } from "../../../api/hardware-fault.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import {
  HARDWARE_CODES,
  type HardwareCode,
  isIgnoredPart,
  rankHardwareFaults,
} from "../../../cluster/core/faults/hardware-faults.ts";
import { stepTally, sumTally, type Tally } from "./error-tally.ts";
import { HARDWARE_SOURCES, type HardwareReadings, type HardwareSource, type PartReading } from "./part-readings.ts";
import { isHealthyPart, evaluatePart, type PartSymptom, TALLY_WINDOWS_MS } from "./part-rules.ts";

type KnownPart = {
  readonly id: string;
  readonly part: string;
  readonly source: HardwareSource;
  readonly bootId: string;
  readonly tallies: Readonly<Record<string, Tally>>;
  readonly wasSound: boolean; // The part has been seen healthy.
  readonly suspected?: HardwareCode | undefined;
  readonly fault?: (PartSymptom & { readonly since: string; readonly calmSinceMs?: number | undefined }) | undefined;
};
export type HardwareState = readonly KnownPart[];

type StepContext = { readonly bootId: string; readonly nowMs: number };

const CLEAR_AFTER_MS = 5 * 60_000;

export function stepHardware(state: HardwareState, readings: HardwareReadings, context: StepContext): HardwareState {
  return HARDWARE_SOURCES.flatMap((source) => {
    const before = state.filter((known) => known.source === source);
    const read = readings[source];
    return read === undefined ? before : stepSource(before, read, { ...context, source });
  });
}

type SourceContext = StepContext & { readonly source: HardwareSource };

function stepSource(before: HardwareState, read: readonly PartReading[], context: SourceContext): HardwareState {
  const byId = new Map(before.map((known) => [known.id, known]));
  // A disk with two paths to it is there twice.
  const present = new Map(read.map((reading) => [reading.id, reading]));
  const gone = before.filter(({ id }) => !present.has(id)).map((known) => stepAbsentPart(known, read, context));
  return [
    ...[...present.values()].flatMap((reading) => stepPart(byId.get(reading.id), reading, context) ?? []),
    ...gone.filter(({ fault, suspected }) => (fault ?? suspected) !== undefined),
  ];
}

const MISSING: PartSymptom = { code: "DiskMissing", message: "it disappeared while the node was running" };

function stepAbsentPart(known: KnownPart, read: readonly PartReading[], { bootId, nowMs }: StepContext): KnownPart {
  if (known.source !== "disks" || isReplaced(known, read)) {
    return applySymptom(known, undefined, nowMs);
  }
  return ["DiskFailing", "DiskOffline"].includes(known.fault?.code ?? "")
    ? known
    : applySymptom(known, known.bootId === bootId ? MISSING : undefined, nowMs);
}

function isReplaced({ part }: KnownPart, read: readonly PartReading[]): boolean {
  const [name, slot] = part.split("@");
  return read.some((other) => {
    const [otherName, otherSlot] = other.part.split("@");
    return otherName === name || (slot !== undefined && otherSlot === slot);
  });
}

/** Returns true if the disk is failing, regardless of RAID redundancy. */
export const isFailingDisk = (state: HardwareState, id: string): boolean =>
  state.some(
    (known) => known.id === id && ["DiskFailing", "RaidMemberFailing", "DiskOffline"].includes(known.suspected ?? ""),
  );

export const isUnreadPart = (reading: PartReading): boolean =>
  reading.kind === "unread" ||
  (reading.kind === "disk" && reading.health === undefined) ||
  (reading.kind === "temperature" && reading.celsius === undefined) ||
  (reading.kind === "fan" && reading.rpm === undefined && !reading.hasAlarm);

/** A disk that is online again has recovered, even if it has no health data. */
const stepUnreadPart = (known: KnownPart, nowMs: number): KnownPart =>
  ["DiskOffline", "DiskMissing"].includes(known.fault?.code ?? known.suspected ?? "")
    ? applySymptom(known, undefined, nowMs)
    : known;

function stepPart(known: KnownPart | undefined, reading: PartReading, context: SourceContext): KnownPart | undefined {
  const { id, part } = reading;
  if (reading.kind === "unread" || isUnreadPart(reading)) {
    return known && stepUnreadPart({ ...known, part }, context.nowMs);
  }
  const { source, bootId, nowMs } = context;
  const tallies = stepTallies(known, reading, context);
  const wasHealthy = known?.wasSound === true || isHealthyPart(reading);
  const recent = (counter: string): number => sumTally(tallies[counter]);
  const symptom = evaluatePart(reading, { recent, wasHealthy, code: known?.fault?.code });
  return applySymptom({ ...known, id, part, source, bootId, tallies, wasSound: wasHealthy }, symptom, nowMs);
}

function stepTallies(known: KnownPart | undefined, reading: PartReading, context: StepContext): Record<string, Tally> {
  if (reading.kind !== "memory" && reading.kind !== "disk" && reading.kind !== "port") {
    return { ...known?.tallies };
  }
  const counts: Readonly<Record<string, number | undefined>> =
    reading.kind === "disk" ? (reading.health?.counts ?? {}) : reading.counts;
  const shared = {
    windowMs: TALLY_WINDOWS_MS[reading.kind],
    isVolatile: reading.kind !== "disk",
    hasBooted: known?.bootId !== context.bootId,
    nowMs: context.nowMs,
  };
  return Object.fromEntries(
    Object.entries(counts).flatMap(([name, count]) => {
      const before = known?.tallies[name];
      const value = count ?? before?.last;
      return value === undefined ? [] : [[name, stepTally(before, { ...shared, value })] as const];
    }),
  );
}

function applySymptom(known: KnownPart, symptom: PartSymptom | undefined, nowMs: number): KnownPart {
  const { fault } = known;
  const suspected = symptom?.code;
  if (fault !== undefined && fault.code === suspected) {
    // A disk's counts change at most hourly. Other readings would rewrite the status of every VM at each sample.
    const current = known.source === "disks" ? symptom : undefined;
    return { ...known, suspected, fault: { ...fault, ...current, calmSinceMs: undefined } };
  }
  const confirmed =
    symptom !== undefined && known.suspected === suspected ? { ...symptom, since: encodeTime(nowMs) } : undefined;
  return { ...known, suspected, fault: replaceFault(fault, confirmed, nowMs) };
}

type PartFault = KnownPart["fault"];

/** A fault without its symptom is replaced at once by a predicted failure, and otherwise `CLEAR_AFTER_MS` after `calmSinceMs`. */
function replaceFault(fault: PartFault, confirmed: PartFault, nowMs: number): PartFault {
  if (fault === undefined || (confirmed !== undefined && HARDWARE_CODES[confirmed.code].predictsLoss)) {
    return confirmed;
  }
  const { calmSinceMs = nowMs } = fault;
  return Math.abs(nowMs - calmSinceMs) >= CLEAR_AFTER_MS ? confirmed : { ...fault, calmSinceMs };
}

export function listPartFaults(
  state: HardwareState,
  node: string,
  ignored: readonly string[],
): readonly HardwareFault[] {
  const faults = state.flatMap(({ part, fault }) => {
    if (fault === undefined || isIgnoredPart(part, ignored)) {
      return [];
    }
    const { code, message, since } = fault;
    return [{ node, part, code, message: message.slice(0, 1_024), since, ...HARDWARE_CODES[code] }];
  });
  return rankHardwareFaults(faults);
}
