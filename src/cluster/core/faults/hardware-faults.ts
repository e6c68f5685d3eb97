/** For each kind of fault of hardware: whether it predicts a loss, and what a person should do. And how such faults are shown. */
import type { FaultStatus } from "../../../api/fault.ts";
import { HARDWARE_FAULTS_MAX, type HardwareFault } from "../../../api/hardware-fault.ts";

const predicting = (remedy: string) => ({ predictsLoss: true, remedy });
const needingPerson = (remedy: string) => ({ predictsLoss: false, remedy });

export const HARDWARE_CODES = {
  MemoryErrorsCorrected: needingPerson("plan to replace the memory module; the log of the BMC confirms its slot"),
  MemoryFailing: predicting("take the node into maintenance and replace the memory module"),
  DiskWearing: needingPerson("plan to replace the disk; smartctl -x says more"),
  DiskFailing: predicting("take the node into maintenance and replace the disk; smartctl -x says more"),
  RaidMemberFailing: needingPerson("replace the disk while its array can do without it"),
  RaidDegraded: needingPerson("replace the member that is missing, or wait for the rebuild: mdadm --detail says which"),
  RaidExhausted: predicting("add a disk to the array at once: mdadm --detail says which member is missing"),
  PortErrors: needingPerson("see to the cable, the transceiver and the switch port"),
  PortDown: needingPerson("see to the cable and the switch port: the bond has lost a member"),
  TemperatureHigh: needingPerson("see to the fans, the air flow and the cooling of the room"),
  Overheating: predicting("see to the fans and the cooling of the room at once: the server may switch itself off"),
  FanFailed: needingPerson("replace the fan"),
  PowerSupplyLost: needingPerson("see to the power supply, its cord and its circuit"),
  OnBattery: predicting("bring the mains back before the battery is empty"),
  NodeProblem: needingPerson("kubectl describe node says what the detector of problems has seen"),
  NodeFailing: predicting("take the node into maintenance; kubectl describe node says what was seen"),
} as const;

export type HardwareCode = keyof typeof HARDWARE_CODES;

/**
 * For so long a guest does not flee back to a node that it has fled from. Its own load may be what overheats a node, which then
 * is well again five minutes after it has left.
 */
export const NO_RETURN_MS = 6 * 3_600_000;

const COMPONENT_PREFIX = "hardware/";

/** Undefined for a component that is no hardware. */
export const findPartOf = (component: string): string | undefined =>
  component.startsWith(COMPONENT_PREFIX) ? component.slice(COMPONENT_PREFIX.length) : undefined;

/** False for a code of a later release. */
export const isPredictingCode = (code: string): boolean =>
  Object.entries(HARDWARE_CODES).some(([known, { predictsLoss }]) => known === code && predictsLoss);

/** `disk/sda@Slot_04` as `disk sda in slot Slot_04`. */
export function sayPart(part: string): string {
  const [name = "", slot] = part.replace("/", " ").split("@");
  if (slot === undefined) {
    return name;
  }
  return /^(memory|disk|port) /.test(name) ? `${name} in slot ${slot}` : `${name} (${slot})`;
}

export const sayOutlook = (predictsLoss: boolean): string => (predictsLoss ? "predicts a failure" : "needs attention");

/** A name means the part of that name, with or without its slot, and every part below it: `fan` means all fans. */
export const isIgnoredPart = (part: string, ignored: readonly string[]): boolean =>
  ignored.some((name) => part === name || part.startsWith(`${name}/`) || part.startsWith(`${name}@`));

const kindOf = ({ part }: HardwareFault): string | undefined => part.split("/")[0];

/**
 * The gravest come first. Of too many, the gravest of each kind of part stays before any other: the agent does not know what the
 * operator ignores, and a row of ignored fans must not hide a power supply.
 */
export function rankHardwareFaults(
  faults: readonly HardwareFault[],
  max = HARDWARE_FAULTS_MAX,
): readonly HardwareFault[] {
  const ranked = faults.toSorted(
    (one, other) => Number(other.predictsLoss) - Number(one.predictsLoss) || one.part.localeCompare(other.part),
  );
  const firsts = ranked.filter((fault) => ranked.find((other) => kindOf(other) === kindOf(fault)) === fault);
  const kept = [...new Set([...firsts, ...ranked])].slice(0, max);
  return kept.toSorted((one, other) => ranked.indexOf(one) - ranked.indexOf(other));
}

/** As a fault record like any other. It has no incidents: a part that ails has not cost a copy, so nothing is isolated for it. */
export function toFaultRecord({ part, predictsLoss, since, ...rest }: HardwareFault): FaultStatus {
  const done = predictsLoss
    ? "with the hardware policy Move, guests that are in sync go to their other node if that is sound; with Report they stay"
    : "it is watched; guests stay where they are";
  const component = `${COMPONENT_PREFIX}${part}`;
  return { ...rest, component, state: "OutOfService", firstAt: since, lastAt: since, count: 1, incidents: [], done };
}

type WithFaults = {
  readonly faults?: readonly FaultStatus[] | undefined;
  readonly hardwareFaults?: readonly HardwareFault[] | undefined;
};

export const listAllFaults = (status: WithFaults | undefined): readonly FaultStatus[] => [
  ...(status?.hardwareFaults ?? []).map(toFaultRecord),
  ...(status?.faults ?? []),
];

export const sayHardwareFault = ({ part, node, predictsLoss, message }: HardwareFault): string =>
  `${sayPart(part)} of ${node} ${sayOutlook(predictsLoss)}: ${message}`;
