/** Types for the pod and workload fields that the CLI and the console read. */
import type { Json } from "../../../lib/json-merge.ts";
import type { ClusterObject, ContainerStatus } from "./cluster-objects.ts";
import type { KubeCondition } from "./object-views.ts";

export type Container = {
  readonly name: string;
  readonly image?: string;
  readonly args?: readonly string[];
  readonly command?: readonly string[];
};

export type ContainerStatusView = ContainerStatus & {
  readonly ready?: boolean;
  readonly restartCount?: number;
  readonly state?: { readonly running?: { readonly startedAt?: string } };
  readonly lastState?: ContainerStatus["state"];
};

export type PodView = Omit<ClusterObject, "spec"> & {
  readonly spec?: {
    readonly nodeName?: string;
    readonly restartPolicy?: string;
    readonly containers?: readonly Container[];
    readonly initContainers?: readonly Container[];
    readonly volumes?: readonly Json[];
  };
  readonly status?: {
    readonly phase?: string;
    readonly conditions?: readonly KubeCondition[];
    readonly message?: string;
    readonly initContainerStatuses?: readonly ContainerStatusView[];
    readonly containerStatuses?: readonly ContainerStatusView[];
  };
};

/** A Deployment, StatefulSet or DaemonSet. */
export type Workload = Omit<ClusterObject, "spec"> & {
  readonly spec?: {
    readonly replicas?: number;
    readonly template?: {
      readonly spec?: {
        readonly containers?: readonly Container[];
        readonly imagePullSecrets?: readonly { readonly name?: string }[];
      };
    };
  };
  readonly status?: {
    readonly observedGeneration?: number;
    readonly conditions?: readonly KubeCondition[];
    readonly updateRevision?: string;
    readonly replicas?: number;
    readonly updatedReplicas?: number;
    readonly updatedNumberScheduled?: number;
    readonly readyReplicas?: number;
    readonly numberReady?: number;
    readonly desiredNumberScheduled?: number;
  };
};
