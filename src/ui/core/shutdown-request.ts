/** `stop --all` and `start --all`: the requests of a site shutdown, their prompt and their progress. */
import { POWER_ERROR_ANNOTATION, powerAnnotations, requestAnnotations } from "../../api/requests.ts";
import {
  hasShutdownRequest,
  isStoppedUntilReboot,
  readShutdownRequest,
  type ShutdownRequest,
} from "../../api/site-shutdown.ts";
import { vmiAnnotations } from "../../api/vmi-contract.ts";
import { listSlowestStops, readGraceSeconds, sumStopSeconds } from "../../cluster/core/objects/grace-period.ts";
import type { Node, ObjectHead } from "../../cluster/core/objects/object-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { formatAge } from "../../lib/age.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";
import { isSameJson, type Json, readObject } from "../../lib/json-merge.ts";
import { listReplicaViews } from "./content-text.ts";
import { explainStop, findUnmanaged, offerPower } from "./power-changes.ts";
import type { WaitStep } from "./requests.ts";
import { formatObjectName } from "./server-volumes.ts";
import { findVmState } from "./vm-state.ts";

export type SiteChange = {
  /** To be sent in this order. */
  readonly patches: readonly { readonly vm: ProtectedVmView; readonly patch: Json }[];
  readonly evaluate: (current: readonly ProtectedVmView[]) => WaitStep;
};

type ShutdownOffer = SiteChange & { readonly warnings: readonly string[]; readonly confirmation: ConfirmationPrompt };

type ShutdownOptions = {
  readonly nowMs: number;
  readonly forMs: number;
  readonly isForced: boolean;
  /** After this time the servers may power off. */
  readonly timeoutMs?: number | undefined;
  /** They have the grace periods. Empty if the user may not list them. */
  readonly vmis?: readonly Pick<ObjectHead, "metadata">[] | undefined;
};

const orderOf = ({ spec }: ProtectedVmView): number => spec?.start?.order ?? 0;
const countVms = ({ length }: readonly unknown[]): string => `${length} VM${length === 1 ? "" : "s"}`;

/** A VM waits only for those that have their request already, so the last one to start gets it first. */
export function offerShutdown(
  vms: readonly ProtectedVmView[],
  nodes: readonly Node[],
  options: ShutdownOptions,
): ShutdownOffer {
  const managed = vms.filter((vm) => findUnmanaged(vm) === undefined);
  // One that is down has nothing to shut down, and its lost node would never confirm the stop.
  const awaited = managed.filter((vm) => findVmState(vm) !== "Down");
  return {
    warnings: [...vms.flatMap(warnOfUnmanaged), ...warnOfGracePeriods(awaited, options)],
    confirmation: {
      explains: [
        `The VMs stop in reverse start order. ${explainStop(options.isForced)}`,
        `They start again when their nodes have rebooted, or else after ${formatAge(options.forMs)}. VMs that were off stay off.`,
      ],
      asks: `Stop ${countVms(managed)}?`,
    },
    patches: managed
      .toSorted((one, other) => orderOf(other) - orderOf(one))
      .map((vm) => ({ vm, patch: encodeShutdown(vm, nodes, options) })),
    evaluate: (current) => evaluateAll(awaited, current, evaluateStop, "stopped"),
  };
}

function warnOfUnmanaged(vm: ProtectedVmView): readonly string[] {
  const problem = findUnmanaged(vm);
  return problem === undefined ? [] : [`${formatObjectName(vm)} is not stopped, because it ${problem}`];
}

/** Each namespace has its own start order. */
function warnOfGracePeriods(vms: readonly ProtectedVmView[], options: ShutdownOptions): readonly string[] {
  const { timeoutMs = Infinity, isForced, vmis = [] } = options;
  const vmisByVm = Map.groupBy(vmis, ({ metadata }) => metadata.annotations?.[vmiAnnotations.protectedVm]);
  const running = isForced ? [] : vms.filter((vm) => vm.status?.power?.phase !== "Stopped");
  return [...Map.groupBy(running, ({ metadata }) => metadata.namespace ?? "")].flatMap(([namespace, members]) => {
    const stops = members.map((vm) => {
      const template = readObject(vm.spec, "virtualMachineTemplate", "spec", "template");
      const graceSeconds = readGraceSeconds(vmisByVm.get(formatObjectName(vm)) ?? [template]);
      return { name: vm.metadata.name, order: orderOf(vm), graceSeconds };
    });
    const neededSeconds = sumStopSeconds(stops);
    const slowest = listSlowestStops(stops).map(({ name, graceSeconds }) => `${name} ${graceSeconds}s`);
    return neededSeconds * 1_000 <= timeoutMs
      ? []
      : `the VMs in ${namespace} may take ${neededSeconds}s to stop (${slowest.join(", ")}), but have ${timeoutMs / 1_000}s, ` +
          "so they may stop out of order, or not in time: raise --timeout, or lower terminationGracePeriodSeconds";
  });
}

