/** VMI start failures, read from the launcher pod's status. KubeVirt itself reports only image pull errors. */
import { CREATED_BY_LABEL } from "../../../api/vmi-contract.ts";
import type { PairSide } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { type ContainerStatus, findCondition, type LauncherPod, type Vmi } from "../objects/cluster-objects.ts";

export type StartFailure = {
  readonly message: string;
  /** Exit time of a container that failed to start. Undefined if the kubelet is retrying or QEMU may have run. */
  readonly failedAtMs: number | undefined;
};

/** The reasons for which every container waits at first. */
const USUAL_REASONS = ["PodInitializing", "ContainerCreating"];
/** The container's process never ran. */
const START_REASONS = ["StartError", "ContainerCannotRun"];
/** The kubelet has rejected the pod. */
const REJECTION = /^(OutOf.+|UnexpectedAdmissionError|TopologyAffinityError|SMTAlignmentError|NodeAffinity)$/;

/** The first failure in the order in which containers are started; undefined if there is none. */
export function findStartFailure(launchers: readonly LauncherPod[], { metadata }: Vmi): StartFailure | undefined {
  const pod = launchers.find((launcher) => launcher.metadata.labels?.[CREATED_BY_LABEL] === metadata.uid);
  const { initContainerStatuses = [], containerStatuses = [] } = pod?.status ?? {};
  const failures = [
    pod && readRejection(pod),
    ...initContainerStatuses.map((container) => readFailure(container, true)),
    ...containerStatuses.map((container) => readFailure(container, false)),
    readWarning(pod?.warning, [...initContainerStatuses, ...containerStatuses]),
  ];
  return failures.find((failure) => failure !== undefined);
}

/** The pod's age counts, so that an old pod that is rejected after its node's reboot is replaced at once. */
function readRejection({ metadata, status }: LauncherPod): StartFailure | undefined {
  const { reason = "", message = "" } = status ?? {};
  return REJECTION.test(reason)
    ? { message: `its pod: ${reason}: ${message}`, failedAtMs: Date.parse(metadata.creationTimestamp ?? "") || 0 }
    : undefined;
}

/** An event outlives its cause. Once a container has started, the sandbox and the volumes are there. */
const readWarning = (warning: string | undefined, containers: readonly ContainerStatus[]): StartFailure | undefined =>
  warning !== undefined && containers.every(({ state }) => state?.waiting !== undefined)
    ? { message: `its pod: ${warning}`, failedAtMs: undefined }
    : undefined;

function readFailure({ name, state }: ContainerStatus, isInit: boolean): StartFailure | undefined {
  const { waiting, terminated } = state ?? {};
  if (terminated !== undefined && terminated.exitCode !== 0) {
    return readTermination(name, terminated, isInit);
  }
  const { reason = "", message = "" } = waiting ?? {};
  return reason === "" || USUAL_REASONS.includes(reason)
    ? undefined
    : { message: formatContainerError(name, reason, message), failedAtMs: undefined };
}

type Termination = NonNullable<NonNullable<ContainerStatus["state"]>["terminated"]>;

function readTermination(
  name: string,
  { exitCode, reason = "Error", message, finishedAt }: Termination,
  isInit: boolean,
): StartFailure {
  const hasNeverWorked = isInit || START_REASONS.includes(reason);
  return {
    message: formatContainerError(name, reason, message ?? `it exited with status ${exitCode}`),
    failedAtMs: hasNeverWorked ? Date.parse(finishedAt ?? "") || 0 : undefined,
  };
}

const formatContainerError = (name: string, reason: string, message: string): string =>
  `container ${name} of its pod: ${[reason, message.trim()].filter((part) => part !== "").join(": ")}`;

export function findInstanceError({ launchers }: Observed<"launchers">, { vmi, node }: PairSide): string | undefined {
  if (vmi === undefined) {
    return undefined;
  }
  const failed = [findCondition(vmi, "Synchronized"), findCondition(vmi, "PodScheduled")].find(
    (each) => each?.status === "False",
  );
  const message = (failed ?? findStartFailure(launchers, vmi))?.message;
  return message === undefined ? undefined : `the replica on ${node}: ${message}`;
}
