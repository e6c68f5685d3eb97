/**
 * Capacity checks of an upgrade: for a surge agent next to the current one on each node, and for a pair store that requests more
 * CPU. Both have a critical priority, so the scheduler would preempt other pods for them, possibly both sides of a guest.
 */
import { parseQuantity } from "../../../lib/quantity.ts";

type Quantities = Readonly<Record<string, string | undefined>>;
type Container = { readonly restartPolicy?: string; readonly resources?: { readonly requests?: Quantities } };

/** The fields that determine a pod's resource requests. */
export type RequestingPod = {
  readonly metadata: { readonly labels?: Readonly<Record<string, string>> | undefined };
  readonly spec?: {
    readonly nodeName?: string;
    readonly containers?: readonly Container[];
    readonly initContainers?: readonly Container[];
    readonly overhead?: Quantities;
    readonly resources?: { readonly requests?: Quantities };
  };
  /** From Kubernetes 1.36 on, what the pod's cgroup has. An agent raises its CPU weight for its engines. */
  readonly status?: { readonly resources?: { readonly requests?: Quantities } };
};

export type AllocatableNode = {
  readonly metadata: { readonly name: string };
  readonly status?: { readonly allocatable?: Quantities };
};

const RESOURCES = ["cpu", "memory", "pods"] as const;
type Resource = (typeof RESOURCES)[number];

/** Cores, bytes, and a number of pods. */
export type ResourceAmounts = Readonly<Record<Resource, number>>;

/** Compact summary of a pod's requests. */
export type PodRequests = ResourceAmounts & { readonly node: string; readonly component: string | undefined };

const readAmount = (quantities: Quantities | undefined, resource: Resource): number =>
  parseQuantity(quantities?.[resource] ?? "") ?? 0;

/** Sums the requests as the scheduler does. */
export function readPodRequests({ metadata: { labels = {} }, spec = {}, status }: RequestingPod): PodRequests {
  const { nodeName = "", containers = [], initContainers = [], overhead, resources } = spec;
  const isSidecar = ({ restartPolicy }: Container): boolean => restartPolicy === "Always";
  const count = (resource: Resource): number => {
    const of = (container: Container): number => readAmount(container.resources?.requests, resource);
    const running = [...containers, ...initContainers.filter(isSidecar)].reduce((sum, each) => sum + of(each), 0);
    const own = Math.max(running, ...initContainers.map(of), readAmount(resources?.requests, resource));
    return Math.max(own + readAmount(overhead, resource), readAmount(status?.resources?.requests, resource));
  };
  const component = labels["app.kubernetes.io/name"] === "twinrun" ? labels["app.kubernetes.io/component"] : undefined;
  return { node: nodeName, component, cpu: count("cpu"), memory: count("memory"), pods: 1 };
}

/**
 * Lists the nodes whose agent leaves no capacity for `requested`, with the insufficient resources. `pods` excludes
 * completed pods.
 */
export function listNodesWithoutSurgeCapacity(
  nodes: readonly AllocatableNode[],
  pods: readonly PodRequests[],
  requested: ResourceAmounts,
): readonly string[] {
  const byNode = Map.groupBy(pods, ({ node }) => node);
  return nodes.flatMap(({ metadata: { name }, status }) => {
    const nodePods = byNode.get(name) ?? [];
    const insufficient = RESOURCES.filter((resource) => exceedsNode(status, nodePods, resource, requested[resource]));
    const hasAgent = nodePods.some(({ component }) => component === "agent");
    return hasAgent && insufficient.length > 0 ? [`${name} (${insufficient.join(", ")})`] : [];
  });
}

/** The pods as they are once each pod of the pair store requests at least `cpu`. */
export const raiseStoreRequests = (pods: readonly PodRequests[], cpu: number): readonly PodRequests[] =>
  pods.map((pod) => (pod.component === "pair-store" && pod.cpu < cpu ? { ...pod, cpu } : pod));

/** Lists the nodes whose pod of the pair store requests less than `cpu`, and cannot get that much. */
export function listNodesWithoutStoreCapacity(
  nodes: readonly AllocatableNode[],
  pods: readonly PodRequests[],
  cpu: number,
): readonly string[] {
  const byNode = Map.groupBy(pods, ({ node }) => node);
  return nodes.flatMap(({ metadata: { name }, status }) => {
    const nodePods = byNode.get(name) ?? [];
    const store = nodePods.find(({ component }) => component === "pair-store");
    return store !== undefined && store.cpu < cpu && exceedsNode(status, nodePods, "cpu", cpu - store.cpu)
      ? [name]
      : [];
  });
}

function exceedsNode(
  status: AllocatableNode["status"],
  pods: readonly PodRequests[],
  resource: Resource,
  added: number,
): boolean {
  const agent = pods.find(({ component }) => component === "agent");
  // The pod that runs this check exits first, as does a second agent that an earlier upgrade has left.
  const remaining = pods.filter((pod) => pod === agent || !["agent", "upgrade"].includes(pod.component ?? ""));
  const needed = remaining.reduce((sum, pod) => sum + pod[resource], added);
  // In thousandths, as Kubernetes counts: sums of tenths of a core are not exact.
  return Math.round((needed - readAmount(status?.allocatable, resource)) * 1_000) > 0;
}
