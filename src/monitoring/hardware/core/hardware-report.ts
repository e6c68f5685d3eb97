/** Condition and events for the hardware of a guest's nodes. */
import type { ComponentsReason } from "../../../api/conditions.ts";
import type { HardwareFault } from "../../../api/hardware-fault.ts";
import { formatHardwareFault, formatHardwarePart } from "../../../cluster/core/faults/hardware-faults.ts";
import type { PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import type { Verdict } from "../../../cluster/core/guest/verdicts.ts";

const LISTED_MAX = 3;

/** An actual component failure takes precedence over a predicted one. */
export function addHardwareVerdict(
  components: Verdict<ComponentsReason>,
  faults: readonly HardwareFault[],
): Verdict<ComponentsReason> {
  if (components.status !== "True" || faults.length === 0) {
    return components;
  }
  const failing = faults.filter(({ predictsLoss }) => predictsLoss);
  const listed = (failing.length > 0 ? failing : faults).slice(0, LISTED_MAX);
  const message = listed.map((fault) => `${formatHardwareFault(fault)}; ${fault.remedy}`).join("; ");
  return { status: "False", reason: failing.length > 0 ? "HardwareFailing" : "HardwareDegraded", message };
}

const isSamePart = (one: HardwareFault, other: HardwareFault): boolean =>
  one.node === other.node && one.part === other.part;

export function listHardwareEvents(
  before: readonly HardwareFault[] = [],
  now: readonly HardwareFault[] = [],
): readonly PlannedEvent[] {
  const added = now.filter((fault) => !before.some((known) => isSamePart(known, fault) && known.code === fault.code));
  const ended = before.filter((known) => !now.some((fault) => isSamePart(known, fault)));
  return [
    ...added.map((fault): PlannedEvent => ({
      type: "Warning",
      reason: "FaultDetected",
      message: formatHardwareFault(fault),
    })),
    ...ended.map(({ part, node }): PlannedEvent => {
      const message = `${formatHardwarePart(part)} of ${node} no longer affects the VM`;
      return { type: "Normal", reason: "FaultRepaired", message };
    }),
  ];
}
