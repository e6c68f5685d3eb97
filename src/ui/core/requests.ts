/** Progress of an annotation-based request, derived from the object and from events since the request. */
import { formatFailoverPause } from "../../api/last-failover.ts";
import { encodeOverrideRequest, type OverrideRequest, requestAnnotations } from "../../api/requests.ts";
import { countOccurrences, type KubeEvent } from "../../cluster/core/objects/object-views.ts";
import { findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { formatProgressStep } from "./progress-step.ts";

/** Progress of an operation. `message` is shown whenever it changes. */
export type WaitStep = { readonly tag: "waiting" | "done" | "refused"; readonly message: string };

export type Request =
  | { readonly tag: "switchover"; readonly to: string }
  | { readonly tag: "failover"; readonly from: string }
  | { readonly tag: "override"; readonly override: OverrideRequest }
  | { readonly tag: "clear"; readonly what: string };

export type RequestObservation = {
  readonly vm: ProtectedVmView | undefined;
  readonly request: Request;
  /** Events of this ProtectedVM that were not there before the request. */
  readonly newEvents: readonly KubeEvent[];
  /** Time since the annotation was removed. */
  readonly goneForMs: number;
};

const ANNOTATIONS = {
  switchover: requestAnnotations.switchoverTo,
  failover: requestAnnotations.failoverFrom,
  override: requestAnnotations.forceOwner,
  clear: requestAnnotations.clearFaults,
} as const;

export const annotationOf = ({ tag }: Request): string => ANNOTATIONS[tag];

export function valueOfRequest(request: Request): string {
  switch (request.tag) {
    case "switchover":
      return request.to;
    case "failover":
      return request.from;
    case "override":
      return encodeOverrideRequest(request.override);
    case "clear":
      return request.what;
  }
}

const REASONS = {
  switchover: { done: "SwitchedOver", refused: "SwitchoverRefused" },
  failover: { done: "FailedOver", refused: "FailoverRefused" },
  override: { done: "OwnerForced", refused: "OverrideRefused" },
  clear: { done: "FaultsCleared", refused: "ClearRefused" },
} as const;

/** The operator removes the annotation and gives the reason in an event, which may arrive slightly later. */
const EVENT_GRACE_MS = 15_000;

export function evaluateRequest({ vm, request, newEvents, goneForMs }: RequestObservation): WaitStep {
  if (vm === undefined) {
    return { tag: "refused", message: "the ProtectedVM was deleted meanwhile" };
  }
  const pending = vm.metadata.annotations?.[annotationOf(request)];
  if (pending !== undefined) {
    return pending === valueOfRequest(request)
      ? { tag: "waiting", message: formatWaiting(vm) }
      : { tag: "refused", message: `another user requested ${pending} meanwhile` };
  }
  const reasons = REASONS[request.tag];
  const refusal = newEvents.findLast(({ reason }) => reason === reasons.refused);
  if (refusal !== undefined) {
    return { tag: "refused", message: formatRefusal(vm, refusal) };
  }
  if (isDone(vm, request) || newEvents.some(({ reason }) => reason === reasons.done)) {
    return { tag: "done", message: formatDone(vm, request) };
  }
  return goneForMs < EVENT_GRACE_MS
    ? { tag: "waiting", message: "the operator has accepted the request" }
    : {
        tag: "refused",
        message:
          "the operator removed the request, but the roles did not change; `kubectl twinrun events` may show why",
      };
}

/** A switchover that was begun and failed is closed with the same event as one that was refused. */
const formatRefusal = ({ status }: ProtectedVmView, { note = "no reason given" }: KubeEvent): string =>
  note === status?.switchoverFailure?.message ? note : `refused by the operator: ${note}`;

function isDone({ status }: ProtectedVmView, request: Request): boolean {
  const node = status?.primary?.node;
  switch (request.tag) {
    case "switchover":
      // After a reboot the operator's refusal follows.
      return node === request.to && !hasRebooted(status);
    case "failover":
      return node !== undefined && node !== request.from;
    case "override":
    case "clear":
      return false; // The state proves nothing here, because it may have been the same before the request.
  }
}

const hasRebooted = ({ switchoverFailure: failure, term }: ProtectedVmView["status"] = {}): boolean =>
  failure?.outcome === "Rebooted" && failure.term === term;

function formatWaiting(vm: ProtectedVmView): string {
  const reconciling = findVmCondition(vm, "Reconciling");
  return reconciling?.status === "True" && reconciling.message !== undefined && reconciling.message !== ""
    ? formatProgressStep(vm, "Reconciling", reconciling.message)
    : "waiting for the operator";
}

function formatDone({ status }: ProtectedVmView, request: Request): string {
  if (request.tag === "override") {
    return `${request.override.node} owns the VM now; it resumes there, or boots if necessary`;
  }
  return request.tag === "clear" ? "the faults are cleared" : formatMoved(status, request);
}

function formatMoved(
  status: ProtectedVmView["status"],
  request: Exclude<Request, { tag: "override" | "clear" }>,
): string {
  const node = status?.primary?.node ?? (request.tag === "switchover" ? request.to : "the other node");
  const pause = request.tag === "failover" ? formatFailoverPause(status?.lastFailover) : undefined;
  return `the VM runs on ${node}${pause === undefined ? "" : `; it was paused for ${pause}`}`;
}

/** An event is new when it was not there, or has happened again. */
export function listNewEvents(events: readonly KubeEvent[], before: ReadonlyMap<string, number>): readonly KubeEvent[] {
  return events.filter((event) => (before.get(event.metadata.uid ?? "") ?? 0) < countOccurrences(event));
}

export const countEvents = (events: readonly KubeEvent[]): ReadonlyMap<string, number> =>
  new Map(events.map((event) => [event.metadata.uid ?? "", countOccurrences(event)]));
