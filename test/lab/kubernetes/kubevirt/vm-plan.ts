/** VirtualMachine planning: the VMI action for the run strategy, and the VM's status; pure. */
import { kubevirtUuidOf } from "../../../../src/api/guest-names.ts";
import { isFinal } from "./vmi-status.ts";
import { isHotpluggable, type Condition, type ObjectMeta, type Vmi, type VmiSpec } from "./vmi.ts";

export type StateChangeRequest = { readonly action: "Start" | "Stop"; readonly uid?: string };

export type Vm = {
  readonly apiVersion: "kubevirt.io/v1";
  readonly kind: "VirtualMachine";
  readonly metadata: ObjectMeta;
  readonly spec: {
    readonly runStrategy?: "Always" | "Halted" | "Manual" | "RerunOnFailure" | "Once";
    readonly running?: boolean;
    readonly template: { readonly metadata?: Partial<ObjectMeta>; readonly spec: VmiSpec };
    readonly dataVolumeTemplates?: readonly { readonly metadata: Partial<ObjectMeta>; readonly spec: object }[];
  };
  readonly status?: {
    readonly stateChangeRequests?: readonly StateChangeRequest[];
    readonly conditions?: readonly Condition[];
    readonly [other: string]: unknown;
  };
};

export type VmPlan = {
  readonly action: "none" | "createVmi" | "removeVmi";
  /** Pending requests. */
  readonly requests: readonly StateChangeRequest[];
};

export function planVm(vm: Vm, vmi: Vmi | undefined): VmPlan {
  const [request, ...later] = vm.status?.stateChangeRequests ?? [];
  if (request !== undefined) {
    return planRequest(request, later, vmi);
  }
  const exists = vmi !== undefined;
  const isFinished = exists && isFinal(vmi);
  switch (strategyOf(vm)) {
    case "Always":
      return plan(isFinished ? "removeVmi" : exists ? "none" : "createVmi");
    case "RerunOnFailure":
      return plan(isFinished && vmi.status?.phase === "Failed" ? "removeVmi" : exists ? "none" : "createVmi");
    case "Once":
      return plan(exists ? "none" : "createVmi");
    case "Halted":
      return plan(exists ? "removeVmi" : "none");
    case "Manual":
      return plan("none");
  }
}

const plan = (action: VmPlan["action"]): VmPlan => ({ action, requests: [] });

/** A request stays queued until its effect is observed. */
function planRequest(request: StateChangeRequest, later: readonly StateChangeRequest[], vmi: Vmi | undefined): VmPlan {
  if (request.action === "Stop") {
    const isGone = vmi === undefined || (request.uid !== undefined && request.uid !== vmi.metadata.uid);
    return isGone ? { action: "none", requests: later } : { action: "removeVmi", requests: [request, ...later] };
  }
  if (vmi === undefined) {
    return { action: "createVmi", requests: [request, ...later] };
  }
  return isFinal(vmi) ? { action: "removeVmi", requests: [request, ...later] } : { action: "none", requests: later };
}

export function strategyOf({ spec }: Vm): "Always" | "Halted" | "Manual" | "RerunOnFailure" | "Once" {
  return spec.runStrategy ?? (spec.running === true ? "Always" : "Halted");
}

export function planVmStatus(vm: Vm, vmi: Vmi | undefined, requests: readonly StateChangeRequest[]): object {
  const conditions = (vmi?.status?.conditions ?? []).filter(({ type }) => type === "Ready" || type === "Paused");
  const isReady = conditions.some(({ type, status }) => type === "Ready" && status === "True");
  const missingCondition: Condition = {
    type: "Ready",
    status: "False",
    reason: "VMINotExists",
    message: "VMI does not exist",
    lastTransitionTime: vm.metadata.creationTimestamp ?? null,
  };
  return {
    ...vm.status,
    created: vmi !== undefined,
    ready: isReady,
    printableStatus: printableStatusOf(vmi),
    runStrategy: strategyOf(vm),
    observedGeneration: vm.metadata.generation,
    desiredGeneration: vm.metadata.generation,
    stateChangeRequests: requests.length === 0 ? undefined : requests,
    conditions: conditions.length === 0 ? [missingCondition] : conditions,
  };
}

