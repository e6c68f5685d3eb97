/**
 * Liveness probes: the agents get the probe in a note, and the operator resets a VM that fails it. It makes the same request as a
 * user, with a value that identifies the failure, so that each failure resets the VM once.
 */
import { lastRequestAnnotations, POWER_ERROR_ANNOTATION, powerAnnotations } from "../../../api/requests.ts";
import { findCourier, findFailbackSpec, isSuperseded } from "../../../cluster/core/guest/courier-view.ts";
import { isSwitchingOver, type PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import { findRunningSide, isStopRequested } from "../../../cluster/core/guest/power-view.ts";
import { hasPowerRequest } from "./power-state.ts";
import { parseLivenessProbe, usesNetwork } from "../../../api/liveness-probe.ts";
import { CREATED_BY_LABEL } from "../../../api/vmi-contract.ts";
import type { GuestSource } from "../../../cluster/core/guest/guest-source.ts";
import { readOriginalSpec } from "../../../cluster/core/guest/original-spec.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";

const REQUEST_PREFIX = "liveness-probe/";

type Failure = { readonly request: string; readonly message: string };

/** True while a failed probe does not count. The agent discards most such failures too, but its report may be older. */
function isInterrupted({ protectedVm }: Observed<"protectedVm">, view: PairView): boolean {
  const courier = findCourier(view);
  return (
    isStopRequested(view) ||
    isSwitchingOver(view) ||
    protectedVm.spec.runState === "Paused" ||
    findFailbackSpec(view.pair) !== undefined ||
    (courier !== undefined && isSuperseded(courier))
  );
}

function findFailure(observed: Observed<"protectedVm">, view: PairView): Failure | undefined {
  const { report, vmi } = findRunningSide(view) ?? {};
  if (report?.livenessFailure === undefined || view.notes.liveness === undefined || isInterrupted(observed, view)) {
    return undefined;
  }
  const { at, message } = report.livenessFailure;
  const isSuspended = report.guestState !== undefined || vmi?.status?.fsFreezeStatus === "frozen";
  return isSuspended ? undefined : { request: REQUEST_PREFIX + at, message };
}

/** True if the pending reset is for a failure that has ended, for example with a failover. */
export function isResetObsolete(observed: Observed<"protectedVm">, view: PairView): boolean {
  const request = observed.protectedVm.metadata.annotations?.[powerAnnotations.reset] ?? "";
  return request.startsWith(REQUEST_PREFIX) && request !== findFailure(observed, view)?.request;
}

type Request = { readonly action: Action; readonly event: PlannedEvent };

export function planLivenessReset(observed: Observed<"protectedVm">, view: PairView): readonly Request[] {
  const { reset, restart, forceStop } = powerAnnotations;
  const failure = findFailure(observed, view);
  if (failure === undefined || [reset, restart].some((each) => hasPowerRequest(observed, each))) {
    return [];
  }
  const { annotations = {} } = observed.protectedVm.metadata;
  const wasRequested = (name: string): boolean => annotations[lastRequestAnnotations[name] ?? ""] === failure.request;
  const request = (resultAnnotations: Readonly<Record<string, string>>, effect: string): Request => ({
    action: { tag: "clearRequest", annotation: POWER_ERROR_ANNOTATION, resultAnnotations },
    event: {
      type: "Warning",
      reason: "LivenessProbeFailed",
      message: `the VM is ${effect}, because it fails its liveness probe: ${failure.message}`,
    },
  });
  if (!wasRequested(reset)) {
    return [request({ [reset]: failure.request }, "reset")];
  }
  // KubeVirt cannot reset a VM before release 1.5.
  return annotations[POWER_ERROR_ANNOTATION] === undefined || wasRequested(restart)
    ? []
    : [request({ [restart]: failure.request, [forceStop]: "true" }, "restarted")];
}

/** The probe as the agents get it; see api/liveness-probe.ts. */
export function planLivenessNote(
  { launchers }: Observed<"launchers">,
  { spec, virtualMachine }: GuestSource,
  { sides }: PairView,
): GuestNotes["liveness"] {
  // The adoption has moved the probe into the patch that undoes it.
  const livenessProbe =
    spec.livenessProbe ?? (virtualMachine && readOriginalSpec(virtualMachine).template?.spec?.livenessProbe);
  const { probe } = parseLivenessProbe({ ...spec, livenessProbe });
  if (probe === undefined) {
    return undefined;
  }
  // The address comes from the pod, because a guest agent can influence the one in the VMI's status.
  const addresses = (usesNetwork(probe) ? sides : []).flatMap(({ node, vmi }) => {
    const pod = launchers.find(
      ({ metadata: { uid = "", labels } }) =>
        vmi?.status?.activePods?.[uid] === node && labels?.[CREATED_BY_LABEL] === vmi.metadata.uid,
    );
    return pod?.status?.podIP === undefined ? [] : [[node, pod.status.podIP] as const];
  });
  return { probe, addresses: Object.fromEntries(addresses) };
}
