/**
 * Capacity check for running a surge agent next to the current one on each node. Agents have a critical priority, so
 * the scheduler would preempt other pods for them, possibly both sides of a guest.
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
};

export type OfferingNode = {
  readonly metadata: { readonly name: string };
  readonly status?: { readonly allocatable?: Quantities };
};

const RESOURCES = ["cpu", "memory", "pods"] as const;
type Resource = (typeof RESOURCES)[number];

/** Cores, bytes, and a number of pods. */
export type Amounts = Readonly<Record<Resource, number>>;

/** Compact summary of a pod's requests. */
export type PodClaim = Amounts & { readonly node: string; readonly component: string | undefined };

const readAmount = (quantities: Quantities | undefined, resource: Resource): number =>
  parseQuantity(quantities?.[resource] ?? "") ?? 0;

/** Sums the requests as the scheduler does. */
export function readPodClaim({ metadata: { labels = {} }, spec = {} }: RequestingPod): PodClaim {
  const { nodeName = "", containers = [], initContainers = [], overhead, resources } = spec;
  const isSidecar = ({ restartPolicy }: Container): boolean => restartPolicy === "Always";
  const count = (resource: Resource): number => {
    const of = (container: Container): number => readAmount(container.resources?.requests, resource);
    const running = [...containers, ...initContainers.filter(isSidecar)].reduce((sum, each) => sum + of(each), 0);
    const own = Math.max(running, ...initContainers.map(of), readAmount(resources?.requests, resource));
    return own + readAmount(overhead, resource);
  };
  const component = labels["app.kubernetes.io/name"] === "twinrun" ? labels["app.kubernetes.io/component"] : undefined;
  return { node: nodeName, component, cpu: count("cpu"), memory: count("memory"), pods: 1 };
}

/**
 * Lists the nodes whose agent leaves no capacity for `wanted`, with the insufficient resources. `claims` excludes
 * completed pods.
 */
export function listCrowdedNodes(
  nodes: readonly OfferingNode[],
  claims: readonly PodClaim[],
  wanted: Amounts,
): readonly string[] {
  const byNode = Map.groupBy(claims, ({ node }) => node);
  return nodes.flatMap(({ metadata: { name }, status }) => {
    const there = byNode.get(name) ?? [];
    const agent = there.find(({ component }) => component === "agent");
    // The pod that runs this check exits first, as does the successor of an earlier upgrade.
    const staying = there.filter((claim) => claim === agent || !["agent", "upgrade"].includes(claim.component ?? ""));
    const lacking = RESOURCES.filter((resource) => {
      const needed = staying.reduce((sum, claim) => sum + claim[resource], wanted[resource]);
      // In thousandths, as Kubernetes counts: sums of tenths of a core are not exact.
      return Math.round((needed - readAmount(status?.allocatable, resource)) * 1_000) > 0;
    });
    return agent === undefined || lacking.length === 0 ? [] : [`${name} (${lacking.join(", ")})`];
  });
}
