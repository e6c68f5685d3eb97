/**
 * The fields that the operator reads from Kubernetes, KubeVirt and CDI objects, selected from their published types.
 *
 * The operator caches only these fields (cache-transforms.ts fails to compile if it misses one), so a planner that
 * needs another field must declare it here first.
 */
import type { V1ContainerState } from "@kubernetes/client-node/dist/gen/models/V1ContainerState.js";
import type { V1ContainerStateTerminated } from "@kubernetes/client-node/dist/gen/models/V1ContainerStateTerminated.js";
import type { V1ContainerStatus } from "@kubernetes/client-node/dist/gen/models/V1ContainerStatus.js";
import type { V1NodeCondition } from "@kubernetes/client-node/dist/gen/models/V1NodeCondition.js";
import type { V1NodeSpec } from "@kubernetes/client-node/dist/gen/models/V1NodeSpec.js";
import type { V1NodeStatus } from "@kubernetes/client-node/dist/gen/models/V1NodeStatus.js";
import type { V1PersistentVolumeClaimSpec } from "@kubernetes/client-node/dist/gen/models/V1PersistentVolumeClaimSpec.js";
import type { V1PersistentVolumeClaimStatus } from "@kubernetes/client-node/dist/gen/models/V1PersistentVolumeClaimStatus.js";
import type { V1PersistentVolumeSpec } from "@kubernetes/client-node/dist/gen/models/V1PersistentVolumeSpec.js";
import type { V1PodStatus } from "@kubernetes/client-node/dist/gen/models/V1PodStatus.js";
import type { V1StorageClass } from "@kubernetes/client-node/dist/gen/models/V1StorageClass.js";
import type { V1Taint } from "@kubernetes/client-node/dist/gen/models/V1Taint.js";
import type {
  V1beta1DataVolumeSource,
  V1beta1DataVolumeStatus,
} from "@kubevirt-ui-ext/kubevirt-api/containerized-data-importer";
import type * as kubevirt from "@kubevirt-ui-ext/kubevirt-api/kubevirt";
import type { GuestPair } from "../../../api/guest-pair.ts";
import type { ObjectMeta } from "../../../api/object-meta.ts";
import type { Json } from "../../../lib/json-merge.ts";
import type { InstanceSummary } from "./instance-summary.ts";
import type { Validated, VmSpec, InstanceSpec } from "../../../api/kube-types.ts";

export type ClusterObject = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: ObjectMeta;
  readonly spec?: Json | undefined;
};

/** An object without its spec. */
type ObjectHead = Omit<ClusterObject, "spec">;

/** The caches keep only Ready and the problems of nodes (node-problems.ts), and a message only if it reports a node's shutdown. */
type Conditions = {
  readonly conditions?:
    readonly Validated<V1NodeCondition, "type" | "status" | "lastTransitionTime" | "message">[] | undefined;
};

export type Taint = Validated<V1Taint, "key" | "value" | "effect">;

export type ClusterNode = ObjectHead & {
  readonly spec?: Validated<V1NodeSpec, "unschedulable" | "taints"> | undefined;
  readonly status?: Conditions &
    Validated<V1NodeStatus, "addresses" | "allocatable"> & {
      readonly nodeInfo?: { readonly bootID?: string | undefined } | undefined;
    };
};

export type Pod = ObjectHead & {
  readonly spec?: { readonly nodeName?: string | undefined } | undefined;
  readonly status?: Conditions & {
    readonly initContainerStatuses?: readonly ContainerStatus[] | undefined;
    readonly containerStatuses?: readonly Validated<V1ContainerStatus, "started" | "state">[] | undefined;
  };
};

type Termination = Validated<V1ContainerStateTerminated, "exitCode" | "reason" | "message" | "finishedAt">;
type ContainerState = Validated<V1ContainerState, "waiting"> & { readonly terminated?: Termination | undefined };
export type ContainerStatus = { readonly name: string; readonly state?: ContainerState | undefined };

/** The pod that KubeVirt runs an instance in. It has the labels of the instance. */
export type LauncherPod = ObjectHead & {
  /** The kubelet's latest event about the pod's sandbox or volumes. */
  readonly warning?: string | undefined;
  /** A container has a limit of ephemeral storage, as from a LimitRange. */
  readonly hasStorageLimit?: true | undefined;
  readonly status?: Validated<V1PodStatus, "podIP" | "reason" | "message"> & {
    readonly initContainerStatuses?: readonly ContainerStatus[] | undefined;
    readonly containerStatuses?: readonly ContainerStatus[] | undefined;
  };
};

