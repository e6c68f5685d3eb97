/** The advice for a protected VM, as `advise` and the console show it. */
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import { type Advice, decideAdvice } from "../../monitoring/core/slowdown/advice.ts";
import type { DescribedField } from "./described-fields.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

export function adviseVm(vm: ProtectedVmView, nowMs: number): Advice {
  const { metadata, spec = {}, status = {} } = vm;
  return decideAdvice(
    {
      namespace: metadata.namespace ?? "default",
      name: metadata.name,
      mode: spec.mode ?? "FaultTolerant",
      machine: virtualMachineNameOf(vm),
      hasInstancetype: status.hardware?.instancetype !== undefined,
      spec: spec.monitoring ?? {},
      status: status.monitoring,
      primary: status.primary?.node,
      standby: status.standby?.node,
      movedAtMs: findMoveTime(status),
      holdMs: status.checkpoint?.addedLatency.p50Ms,
      isNearCeiling: isNearCeiling(status),
    },
    nowMs,
  );
}

const isNearCeiling = ({ conditions = [] }: NonNullable<ProtectedVmView["status"]>): boolean =>
  conditions.some(({ reason }) => reason === "NearCeiling");

/** The history is sorted newest first. */
function findMoveTime({ history = [], primary }: NonNullable<ProtectedVmView["status"]>): number | undefined {
  const elsewhere = history.findIndex((entry) => entry.primary !== undefined && entry.primary !== primary?.node);
  const arrival = elsewhere < 0 ? undefined : history[Math.max(0, elsewhere - 1)];
  return arrival && Date.parse(arrival.at);
}

/** Lists the details below the advice's summary, except the command. */
export function listAdviceFields(advice: Advice): readonly DescribedField[] {
  if (advice.tag !== "step") {
    return [];
  }
  const { step, later } = advice;
  const afterwards = `Apply only this step, then check again. It may also resolve these: ${later.map(({ says: message }) => message).join(" ")}`;
  return [
    ["Why", step.evidence],
    ["Cost to protection", step.cost],
    ["How", step.how],
    ["Afterwards", later.length === 0 ? undefined : afterwards],
  ];
}