/** Each server's script runs the command. The first one to power off sets the deadline, so a later request does not postpone it. */
function retainEarlierTimes(vm: ProtectedVmView, request: ShutdownRequest): ShutdownRequest {
  const before = readShutdownRequest(vm);
  if (before === undefined || !isSameJson(before.bootIds, request.bootIds)) {
    return request;
  }
  const atMs = Date.parse(request.at);
  const [deadline] = [before, request]
    .flatMap((each) => each.deadline ?? [])
    .toSorted((one, other) => Date.parse(one) - Date.parse(other));
  const isOpen = Date.parse(before.at) <= atMs && atMs < Date.parse(before.until);
  return isOpen ? { ...request, at: before.at, deadline } : request;
}

function encodeShutdown(vm: ProtectedVmView, nodes: readonly Node[], options: ShutdownOptions): Json {
  const { nowMs, forMs, timeoutMs, isForced } = options;
  const own = nodes.filter(({ metadata }) => listReplicaViews(vm).some(({ node }) => node === metadata.name));
  const request: ShutdownRequest = {
    at: new Date(nowMs).toISOString(),
    deadline: timeoutMs === undefined ? undefined : new Date(nowMs + Math.min(timeoutMs, forMs)).toISOString(),
    until: new Date(nowMs + forMs).toISOString(),
    bootIds: Object.fromEntries(own.map(({ metadata, status }) => [metadata.name, status?.nodeInfo?.bootID ?? ""])),
  };
  const annotations = {
    [POWER_ERROR_ANNOTATION]: null,
    [requestAnnotations.start]: null,
    [powerAnnotations.stopUntilReboot]: JSON.stringify(retainEarlierTimes(vm, request)),
    ...(isForced ? { [powerAnnotations.forceStop]: "true" } : {}),
  };
  return { metadata: { uid: vm.metadata.uid, annotations } };
}

function evaluateStop(vm: ProtectedVmView): WaitStep {
  const { phase, message = "waiting for its turn" } = vm.status?.power ?? {};
  if (phase === "Stopped") {
    return { tag: "done", message };
  }
  return hasShutdownRequest(vm)
    ? { tag: "waiting", message }
    : { tag: "refused", message: "its shutdown was ended or has expired; check its events, and this host's clock" };
}

/** Starts only the VMs that the shutdown has stopped. */
export function offerShutdownEnd(vms: readonly ProtectedVmView[]): SiteChange {
  const requested = vms.filter(hasShutdownRequest);
  const annotations = { [powerAnnotations.stopUntilReboot]: null };
  const awaited = requested.filter(({ status }) => isStoppedUntilReboot(status?.power));
  const evaluateStart = (vm: ProtectedVmView): WaitStep =>
    isStoppedUntilReboot(vm.status?.power)
      ? { tag: "waiting", message: "waiting for the operator" }
      : offerPower(vm, vm.spec?.runState === "Paused" ? "pause" : "start").evaluate(vm);
  return {
    patches: requested.map((vm) => ({ vm, patch: { metadata: { uid: vm.metadata.uid, annotations } } })),
    evaluate: (current) => evaluateAll(awaited, current, evaluateStart, "started"),
  };
}

/** A failure is reported last, so that one VM does not end the wait for the others. */
function evaluateAll(
  awaited: readonly ProtectedVmView[],
  current: readonly ProtectedVmView[],
  evaluate: (vm: ProtectedVmView) => WaitStep,
  outcome: string,
): WaitStep {
  const keys = new Set(awaited.map(formatObjectName));
  const steps = current
    .filter((vm) => keys.has(formatObjectName(vm)))
    .map((vm) => ({ key: formatObjectName(vm), ...evaluate(vm) }));
  const done = steps.filter(({ tag }) => tag === "done");
  const next = steps.find(({ tag }) => tag === "waiting") ?? steps.find(({ tag }) => tag === "refused");
  return next === undefined
    ? { tag: "done", message: `${countVms(done)} ${outcome}` }
    : { tag: next.tag, message: `${done.length} of ${countVms(steps)} ${outcome}; ${next.key}: ${next.message}` };
}
