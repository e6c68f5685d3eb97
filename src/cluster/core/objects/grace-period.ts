/** Grace periods: the time that a guest OS gets to shut down, and the part of a site shutdown that each start order needs. */
import type { InstanceSpec } from "../../../api/kube-types.ts";

/** KubeVirt's default. */
const GRACE_SECONDS_DEFAULT = 30;
/** For the request to reach the guest OS, and for the report that it is off. */
const STOP_OVERHEAD_SECONDS = 15;

/** The VMIs have the value with the preference applied, and virtctl shortens it only on the VirtualMachine's own. */
export function readGraceSeconds(
  vmis: readonly ({ readonly metadata?: unknown; readonly spec?: InstanceSpec | undefined } | undefined)[],
  stored?: number,
): number {
  const given = vmis.map((vmi) => vmi?.spec?.terminationGracePeriodSeconds);
  const known = [...given, stored].filter((each) => typeof each === "number");
  return known.length === 0 ? GRACE_SECONDS_DEFAULT : Math.min(...known);
}

export type OrderedStop = { readonly order: number; readonly graceSeconds: number };

/** The VM with the longest grace period of each start order. */
export function listSlowestStops<Stop extends OrderedStop>(stops: readonly Stop[]): readonly Stop[] {
  const slowestLast = stops.toSorted((one, other) => one.graceSeconds - other.graceSeconds);
  return [...new Map(slowestLast.map((stop) => [stop.order, stop])).values()];
}

/** The longest time that these VMs may take to stop, one start order after another. */
export const sumStopSeconds = (stops: readonly OrderedStop[]): number =>
  listSlowestStops(stops).reduce((sum, { graceSeconds }) => sum + graceSeconds + STOP_OVERHEAD_SECONDS, 0);
