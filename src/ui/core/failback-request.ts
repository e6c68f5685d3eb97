/** Failback of a recovered guest and its cancellation: confirmation prompts and progress. */
import { RECOVERY_REQUESTER_ANNOTATION } from "../../api/recover-from.ts";
import { isPausedForFailback, FAILBACK_ANNOTATION, type FailbackStatus } from "../../api/failback.ts";
import type { Json } from "../../lib/json-merge.ts";
import { formatSize } from "../../lib/size.ts";
import type { GuestChange } from "./guest-changes.ts";
import type { WaitStep } from "./requests.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

export const findFailbackStatus = ({ status }: ProtectedVmView): FailbackStatus | undefined => status?.recovery?.return;

export const hasFailbackRequest = ({ metadata }: ProtectedVmView): boolean =>
  metadata.annotations?.[FAILBACK_ANNOTATION] === "true";

const siteOf = ({ status }: ProtectedVmView): string => status?.recovery?.site ?? "its source site";

const encodeAnnotations = ({ metadata }: ProtectedVmView, annotations: Json): Json => ({
  metadata: { uid: metadata.uid, annotations },
});

/** `requester` is the user's name as the API server knows it, for the vault's records. */
export function offerFailback(vm: ProtectedVmView, requester?: string): GuestChange {
  const { name } = vm.metadata;
  const site = siteOf(vm);
  const before = findFailbackStatus(vm);
  return {
    refused: findFailbackBlocker(vm) ?? explainPolicy(vm),
    confirmation: {
      explains: [
        `${name} keeps running here while its changes are copied to ${site}. Only the changes cross the WAN link.`,
        `Then it is paused, the rest is copied, and it boots at ${site}. Clients lose their connections, but no writes are lost.`,
        `The disks at ${site} are overwritten: data that the VM wrote there and never sent to the vault is lost.`,
      ],
      asks: `Fail back ${name} to ${site}?`,
      word: name,
    },
    patch: encodeAnnotations(vm, {
      [FAILBACK_ANNOTATION]: "true",
      ...(requester === undefined ? {} : { [RECOVERY_REQUESTER_ANNOTATION]: requester }),
    }),
    evaluate: (now) => evaluateFailback(now, before?.phase === "CalledOff" ? before.id : undefined),
  };
}

function findFailbackBlocker({
  metadata: { name, deletionTimestamp },
  spec,
  status,
}: ProtectedVmView): string | undefined {
  if (spec?.recoverFrom?.use !== "Takeover") {
    return `${name} has not come from another site: only a VM created by recovery start or recovery move can fail back`;
  }
  if (deletionTimestamp !== undefined) {
    return `${name} is being deleted`;
  }
  return status?.recovery?.completedAt === undefined
    ? `${name} is still being recovered: wait until it runs`
    : undefined;
}

/** A failback that was already requested can still be followed. */
const explainPolicy = (vm: ProtectedVmView): string | undefined =>
  vm.spec?.disasterRecovery === undefined || hasFailbackRequest(vm)
    ? undefined
    : `${vm.metadata.name} has a DRPolicy, whose vault is not monitored during a failback: check that the VM was not ` +
      "started there, and remove spec.disasterRecovery";

/** `earlier` is the id of a previous, cancelled failback. */
function evaluateFailback(now: ProtectedVmView, earlier: string | undefined): WaitStep {
  const failback = findFailbackStatus(now);
  if (failback === undefined || failback.id === earlier) {
    return { tag: "waiting", message: "waiting for the operator" };
  }
  const message = formatFailback(failback);
  if (failback.phase === "Returned") {
    return { tag: "done", message };
  }
  if (failback.phase === "Overtaken") {
    return { tag: "refused", message };
  }
  if (failback.phase === "Asked" && failback.obstacle !== undefined) {
    return { tag: "refused", message: `${failback.obstacle}; the request stays pending until you cancel it` };
  }
  return { tag: failback.phase === "CalledOff" && !hasFailbackRequest(now) ? "refused" : "waiting", message };
}

export function offerFailbackCancellation(vm: ProtectedVmView): GuestChange {
  const { name } = vm.metadata;
  const site = siteOf(vm);
  const failback = findFailbackStatus(vm);
  const isUnderWay = hasFailbackRequest(vm) || (failback !== undefined && failback.phase !== "CalledOff");
  const refused = isUnderWay ? undefined : `no failback of ${name} is in progress`;
  return {
    refused: explainTooLate(vm) ?? refused,
    confirmation: {
      explains: [
        `${name} ${isPausedForFailback(failback) ? "resumes here" : "stays here"}, unless ${site} already has all its data or it was started elsewhere.`,
        `The disks at ${site} may be partly overwritten, so the VM can run there only after another failback.`,
      ],
      asks: `Cancel the failback of ${name}?`,
    },
    patch: encodeAnnotations(vm, { [FAILBACK_ANNOTATION]: null }),
    evaluate: evaluateCancellation,
  };
}

/** Undefined unless a cancellation would run the VM a second time. */
function explainTooLate(vm: ProtectedVmView): string | undefined {
  const failback = findFailbackStatus(vm);
  if (failback?.phase === "Returned") {
    return `${vm.metadata.name} has already failed back to ${siteOf(vm)}: to run it here again, delete the local copy and move it`;
  }
  return failback?.phase === "Overtaken" ? `${vm.metadata.name} would run twice: ${failback.message}` : undefined;
}

function evaluateCancellation(now: ProtectedVmView): WaitStep {
  const failback = findFailbackStatus(now);
  const tooLate = explainTooLate(now);
  if (tooLate !== undefined) {
    return { tag: "refused", message: tooLate };
  }
  return !hasFailbackRequest(now) && (failback === undefined || failback.phase === "CalledOff")
    ? { tag: "done", message: failback?.message ?? "the failback is cancelled" }
    : { tag: "waiting", message: failback?.obstacle ?? "waiting for the vault to cancel the failback" };
}

function formatFailback({ message, obstacle: blocker, crossedBytes = 0 }: FailbackStatus): string {
  const crossed = crossedBytes === 0 ? "" : ` (${formatSize(crossedBytes)} transferred)`;
  return `${message}${crossed}${blocker === undefined ? "" : `; ${blocker}`}`;
}

/** Lists the fields of `describe`; empty if no failback was ever requested. */
export function listFailbackFields(
  vm: ProtectedVmView,
): readonly (readonly [name: string, value: string | undefined])[] {
  const failback = findFailbackStatus(vm);
  return failback === undefined
    ? []
    : [
        ["Step", `${failback.phase}: ${failback.message}`],
        ["Waits for", failback.obstacle],
        ["Requested", failback.since],
        ["Transferred", failback.crossedBytes === undefined ? undefined : formatSize(failback.crossedBytes)],
      ];
}
