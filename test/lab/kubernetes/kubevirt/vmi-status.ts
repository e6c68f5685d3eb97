/** The status of a VMI as virt-controller and virt-handler write it together; pure. */
import type { DomainReport } from "./domain-report.ts";
import type { Condition, ObjectMeta, Vmi, VmiPhase, VmiStatus } from "./vmi.ts";

export type LauncherPod = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: ObjectMeta;
  readonly spec: {
    readonly nodeName?: string;
    readonly containers?: readonly { readonly name: string; readonly image: string }[];
  };
  readonly status?: {
    readonly phase?: string;
    readonly podIP?: string;
    readonly conditions?: readonly Condition[];
    readonly containerStatuses?: readonly { readonly name: string; readonly state?: { readonly running?: object } }[];
  };
};

export type ClaimInfo = {
  readonly claimName: string;
  readonly requests: Readonly<Record<string, string>>;
  readonly volumeMode: string;
};

export type ObservedVmi = {
  readonly vmi: Vmi;
  readonly pod: LauncherPod | undefined;
  /** The launcher's last report. */
  readonly report: DomainReport | undefined;
  /** Why the last sync failed. */
  readonly error: string | undefined;
  /** Claims by volume name. */
  readonly claims: ReadonlyMap<string, ClaimInfo>;
  readonly now: string;
};

export const outdatedLabel = "kubevirt.io/outdatedLauncherImage";
const nodeNameLabel = "kubevirt.io/nodeName";

export const isFinal = ({ status }: Vmi): boolean => status?.phase === "Succeeded" || status?.phase === "Failed";

export const isPodFinished = ({ status }: LauncherPod): boolean =>
  status?.phase === "Succeeded" || status?.phase === "Failed";

export const isComputeRunning = ({ status }: LauncherPod): boolean =>
  status?.phase === "Running" &&
  (status.containerStatuses ?? []).some(({ name, state }) => name === "compute" && state?.running !== undefined);

const isDomainUp = (report: DomainReport | undefined): boolean =>
  report !== undefined && report.state !== "none" && report.state !== "ended";

/** A VMI keeps its phase when its node is lost. Only a finished or deleted pod ends it. */
export function decidePhase({ vmi, pod, report }: ObservedVmi): VmiPhase {
  const before = vmi.status?.phase ?? "Pending";
  if (isFinal(vmi)) {
    return before;
  }
  if (pod === undefined) {
    return before === "Pending" ? "Pending" : "Failed";
  }
  if (report?.state === "ended") {
    return report.reason === "Shutdown" || report.reason === "Destroyed" ? "Succeeded" : "Failed";
  }
  return isPodFinished(pod)
    ? pod.status?.phase === "Succeeded"
      ? "Succeeded"
      : "Failed"
    : decideLivePhase(before, pod, report);
}

/** The phase never regresses, because the launcher may merely be unreachable. */
function decideLivePhase(before: VmiPhase, pod: LauncherPod, report: DomainReport | undefined): VmiPhase {
  if (isDomainUp(report) || before === "Running") {
    return "Running";
  }
  return isComputeRunning(pod) || before === "Scheduled" ? "Scheduled" : "Scheduling";
}

export function planVmiStatus(observed: ObservedVmi): VmiStatus {
  const { vmi, pod, claims } = observed;
  const phase = decidePhase(observed);
  const nodeName = pod?.spec.nodeName;
  const isPlaced = nodeName !== undefined && phase !== "Scheduling" && phase !== "Pending";
  return {
    ...Object.fromEntries(Object.entries(vmi.status ?? {}).filter(([key]) => key !== "fsFreezeStatus")),
    ...describeFreeze(observed),
    phase,
    ...(isPlaced ? { nodeName, runtimeUser: 107 } : {}),
    ...(pod !== undefined && nodeName !== undefined ? { activePods: { [pod.metadata.uid]: nodeName } } : {}),
    conditions: planConditions(observed, phase),
    ...(claims.size === 0 ? {} : { volumeStatus: planVolumeStatus(observed) }),
    ...(phase === "Running" ? { interfaces: listInterfaces(observed) } : {}),
    ...describeMachine(observed),
    ...describeLauncher(pod),
  };
}

const describeFreeze = ({ report }: ObservedVmi): object =>
  report?.isFrozen === true ? { fsFreezeStatus: "frozen" } : {};

function describeLauncher(pod: LauncherPod | undefined): object {
  const image = pod?.spec.containers?.find(({ name }) => name === "compute")?.image;
  return image === undefined ? {} : { launcherContainerImageVersion: image };
}

/** `launcherImage` is the image that new pods get. */
export function planVmiLabels({ metadata }: Vmi, status: VmiStatus, launcherImage: string): Record<string, string> {
  const { nodeName, launcherContainerImageVersion: own = launcherImage } = status;
  return {
    ...Object.fromEntries(Object.entries(metadata.labels ?? {}).filter(([key]) => key !== outdatedLabel)),
    ...(nodeName === undefined ? {} : { [nodeNameLabel]: nodeName }),
    ...(own === launcherImage ? {} : { [outdatedLabel]: "" }),
  };
}

