/** Fault reporting for a guest: the condition, events, the fix for isolation, and the response to a clear request. */
import { formatClearFaultsCommand } from "../../../api/remedies.ts";
import type { FaultStatus } from "../../../api/fault.ts";
import type { ComponentsReason } from "../../../api/conditions.ts";
import type { ProtectedVm } from "../../../api/protected-vm.ts";
import { requestAnnotations } from "../../../api/requests.ts";
import { matchesClearRequest, listCountedIncidents } from "../../../cluster/core/faults/component-faults.ts";
import type { PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import type { Verdict } from "../../../cluster/core/guest/verdicts.ts";
import type { VmFacts, Outcome } from "../../../cluster/core/operation.ts";

/** Maximum length of the condition's message. `status.faults` has the details. */
const MESSAGE_MAX = 4_096;

/** Not based on `state`: an isolated component may work, and only needs a user to clear it. */
const isOutOfService = ({ repairedAt }: FaultStatus): boolean => repairedAt === undefined;

const formatComponent = ({ component, node }: FaultStatus): string => `${component} of ${node}`;

/** Formats the isolation message, with the fix. */
export function formatIsolation(record: FaultStatus, { metadata, spec }: ProtectedVm): string {
  const { name, namespace = "" } = metadata;
  const summary = `failed at least ${spec.failover.isolateAfterFaults} times within an hour and is isolated`;
  return `${formatComponent(record)} ${summary}: ${record.remedy}; then ${formatClearFaultsCommand({ name, namespace })}`;
}

export function evaluateComponents(
  faults: readonly FaultStatus[],
  protectedVm: ProtectedVm,
): Verdict<ComponentsReason> {
  const isolated = faults.filter(({ state }) => state === "Isolated");
  if (isolated.length > 0) {
    const message = isolated.map((record) => formatIsolation(record, protectedVm)).join("; ");
    return { status: "False", reason: "Isolated", message: message.slice(0, MESSAGE_MAX) };
  }
  const outOfService = faults.filter(isOutOfService);
  const message = outOfService
    .map((record) => `${formatComponent(record)}: ${record.message}; ${record.remedy}`)
    .join("; ");
  return outOfService.length > 0
    ? { status: "False", reason: "OutOfService", message: message.slice(0, MESSAGE_MAX) }
    : { status: "True", reason: "Healthy", message: "nothing is out of service" };
}

/** Events for everything that is new since the earlier records. */
export function listFaultEvents(before: readonly FaultStatus[], now: readonly FaultStatus[]): readonly PlannedEvent[] {
  return now.flatMap((record) => {
    const known = before.find(
      ({ node, component, code }) => node === record.node && component === record.component && code === record.code,
    );
    const others = now.filter(({ node, component }) => node === record.node && component === record.component);
    return [...listChange(known, record, others.some(isOutOfService)), ...listIsolation(known, record)];
  });
}

/** `isStillOut` says that this fault, or another fault, still keeps the component out of service. */
function listChange(known: FaultStatus | undefined, record: FaultStatus, isStillOut: boolean): readonly PlannedEvent[] {
  const componentName = formatComponent(record);
  if (isOutOfService(record)) {
    const message = `${componentName}: ${record.message}; ${record.done}`;
    return known === undefined || !isOutOfService(known) ? [{ type: "Warning", reason: "FaultDetected", message }] : [];
  }
  if (known === undefined || !isOutOfService(known)) {
    // The component failed and was repaired between two reconciles.
    const isMissed = listCountedIncidents(record).some((at) => known?.incidents.includes(at) !== true);
    return isMissed
      ? [{ type: "Warning", reason: "FaultDetected", message: `${componentName}: ${record.message}; it works again` }]
      : [];
  }
  const message =
    record.state === "Isolated" ? `${componentName} works again, and stays isolated` : `${componentName} works again`;
  return isStillOut ? [] : [{ type: "Normal", reason: "FaultRepaired", message }];
}

function listIsolation(known: FaultStatus | undefined, record: FaultStatus): readonly PlannedEvent[] {
  const isNew = record.state === "Isolated" && known?.state !== "Isolated";
  const use = record.component.startsWith("link/") ? "while there is another" : "for a new replica";
  const message = `${formatComponent(record)} failed too often within an hour: it is not used ${use} until a user clears it`;
  return isNew ? [{ type: "Warning", reason: "ComponentIsolated", message }] : [];
}

/** Removes a request to clear faults, and reports its result. The view of the pair has cleared the records already. */
export function planFaultClearing({ observed, findings }: VmFacts<"observed" | "findings">): Outcome | undefined {
  const [{ protectedVm, previous }, { faults = [] }] = [observed, findings];
  const clear = protectedVm.metadata.annotations?.[requestAnnotations.clearFaults];
  if (clear === undefined) {
    return undefined;
  }
  const matched = [...new Set(faults.filter((record) => matchesClearRequest(clear, record)).map(formatComponent))];
  const failure = clear === "all" ? previous?.switchoverFailure : undefined;
  if (failure?.outcome === "Rebooted" && (failure.pausesPlannedWork || matched.length === 0)) {
    matched.push("planned work");
  }
  const event: PlannedEvent =
    matched.length === 0
      ? { type: "Warning", reason: "ClearRefused", message: `nothing called ${clear} has failed; see status.faults` }
      : { type: "Normal", reason: "FaultsCleared", message: `returned to service: ${matched.join(", ")}` };
  return { actions: [{ tag: "clearRequest", annotation: requestAnnotations.clearFaults }], events: [event] };
}
