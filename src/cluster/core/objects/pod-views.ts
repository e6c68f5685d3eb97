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

export type PodView = Omit<ClusterObject, "spec"> & {
  readonly spec?: {
    readonly nodeName?: string;
    readonly containers?: readonly Container[];
    readonly initContainers?: readonly Container[];
    readonly volumes?: readonly Json[];
  };
  readonly status?: {
    readonly phase?: string;
    readonly conditions?: readonly KubeCondition[];
    readonly initContainerStatuses?: readonly ContainerStatus[];
    readonly containerStatuses?: readonly {
      readonly name: string;
      readonly restartCount?: number;
      readonly state?: { readonly running?: { readonly startedAt?: string } };
    }[];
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
    readonly readyReplicas?: number;
    readonly numberReady?: number;
    readonly desiredNumberScheduled?: number;
  };
};