function printableStatusOf(vmi: Vmi | undefined): string {
  if (vmi === undefined || isFinal(vmi)) {
    return "Stopped";
  }
  if (vmi.metadata.deletionTimestamp !== undefined) {
    return "Stopping";
  }
  if (vmi.status?.conditions?.some(({ type, status }) => type === "Paused" && status === "True") === true) {
    return "Paused";
  }
  return vmi.status?.phase === "Running" ? "Running" : "Starting";
}

/**
 * Returns a running VMI's spec with the hotpluggable volumes newly added to its VM, as with KubeVirt's
 * DeclarativeHotplugVolumes gate, or undefined if there are none. Unplugging is not supported.
 */
export function planHotplug({ spec: { template } }: Vm, { spec, status }: Vmi): VmiSpec | undefined {
  const { volumes = [], domain } = spec;
  const added = (template.spec.volumes ?? []).filter(
    (volume) => isHotpluggable(volume) && !volumes.some(({ name }) => name === volume.name),
  );
  if (added.length === 0 || status?.phase !== "Running") {
    return undefined;
  }
  const { disks = [] } = template.spec.domain.devices;
  const newDisks = disks.filter((disk) => added.some(({ name }) => name === disk.name));
  const devices = { ...domain.devices, disks: [...(domain.devices.disks ?? []), ...newDisks] };
  return { ...spec, volumes: [...volumes, ...added], domain: { ...domain, devices } };
}

/** Builds a VMI from the VM's name, template and KubeVirt-assigned firmware identity. */
export function planInstance({ apiVersion, kind, metadata, spec: { template } }: Vm): object {
  return {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachineInstance",
    metadata: {
      name: metadata.name,
      namespace: metadata.namespace,
      labels: template.metadata?.labels,
      annotations: template.metadata?.annotations,
      finalizers: ["kubevirt.io/foregroundDeleteVirtualMachine"],
      ownerReferences: [
        { apiVersion, kind, name: metadata.name, uid: metadata.uid, controller: true, blockOwnerDeletion: true },
      ],
    },
    spec: {
      ...template.spec,
      domain: {
        ...template.spec.domain,
        firmware: { uuid: kubevirtUuidOf(metadata.name), serial: metadata.uid, ...template.spec.domain.firmware },
      },
    },
  };
}

type CommandPatch =
  | { readonly spec: Pick<Vm["spec"], "runStrategy"> }
  | { readonly status: { readonly stateChangeRequests: readonly StateChangeRequest[] } };

/** What virt-api writes for start, stop and restart (pkg/virt-api/rest/lifecycle.go); undefined for a conflict. */
export function planVmCommand(verb: string, vm: Vm, vmi: Vmi | undefined): CommandPatch | undefined {
  const isUp = vmi !== undefined && !isFinal(vmi);
  const stop: readonly StateChangeRequest[] = vmi === undefined ? [] : [{ action: "Stop", uid: vmi.metadata.uid }];
  const restart: CommandPatch = { status: { stateChangeRequests: [...stop, { action: "Start" }] } };
  switch (`${verb} ${strategyOf(vm).replace("RerunOnFailure", "Manual")}`) {
    case "start Halted":
      return isUp ? undefined : { spec: { runStrategy: "Always" } };
    case "start Manual":
      return isUp ? undefined : restart;
    case "stop Always":
    case "stop Once":
      return { spec: { runStrategy: "Halted" } };
    case "stop Manual":
      return isUp ? { status: { stateChangeRequests: stop } } : undefined;
    case "restart Always":
    case "restart Manual":
      return vmi === undefined ? undefined : restart;
    default:
      return undefined;
  }
}
