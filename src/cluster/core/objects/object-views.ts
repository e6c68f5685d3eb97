/**
 * Types for the object fields that the CLI and the console display. Fields that an API server may omit are optional, so
 * that views tolerate older and newer objects.
 */
import type { V1KubeVirtSpec, V1KubeVirtStatus } from "@kubevirt-ui-ext/kubevirt-api/kubevirt";
import type { DrPolicy, DrPolicyStatus } from "../../../api/dr-policy.ts";
import type { ObjectMeta } from "../../../api/object-meta.ts";
import type { SplitSitePair, SplitSitePairStatus } from "../../../api/split-site-pair.ts";
import type { Json } from "../../../lib/json-merge.ts";
import type { ClusterObject, Taint } from "./cluster-objects.ts";
import type { UsageSample } from "../../../api/usage-history.ts";
import type { Validated } from "../../../api/kube-types.ts";

/** The fields that every object has. */
export type ObjectHead = Omit<ClusterObject, "spec">;

export type KubeCondition = {
  readonly type: string;
  readonly status: string;
  readonly reason?: string;
  readonly message?: string;
  readonly lastTransitionTime?: string;
};

export type Node = ObjectHead & {
  readonly spec?: { readonly unschedulable?: boolean; readonly taints?: readonly Taint[] };
  readonly status?: {
    readonly conditions?: readonly KubeCondition[];
    readonly capacity?: Readonly<Record<string, string>>;
    readonly allocatable?: Readonly<Record<string, string>>;
    readonly nodeInfo?: {
      readonly kernelVersion?: string;
      readonly architecture?: string;
      readonly osImage?: string;
      readonly bootID?: string;
    };
    readonly addresses?: readonly { readonly type: string; readonly address: string }[];
  };
};

export type SplitSitePairView = ObjectHead & {
  readonly spec?: Partial<SplitSitePair["spec"]>;
  readonly status?: Partial<SplitSitePairStatus>;
};

export type DrPolicyView = ObjectHead & {
  readonly spec?: Partial<DrPolicy["spec"]>;
  readonly status?: Partial<DrPolicyStatus>;
};

export type ServiceAccount = ObjectHead & { readonly imagePullSecrets?: readonly { readonly name?: string }[] };

export type KubeVirt = ObjectHead & {
  readonly spec?: Validated<V1KubeVirtSpec>;
  readonly status?: Validated<V1KubeVirtStatus>;
};

export type VmiView = ObjectHead & {
  readonly spec?: Json;
  readonly status?: {
    readonly phase?: string;
    readonly nodeName?: string;
    readonly conditions?: readonly KubeCondition[];
  };
};

export type VirtualMachineView = ObjectHead & {
  readonly spec?: {
    readonly runStrategy?: string;
    readonly running?: boolean;
    readonly dataVolumeTemplates?: readonly { readonly metadata?: { readonly name?: string } }[];
    readonly template?: { readonly metadata?: Pick<ObjectMeta, "labels" | "annotations">; readonly spec?: Json };
  };
  readonly status?: {
    readonly printableStatus?: string;
    readonly created?: boolean;
    readonly ready?: boolean;
    readonly conditions?: readonly KubeCondition[];
  };
};

/** events.k8s.io/v1. Older recorders use the deprecated fields. */
export type KubeEvent = ObjectHead & {
  readonly eventTime?: string | null;
  readonly reason?: string;
  readonly note?: string;
  readonly type?: string;
  readonly action?: string;
  readonly reportingController?: string;
  readonly regarding?: {
    readonly kind?: string;
    readonly namespace?: string;
    readonly name?: string;
    readonly uid?: string;
  };
  readonly series?: { readonly count?: number; readonly lastObservedTime?: string };
  readonly deprecatedCount?: number;
  readonly deprecatedFirstTimestamp?: string | null;
  readonly deprecatedLastTimestamp?: string | null;
};

/** Returns the time of the last occurrence. Older recorders store it in other fields. */
export function findEventTime(event: KubeEvent): string | undefined {
  const times = [
    event.series?.lastObservedTime,
    event.deprecatedLastTimestamp,
    event.eventTime,
    event.deprecatedFirstTimestamp,
    event.metadata.creationTimestamp,
  ];
  return times.find((time) => typeof time === "string" && time !== "") ?? undefined;
}

export const countOccurrences = ({ series, deprecatedCount }: KubeEvent): number =>
  series?.count ?? deprecatedCount ?? 1;

/** Oldest first. */
export function sortEvents(events: readonly KubeEvent[]): readonly KubeEvent[] {
  const at = (event: KubeEvent): number => Date.parse(findEventTime(event) ?? "") || 0;
  return events.toSorted(
    (left, right) => at(left) - at(right) || left.metadata.name.localeCompare(right.metadata.name),
  );
}

export type UsageHistoryView = ObjectHead & {
  readonly spec?: { readonly protectedVmUid?: string };
  readonly status?: { readonly samples?: readonly UsageSample[] };
};
