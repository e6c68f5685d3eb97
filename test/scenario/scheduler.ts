/**
 * The filters of kube-scheduler, applied to the pod that KubeVirt makes of a VMI. It shares no code with the operator's
 * own evaluation, so that a scenario shows where the two disagree.
 */
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { type Json, readObject, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";

type Stored = ClusterObject & { readonly status?: Json };
type Store = {
  listKind(kind: string): readonly Stored[];
  setStatus(kind: string, name: Stored["metadata"], patch: Json): void;
  iso(): string;
};
type Labels = Readonly<Record<string, string | undefined>>;
type Requirement = { readonly key: string; readonly operator: string; readonly values?: readonly string[] };
type Selector = { readonly matchLabels?: Labels; readonly matchExpressions?: readonly Requirement[] };
type PodTerm = {
  readonly topologyKey: string;
  readonly labelSelector?: Selector;
  readonly namespaces?: readonly string[];
  readonly namespaceSelector?: Selector;
  readonly matchLabelKeys?: readonly string[];
  readonly mismatchLabelKeys?: readonly string[];
};
type Spread = PodTerm & {
  readonly maxSkew: number;
  readonly minDomains?: number;
  readonly whenUnsatisfiable: string;
  readonly nodeAffinityPolicy?: string;
  readonly nodeTaintsPolicy?: string;
};

const REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution";

export class SimulatedScheduler {
  readonly #store: Store;
  /** Nodes without the memory for a replica's pod, which the hook's sidecar makes larger than that of a plain VMI. */
  readonly fullNodes = new Set<string>();

  constructor(store: Store) {
    this.#store = store;
  }

  /** The pods that hold a node, with one for each VMI. */
  listPods(): readonly Stored[] {
    const launchers = this.#store.listKind("VirtualMachineInstance").map((vmi) => this.#renderPod(vmi));
    return [...this.#store.listKind("Pod"), ...launchers].filter(
      ({ spec, status }) =>
        readText(spec, "nodeName") !== undefined && !["Succeeded", "Failed"].includes(readText(status, "phase") ?? ""),
    );
  }

  /** Returns `preferred`, or another node that fits unless `isFixed`. Without one, the VMI gets the scheduler's message. */
  schedule(vmi: Stored, preferred: string, isFixed: boolean): string | undefined {
    const nodes = this.#store.listKind("Node");
    const first = nodes.find(({ metadata }) => metadata.name === preferred);
    const failure = first && this.#filter(vmi, first);
    const other =
      failure === undefined || isFixed ? undefined : nodes.find((each) => this.#filter(vmi, each) === undefined);
    const node = failure === undefined ? preferred : other?.metadata.name;
    const before = readObjects(vmi.status, "conditions").find(({ type }) => type === "PodScheduled");
    if (node === undefined) {
      const message = `0/${nodes.length} nodes are available: 1 ${failure ?? ""}`;
      const lastTransitionTime = before?.["lastTransitionTime"] ?? this.#store.iso();
      const conditions = [{ type: "PodScheduled", status: "False", message, lastTransitionTime }];
      this.#store.setStatus(vmi.kind, vmi.metadata, { conditions, activePods: null });
    } else if (before !== undefined) {
      this.#store.setStatus(vmi.kind, vmi.metadata, { conditions: null });
    }
    return node;
  }

  /** The scheduler's words for the first filter that the node fails. */
  #filter(vmi: Stored, node: Stored): string | undefined {
    const pod = this.#renderPod(vmi);
    const taint = findTaint(pod, node);
    const failures: readonly (readonly [boolean, string])[] = [
      [node.spec?.["unschedulable"] === true, "node(s) were unschedulable"],
      [taint !== undefined, `node(s) had untolerated taint {${readText(taint, "key") ?? ""}}`],
      [!matchesNode(pod, node), "node(s) didn't match Pod's node affinity/selector"],
      [
        this.fullNodes.has(node.metadata.name) && "twinrun.dev/guest" in (pod.metadata.labels ?? {}),
        "Insufficient memory",
      ],
      [!this.#spreads(pod, node), "node(s) didn't match pod topology spread constraints"],
      [!this.#isAttracted(pod, node), "node(s) didn't match pod affinity rules"],
      [this.#isRepelled(pod, node), "node(s) didn't match pod anti-affinity rules"],
    ];
    return failures.find(([fails]) => fails)?.[1];
  }

  #renderPod({ metadata, spec = {}, status }: Stored): Stored {
    const [kubevirt] = this.#store.listKind("KubeVirt");
    const cpu = readObject(spec, "domain", "cpu");
    const model = readText(cpu, "model") ?? "host-model";
    const type = readText(spec, "domain", "machine", "type") ?? "";
    const listFeatures = (policy: string): readonly string[] =>
      readObjects(cpu, "features")
        .filter((feature) => (feature["policy"] ?? "require") === policy)
        .map((feature) => `cpu-feature.node.kubevirt.io/${readText(feature, "name") ?? ""}`);
    const needed = [
      "kubevirt.io/schedulable",
      ...(model.startsWith("host-") ? [] : [`cpu-model.node.kubevirt.io/${model}`]),
      ...(type.startsWith("pc-") ? [`machine-type.node.kubevirt.io/${type}`] : []),
      ...(cpu["dedicatedCpuPlacement"] === true ? ["kubevirt.io/cpumanager"] : []),
      ...listFeatures("require"),
    ];
    const obsolete = model === "host-model" ? ["node-labeller.kubevirt.io/obsolete-host-model"] : [];
    const labels = {
      ...metadata.labels,
      "kubevirt.io": "virt-launcher",
      "kubevirt.io/created-by": metadata.uid ?? "",
      "vm.kubevirt.io/name": readText(spec, "hostname") ?? metadata.name,
    };
    return {
      apiVersion: "v1",
      kind: "Pod",
      metadata: { ...metadata, name: `virt-launcher-${metadata.name}`, labels },
      spec: {
        ...spec,
        nodeName: readText(status, "nodeName"),
        nodeSelector: {
          ...readObject(kubevirt, "spec", "configuration", "developerConfiguration", "nodeSelectors"),
          ...readObject(spec, "nodeSelector"),
          ...Object.fromEntries(needed.map((label) => [label, "true"])),
        },
        rejectedLabels: [...listFeatures("forbid"), ...obsolete],
      },
      status: { phase: readText(status, "phase") },
    };
  }

  #selects(owner: Stored, term: PodTerm, { metadata: { namespace = "", labels = {} } }: Stored): boolean {
    const { labelSelector, namespaces = [], namespaceSelector, matchLabelKeys = [], mismatchLabelKeys = [] } = term;
    const own = owner.metadata.labels ?? {};
    const object = this.#store.listKind("Namespace").find(({ metadata }) => metadata.name === namespace);
    const namespaceLabels = { ...object?.metadata.labels, "kubernetes.io/metadata.name": namespace };
    const isInScope =
      namespaces.length === 0 && namespaceSelector === undefined
        ? namespace === owner.metadata.namespace
        : namespaces.includes(namespace) || matches(namespaceLabels, namespaceSelector);
    return (
      isInScope &&
      matches(labels, labelSelector) &&
      matchLabelKeys.every((key) => !(key in own) || labels[key] === own[key]) &&
      mismatchLabelKeys.every((key) => !(key in own) || labels[key] !== own[key])
    );
  }

  #domainOf({ spec }: Stored, key: string): string | undefined {
    const node = this.#store.listKind("Node").find(({ metadata }) => metadata.name === spec?.["nodeName"]);
    return node?.metadata.labels?.[key];
  }

  #isNear(other: Stored, node: Stored, { topologyKey }: PodTerm): boolean {
    const domain = node.metadata.labels?.[topologyKey];
    return domain !== undefined && this.#domainOf(other, topologyKey) === domain;
  }

  /** Anti-affinity is symmetric: the terms of pods that run count too. */
  #isRepelled(pod: Stored, node: Stored): boolean {
    return this.listPods().some((other) => {
      const repels = (owner: Stored, target: Stored): boolean =>
        listTerms(owner, "podAntiAffinity").some(
          (term) => this.#selects(owner, term, target) && this.#isNear(other, node, term),
        );
      return repels(pod, other) || repels(other, pod);
    });
  }

  /** Only pods that match all terms count. The first pod of a series that selects itself may go anywhere. */
  #isAttracted(pod: Stored, node: Stored): boolean {
    const terms = listTerms(pod, "podAffinity");
    const matchesAll = (other: Stored): boolean => terms.every((term) => this.#selects(pod, term, other));
    const partners = terms.length === 0 ? [] : this.listPods().filter(matchesAll);
    const isFirst =
      matchesAll(pod) &&
      !partners.some((other) => terms.some(({ topologyKey }) => this.#domainOf(other, topologyKey) !== undefined));
    return terms.every(
      (term) =>
        node.metadata.labels?.[term.topologyKey] !== undefined &&
        (isFirst || partners.some((other) => this.#isNear(other, node, term))),
    );
  }

  #spreads(pod: Stored, node: Stored): boolean {
    const constraints = (readObjects(pod.spec, "topologySpreadConstraints") as unknown as readonly Spread[]).filter(
      ({ whenUnsatisfiable }) => whenUnsatisfiable === "DoNotSchedule",
    );
    return constraints.every((constraint) => {
      const { topologyKey, maxSkew, minDomains = 1, nodeAffinityPolicy, nodeTaintsPolicy } = constraint;
      const counts = new Map<string | undefined, number>();
      for (const each of this.#store.listKind("Node")) {
        const isCounted =
          constraints.every((other) => each.metadata.labels?.[other.topologyKey] !== undefined) &&
          (nodeAffinityPolicy === "Ignore" || matchesNode(pod, each)) &&
          (nodeTaintsPolicy !== "Honor" || findTaint(pod, each) === undefined);
        const pods = this.listPods()
          .filter(
            ({ spec, metadata }) =>
              spec?.["nodeName"] === each.metadata.name && metadata.deletionTimestamp === undefined,
          )
          .filter((other) => this.#selects(pod, constraint, other));
        const domain = each.metadata.labels?.[topologyKey];
        if (isCounted) {
          counts.set(domain, (counts.get(domain) ?? 0) + pods.length);
        }
      }
      const own = counts.get(node.metadata.labels?.[topologyKey]);
      const least = counts.size < minDomains ? 0 : Math.min(...counts.values());
      return own !== undefined && own + Number(this.#selects(pod, constraint, pod)) - least <= maxSkew;
    });
  }
}

const listTerms = ({ spec }: Stored, kind: string): readonly PodTerm[] =>
  readObjects(spec, "affinity", kind, REQUIRED) as unknown as readonly PodTerm[];

function meets(labels: Labels, { key, operator, values = [] }: Requirement): boolean {
  const value = labels[key];
  const results: Readonly<Record<string, boolean>> = {
    In: values.some((each) => each === value),
    NotIn: values.every((each) => each !== value),
    Exists: key in labels,
    DoesNotExist: !(key in labels),
    Gt: /^-?\d+$/.test(value ?? "") && Number(value) > Number(values[0]),
    Lt: /^-?\d+$/.test(value ?? "") && Number(value) < Number(values[0]),
  };
  return results[operator] === true;
}

/** An absent selector matches nothing, and an empty one everything. */
const matches = (labels: Labels, selector: Selector | undefined): boolean =>
  selector !== undefined &&
  Object.entries(selector.matchLabels ?? {}).every(([key, value]) => labels[key] === value) &&
  (selector.matchExpressions ?? []).every((requirement) => meets(labels, requirement));

function matchesNode({ spec }: Stored, { metadata: { name, labels = {} } }: Stored): boolean {
  type Term = { readonly matchExpressions?: readonly Requirement[]; readonly matchFields?: readonly Requirement[] };
  const terms = readPath(spec, "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms") as Term[] | undefined;
  const fits = ({ matchExpressions = [], matchFields = [] }: Term): boolean =>
    matchExpressions.length + matchFields.length > 0 &&
    matches(labels, { matchExpressions }) &&
    matches({ "metadata.name": name }, { matchExpressions: matchFields });
  return (
    matches(labels, { matchLabels: readObject(spec, "nodeSelector") as Labels }) &&
    !(spec?.["rejectedLabels"] as readonly string[]).some((label) => label in labels) &&
    (terms?.some(fits) ?? true)
  );
}

function findTaint(pod: Stored, node: Stored): Json | undefined {
  const tolerates = ({ key, operator, value, effect }: Json, taint: Json): boolean =>
    [undefined, "", taint["effect"]].includes(effect) &&
    [undefined, "", taint["key"]].includes(key) &&
    (operator === "Exists" || (value ?? "") === (taint["value"] ?? ""));
  return readObjects(node.spec, "taints")
    .filter(({ effect }) => effect !== "PreferNoSchedule")
    .find((taint) => !readObjects(pod.spec, "tolerations").some((toleration) => tolerates(toleration, taint)));
}
