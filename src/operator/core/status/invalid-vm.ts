/** The plan for a ProtectedVM that cannot be parsed or planned: a status, and no action. */
import { PROTECTED_VM_REASONS } from "../../../api/conditions.ts";
import { protectedVmResource, type ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { RECORDED_STALL_REASONS } from "../../../api/stall.ts";
import { encodeInvalidStatus } from "../../../cluster/core/guest/invalid-status.ts";
import type { Observed, Plan } from "../../../cluster/core/guest/plan-types.ts";
import { readStall, wasDeleting } from "../../../cluster/core/guest/recorded-state.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { listStalledEvents } from "./protected-vm-status.ts";

export function planInvalid(observed: Pick<Observed, "protectedVm" | "previous" | "nowMs">, error: unknown): Plan {
  const { protectedVm, previous, nowMs } = observed;
  // An earlier release has recorded these only in the conditions, which are replaced now.
  const recorded = {
    stall: readStall(observed, ...RECORDED_STALL_REASONS),
    deleting: wasDeleting(observed) || undefined,
  };
  const status = encodeInvalidStatus<ProtectedVmStatus>({
    resource: protectedVmResource,
    reasons: PROTECTED_VM_REASONS,
    previous: { ...previous, ...omitUndefined(recorded) },
    error,
    generation: protectedVm.metadata.generation,
    nowMs,
  });
  return { actions: [], status, events: [], changes: listStalledEvents(previous, status), recheckAfterMs: undefined };
}
