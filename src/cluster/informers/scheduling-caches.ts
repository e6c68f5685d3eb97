/** Caches of what decides on a pod's node besides the nodes: other pods, the labels of namespaces, and KubeVirt's settings. */
import { readText } from "../../lib/json-merge.ts";
import type { ListScope } from "../../platform/kube/cluster.ts";
import { kindOf, type ResourceKind } from "../../platform/kube/kube-object.ts";
import type { Reflector } from "../../platform/kube/reflector.ts";
import type { KubeVirt } from "../core/objects/object-views.ts";
import type { Labels } from "../core/objects/placement-rule.ts";
import { SCHEDULED_PODS, type ScheduledPod, type SchedulingFacts } from "../core/objects/pod-topology.ts";
import { type RawObject, trimScheduledPod } from "./cache-transforms.ts";

type OpenCache = <Cached>(config: {
  readonly kind: ResourceKind;
  readonly scope?: ListScope;
  readonly isOptional?: boolean;
  readonly transform: (object: RawObject) => Cached;
}) => Reflector<RawObject, Cached>;

/** Their changes enqueue nothing, because a VM that waits for a node is rechecked anyway. */
export class SchedulingCaches implements SchedulingFacts {
  readonly #pods: Reflector<RawObject, ScheduledPod>;
  readonly #kubevirts: Reflector<RawObject, KubeVirt>;
  readonly namespaces: Reflector<RawObject, { readonly labels: Labels; readonly isTerminating: boolean }>;

  constructor(open: OpenCache) {
    const scope = { fieldSelector: SCHEDULED_PODS };
    this.#pods = open({ kind: kindOf("v1", "Pod"), scope, transform: trimScheduledPod });
    this.#kubevirts = open<KubeVirt>({
      kind: kindOf("kubevirt.io/v1", "KubeVirt"),
      isOptional: true,
      transform: ({ apiVersion, kind, metadata: { name }, spec = {}, ...rest }) => ({
        apiVersion,
        kind,
        metadata: { name },
        spec,
        status: { observedDeploymentID: readText(rest, "status", "observedDeploymentID") ?? "" },
      }),
    });
    this.namespaces = open({
      kind: kindOf("v1", "Namespace"),
      transform: ({ metadata }) => ({
        labels: metadata.labels ?? {},
        isTerminating: metadata.deletionTimestamp !== undefined,
      }),
    });
  }

  get pods(): readonly ScheduledPod[] {
    return this.#pods.list();
  }

  get kubevirt(): KubeVirt | undefined {
    return this.#kubevirts.list()[0];
  }

  readonly findNamespaceLabels = (name: string): Labels | undefined => this.namespaces.get(name)?.labels;

  readonly isNamespaceTerminating = (name: string): boolean => this.namespaces.get(name)?.isTerminating === true;
}