/** Cached in full, except for the status. Of the conditions, only RestartRequired and Failure are kept. */
export type VirtualMachine = ClusterObject & {
  readonly spec?: VmSpec | undefined;
  readonly status?: Validated<
    kubevirt.V1VirtualMachineStatus,
    "desiredGeneration" | "runStrategy" | "stateChangeRequests" | "instancetypeRef" | "preferenceRef" | "conditions"
  > & {
    readonly changedBlockTracking?: { readonly state?: string | undefined } | undefined;
  };
};

export const VMI_CONDITION_TYPES = ["Ready", "Synchronized", "PodScheduled", "AgentConnected", "Paused"] as const;

export type VmiCondition = {
  readonly type: (typeof VMI_CONDITION_TYPES)[number];
  readonly status: string;
  readonly message?: string | undefined;
  /** Cached only for a PodScheduled that is False. */
  readonly lastTransitionTime?: string | null | undefined;
};

/** An interface that only the guest knows has no name. */
export type VmiInterface = Validated<
  kubevirt.V1VirtualMachineInstanceNetworkInterface,
  "name" | "ipAddress" | "infoSource"
>;

export type Vmi = ObjectHead & {
  /** Set only for a VMI that is not a side of a guest. */
  readonly outline?: InstanceSummary | undefined;
  /** The guest's memory; cached only for protected guests. */
  readonly memoryBytes?: number | undefined;
  /** The memory that the VMI requests; cached only for protected guests. */
  readonly requestedBytes?: number | undefined;
  /** Cached only for protected guests, and of the volumes only those on claims. */
  readonly spec?:
    | Pick<InstanceSpec, "hostname" | "networks" | "volumes" | "tolerations" | "terminationGracePeriodSeconds">
    | undefined;
  readonly status?: Validated<
    kubevirt.V1VirtualMachineInstanceStatus,
    | "phase"
    | "nodeName"
    | "activePods"
    | "evacuationNodeName"
    | "launcherContainerImageVersion"
    | "fsFreezeStatus"
    | "topologyHints"
  > & {
    /** Cached only for protected guests, and only with an address that can be probed. */
    readonly interfaces?: readonly VmiInterface[] | undefined;
    readonly conditions?: readonly VmiCondition[] | undefined;
  };
};

export type Claim = ObjectHead & {
  readonly spec?:
    | Validated<
        V1PersistentVolumeClaimSpec,
        "volumeMode" | "storageClassName" | "volumeName" | "resources" | "dataSource" | "selector"
      >
    | undefined;
  readonly status?: Validated<V1PersistentVolumeClaimStatus, "phase" | "capacity">;
};

/** A PersistentVolume. */
export type Volume = ObjectHead & { readonly spec?: Validated<V1PersistentVolumeSpec, "nodeAffinity"> | undefined };

export type StorageClass = ObjectHead & Partial<Validated<V1StorageClass, "provisioner" | "allowVolumeExpansion">>;

export type DataVolume = ObjectHead & {
  readonly spec?: { readonly source?: Validated<V1beta1DataVolumeSource, "blank"> | undefined } | undefined;
  readonly status?: Validated<V1beta1DataVolumeStatus, "phase" | "restartCount">;
};

export type ObjectName = { readonly namespace: string; readonly name: string };

export const isTerminating = ({ metadata }: { readonly metadata: ObjectMeta }): boolean =>
  metadata.deletionTimestamp !== undefined;

/** True if the VMI is in a terminal phase. */
export const isFinal = ({ status }: Vmi): boolean => status?.phase === "Succeeded" || status?.phase === "Failed";

type WithConditions<Condition> = {
  readonly status?: { readonly conditions?: readonly Condition[] | undefined } | undefined;
};

export function findCondition<Condition extends { readonly type: string }>(
  { status }: WithConditions<Condition>,
  type: NoInfer<Condition["type"]>,
): Condition | undefined {
  return status?.conditions?.find((condition) => condition.type === type);
}

export type PairReport = NonNullable<NonNullable<GuestPair["status"]>["sides"]>[number];

/** On the pods of a DaemonSet: the revision of its template. */
export const REVISION_LABEL = "controller-revision-hash";
export const VERSION_LABEL = "app.kubernetes.io/version";

/** False for a claim that is being deleted, or has lost its volume. */
export const isIntactClaim = (
  claim: ClusterObject & { readonly status?: { readonly phase?: unknown } | undefined },
): boolean => !isTerminating(claim) && claim.status?.phase !== "Lost";
