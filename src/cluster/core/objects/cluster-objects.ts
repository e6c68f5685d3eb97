/**
 * Types for the fields that the operator reads from Kubernetes, KubeVirt and CDI objects. Fields that a server may omit
 * are optional.
 *
 * The operator caches only these fields (cache-transforms.ts fails to compile if it misses one), so a planner that
 * needs another field must declare it here first.
 */
import type { GuestPair } from "../../../api/guest-pair.ts";
import type { ObjectMeta } from "../../../api/object-meta.ts";
import type { Json } from "../../../lib/json-merge.ts";
import type { InstanceSummary } from "./instance-summary.ts";

export type ClusterObject = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: ObjectMeta;
  readonly spec?: Json | undefined;
};

/** An object without its spec. */
type ObjectHead = Omit<ClusterObject, "spec">;

/** The caches keep only the condition Ready of nodes and pods, and the problems of nodes (node-problems.ts). */
type ReadyCondition = {
  readonly type: string;
  readonly status: string;
  readonly lastTransitionTime?: string | null | undefined;
  /** Cached only as far as it reports a node's shutdown. */
  readonly message?: string | undefined;
};

export type Taint = { readonly key: string; readonly value?: string | undefined; readonly effect: string };

export type ClusterNode = ObjectHead & {
  readonly spec?:
    { readonly unschedulable?: boolean | undefined; readonly taints?: readonly Taint[] | undefined } | undefined;
  readonly status?: {
    readonly conditions?: readonly ReadyCondition[] | undefined;
    readonly addresses?: readonly { readonly type: string; readonly address: string }[] | undefined;
    readonly allocatable?: Readonly<Record<string, string>> | undefined;
    readonly nodeInfo?: { readonly bootID?: string | undefined } | undefined;
  };
};

export type Pod = ObjectHead & {
  readonly spec?: { readonly nodeName?: string | undefined } | undefined;
  readonly status?: {
    readonly conditions?: readonly ReadyCondition[] | undefined;
    readonly initContainerStatuses?: readonly ContainerStatus[] | undefined;
    readonly containerStatuses?:
      | readonly {
          /** True once its startup probe has succeeded. */
          readonly started?: boolean | undefined;
          readonly state?: { readonly running?: { readonly startedAt?: string } | undefined } | undefined;
        }[]
      | undefined;
  };
};

export type ContainerStatus = {
  readonly name: string;
  readonly state?:
    | {
        readonly waiting?: { readonly reason?: string | undefined; readonly message?: string | undefined } | undefined;
        readonly terminated?:
          | {
              readonly exitCode: number;
              readonly reason?: string | undefined;
              readonly message?: string | undefined;
              readonly finishedAt?: string | null | undefined;
            }
          | undefined;
      }
    | undefined;
};

/** The pod that KubeVirt runs an instance in. It has the labels of the instance. */
export type LauncherPod = ObjectHead & {
  /** The kubelet's latest event about the pod's sandbox or volumes. */
  readonly warning?: string | undefined;
  readonly status?: {
    readonly podIP?: string | undefined;
    readonly initContainerStatuses?: readonly ContainerStatus[] | undefined;
    readonly containerStatuses?: readonly ContainerStatus[] | undefined;
    readonly reason?: string | undefined;
    readonly message?: string | undefined;
  };
};

/** Cached in full, except for the status. */
export type VirtualMachine = ClusterObject & {
  readonly status?: {
    /** The generation that KubeVirt has read last, while the VirtualMachine had an instance. */
    readonly desiredGeneration?: number | undefined;
    /** The strategy that KubeVirt has read last. */
    readonly runStrategy?: string | undefined;
    /** Pending requests of virtctl. */
    readonly stateChangeRequests?:
      readonly { readonly action: string; readonly uid?: string | undefined }[] | undefined;
    /** The revisions of its instance type and preference. */
    readonly instancetypeRef?: Json | undefined;
    readonly preferenceRef?: Json | undefined;
    readonly changedBlockTracking?: { readonly state?: string | undefined } | undefined;
    /** Only RestartRequired and Failure are kept. */
    readonly conditions?:
      readonly { readonly type: string; readonly status: string; readonly message?: string | undefined }[] | undefined;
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

export type VmiInterface = {
  /** The name of the network; absent for an interface that only the guest knows. */
  readonly name?: string | undefined;
  readonly ipAddress?: string | undefined;
  /** The source of this information, such as `domain, guest-agent`. */
  readonly infoSource?: string | undefined;
};

export type Vmi = ObjectHead & {
  /** Set only for a VMI that is not a side of a guest. */
  readonly outline?: InstanceSummary | undefined;
  /** The guest's memory; cached only for protected guests. */
  readonly memoryBytes?: number | undefined;
  /** Only networks, volumes on claims, tolerations and the grace period are cached, and only for protected guests. */
  readonly spec?: Json | undefined;
  readonly status?: {
    /** Cached only for protected guests, and only with an address that can be probed. */
    readonly interfaces?: readonly VmiInterface[] | undefined;
    readonly phase?: string | undefined;
    readonly nodeName?: string | undefined;
    /** The node of each pod that the instance owns, by the pod's uid; empty until the pod is scheduled. */
    readonly activePods?: Readonly<Record<string, string>> | undefined;
    readonly evacuationNodeName?: string | undefined;
    readonly launcherContainerImageVersion?: string | undefined;
    /** `frozen` while the agent in the guest has its file systems frozen; absent once they are thawed. */
    readonly fsFreezeStatus?: string | undefined;
    readonly topologyHints?: { readonly tscFrequency?: number | undefined } | undefined;
    readonly conditions?: readonly VmiCondition[] | undefined;
  };
};

export type Claim = ObjectHead & {
  readonly spec?:
    | {
        readonly volumeMode?: string | undefined;
        readonly storageClassName?: string | undefined;
        readonly volumeName?: string | undefined;
        readonly resources?: Json | undefined;
      }
    | undefined;
  readonly status?: {
    readonly phase?: string | undefined;
    readonly capacity?: Readonly<Record<string, string>> | undefined;
  };
};

/** A PersistentVolume. */
export type Volume = ObjectHead & { readonly spec?: { readonly nodeAffinity?: Json | undefined } | undefined };

export type StorageClass = ObjectHead & {
  readonly provisioner?: string | undefined;
  readonly allowVolumeExpansion?: boolean | undefined;
};

export type DataVolume = ObjectHead & {
  readonly status?: {
    readonly phase?: string | undefined;
    /** Number of importer pod failures. */
    readonly restartCount?: number | undefined;
  };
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