/** As virt-controller's syncPausedConditionToPod: a pod is also Ready before its domain starts, and after it has ended. */
export const decideUnpausedGate = ({ conditions = [] }: VmiStatus): "True" | "False" =>
  conditions.some(({ type }) => type === "Paused") ? "False" : "True";

const describeMachine = ({ report }: ObservedVmi): object =>
  report?.choices === undefined ? {} : { machine: { type: report.choices.machineType } };

/** Keeps the previous address while the launcher is unreachable. */
function findMac({ vmi, report }: ObservedVmi, name: string, index: number): string | undefined {
  const before = vmi.status?.interfaces?.[index] as { readonly mac?: string } | undefined;
  return report?.choices?.macs[name] ?? before?.mac;
}

function planVolumeStatus({ claims }: ObservedVmi): object[] {
  return [...claims].map(([name, info]) => ({ name, target: "", persistentVolumeClaimInfo: info }));
}

function listInterfaces(observed: ObservedVmi): object[] {
  const { networks = [], domain } = observed.vmi.spec;
  return (domain.devices.interfaces ?? []).map(({ name, macAddress, state }, index) => {
    const isPodNetwork = networks.find((network) => network.name === name)?.multus === undefined;
    const agentAddress = isPodNetwork ? undefined : findAgentAddress(observed, index);
    const ipAddress = isPodNetwork ? observed.pod?.status?.podIP : agentAddress;
    const mac = macAddress ?? findMac(observed, name, index);
    return {
      name,
      infoSource: agentAddress === undefined ? "domain" : "domain, guest-agent",
      linkState: state ?? "up",
      ...(mac === undefined ? {} : { mac }),
      ...(ipAddress === undefined ? {} : { ipAddress, ipAddresses: [ipAddress] }),
    };
  });
}

/**
 * The address that a guest agent would report of an interface. The lab's guests take theirs from the kernel's arguments, so it is
 * read there. An instance that has never run, such as a standby, has no agent that could answer.
 */
function findAgentAddress({ vmi, report }: ObservedVmi, index: number): string | undefined {
  const before = vmi.status?.interfaces?.[index] as { readonly ipAddress?: string } | undefined;
  if (report?.state !== "running") {
    return before?.ipAddress;
  }
  const argument = new RegExp(`twinrun[.]ip${index === 0 ? "" : index}=([0-9.]+)`);
  return argument.exec(vmi.spec.domain.firmware?.kernelBoot?.kernelArgs ?? "")?.[1];
}

type DesiredCondition = Pick<Condition, "type" | "status" | "reason" | "message">;

function planConditions(observed: ObservedVmi, phase: VmiPhase): Condition[] {
  const desired = [
    decideReady(observed, phase),
    decideScheduled(observed),
    decidePaused(observed, phase),
    decideSynchronized(observed),
  ];
  return desired.flatMap((condition) => (condition === undefined ? [] : [withTransitionTime(observed, condition)]));
}

/** The pod's own readiness, which waits for the guest to be unpaused (a readiness gate). */
function decideReady({ pod }: ObservedVmi, phase: VmiPhase): DesiredCondition {
  if (phase !== "Running") {
    return {
      type: "Ready",
      status: "False",
      reason: "GuestNotRunning",
      message: "Guest VM is not reported as running",
    };
  }
  const ready = pod?.status?.conditions?.find(({ type }) => type === "Ready");
  return ready?.status === "True"
    ? { type: "Ready", status: "True" }
    : { type: "Ready", status: "False", reason: ready?.reason ?? "PodNotReady", message: ready?.message ?? "" };
}

function decideScheduled({ pod }: ObservedVmi): DesiredCondition | undefined {
  const scheduled = pod?.status?.conditions?.find(({ type }) => type === "PodScheduled");
  return scheduled?.status === "False"
    ? { type: "PodScheduled", status: "False", reason: scheduled.reason ?? "", message: scheduled.message ?? "" }
    : undefined;
}

/** Only these libvirt reasons produce a condition; a QMP `stop` gives `unknown`. */
const pauses: Readonly<Record<string, readonly [reason: string, message: string]>> = {
  user: ["PausedByUser", "VMI was paused by user"],
  "starting up": ["PausedByUser", "VMI was paused by user"],
  "I/O error": ["PausedIOError", "VMI was paused, low-level IO error detected"],
};

function decidePaused({ report }: ObservedVmi, phase: VmiPhase): DesiredCondition | undefined {
  const [reason, message] = pauses[report?.reason ?? ""] ?? [];
  return phase === "Running" && report?.state === "paused" && reason !== undefined && message !== undefined
    ? { type: "Paused", status: "True", reason, message }
    : undefined;
}

function decideSynchronized({ error }: ObservedVmi): DesiredCondition | undefined {
  return error === undefined
    ? undefined
    : { type: "Synchronized", status: "False", reason: "Synchronizing with the Domain failed.", message: error };
}

/** lastTransitionTime changes only with the status. */
function withTransitionTime({ vmi, now }: ObservedVmi, desired: DesiredCondition): Condition {
  const before = vmi.status?.conditions?.find(({ type }) => type === desired.type);
  const lastTransitionTime = before?.status === desired.status ? (before.lastTransitionTime ?? now) : now;
  return { lastTransitionTime, ...desired };
}
