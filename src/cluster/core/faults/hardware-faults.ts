/** Hardware fault catalogue, with each fault's severity and remedy, and formatting of hardware faults. */
import type { FaultStatus } from "../../../api/fault.ts";
import { HARDWARE_FAULTS_MAX, type HardwareFault } from "../../../api/hardware-fault.ts";

const predictive = (remedy: string) => ({ predictsLoss: true, remedy });
const needsAttention = (remedy: string) => ({ predictsLoss: false, remedy });

export const HARDWARE_CODES = {
  MemoryErrorsCorrected: needsAttention("plan to replace the memory module; the log of the BMC confirms its slot"),
  MemoryErrorsLogged: needsAttention("check the log of the BMC for their dates, and plan to replace the memory module"),
  MemoryFailing: predictive("put the node into maintenance and replace the memory module"),
  DiskWearing: needsAttention("plan to replace the disk; see smartctl -x for details"),
  DiskFailing: predictive("put the node into maintenance and replace the disk; see smartctl -x for details"),
  DiskMissing: needsAttention("reconnect or replace the disk, or ignore it if it was removed on purpose"),
  DiskOffline: needsAttention("check the kernel log, then reconnect or replace the disk"),
  RaidMemberFailing: needsAttention("replace the disk while its array is still redundant"),
  RaidDegraded: needsAttention("replace the missing member or wait for the rebuild; see mdadm --detail"),
  RaidExhausted: predictive("add a disk to the array immediately; mdadm --detail shows which member is missing"),
  PortErrors: needsAttention("check the cable, the transceiver and the switch port"),
  PortDown: needsAttention("check the cable and the switch port: the bond has lost a member"),
  TemperatureHigh: needsAttention("check the fans, the airflow and the air conditioning"),
  Overheating: predictive("check the fans and the air conditioning immediately: the server may shut down"),
  FanFailed: needsAttention("replace the fan"),
  PowerSupplyLost: needsAttention("check the power supply, its cord and its circuit"),
  OnBattery: predictive("restore mains power before the battery runs out"),
  NodeProblem: needsAttention("kubectl describe node shows what node-problem-detector found"),
  NodeFailing: predictive("put the node into maintenance; see kubectl describe node for details"),
} as const;

export type HardwareCode = keyof typeof HARDWARE_CODES;

/**
 * Time during which a guest is not evacuated back to a node that it was evacuated from. Its own load may have
 * overheated the node, which then looks healthy five minutes later.
 */
export const EVACUATION_COOLDOWN_MS = 6 * 3_600_000;

const COMPONENT_PREFIX = "hardware/";

/** Returns undefined for a non-hardware component. */
export const findPartOf = (component: string): string | undefined =>
  component.startsWith(COMPONENT_PREFIX) ? component.slice(COMPONENT_PREFIX.length) : undefined;

/** False for a code of a later release. */
export const isPredictiveCode = (code: string): boolean =>
  Object.entries(HARDWARE_CODES).some(([known, { predictsLoss }]) => known === code && predictsLoss);

/** `disk/sda@Slot_04` as `disk sda in slot Slot_04`. */
export function formatHardwarePart(part: string): string {
  const [name = "", slot] = part.replace("/", " ").split("@");
  if (slot === undefined) {
    return name;
  }
  return /^(memory|disk|port) /.test(name) ? `${name} in slot ${slot}` : `${name} (${slot})`;
}

export const formatHardwareSeverity = (predictsLoss: boolean): string =>
  predictsLoss ? "predicts a failure" : "needs attention";

/** A name matches that part, with or without its slot, and all parts below it: `fan` matches all fans. */
export const isIgnoredPart = (part: string, ignored: readonly string[]): boolean =>
  ignored.some((name) => part === name || part.startsWith(`${name}/`) || part.startsWith(`${name}@`));

const kindOf = ({ part }: HardwareFault): string | undefined => part.split("/")[0];

/**
 * Sorts by severity. Truncation retains the most severe fault of each kind of part first: the agent does not know what
 * the operator ignores, and a row of ignored fans must not hide a power supply.
 */
export function rankHardwareFaults(
  faults: readonly HardwareFault[],
  max = HARDWARE_FAULTS_MAX,
): readonly HardwareFault[] {
  const ranked = faults.toSorted(
    (left, right) => Number(right.predictsLoss) - Number(left.predictsLoss) || left.part.localeCompare(right.part),
  );
  const worstPerKind = ranked.filter((fault) => ranked.find((other) => kindOf(other) === kindOf(fault)) === fault);
  const retained = [...new Set([...worstPerKind, ...ranked])].slice(0, max);
  return retained.toSorted((left, right) => ranked.indexOf(left) - ranked.indexOf(right));
}

/** The record has no incidents: a degraded part has not caused a resync, so it never leads to isolation. */
export function toFaultRecord({ part, predictsLoss, since, ...rest }: HardwareFault): FaultStatus {
  const done = predictsLoss
    ? "with the hardware policy Move, VMs that are in sync switch over to their other node if it is healthy; with Report they stay"
    : "the part is monitored; VMs are not moved";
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

export const formatHardwareFault = ({ part, node, predictsLoss, message }: HardwareFault): string =>
  `${formatHardwarePart(part)} of ${node} ${formatHardwareSeverity(predictsLoss)}: ${message}`;
