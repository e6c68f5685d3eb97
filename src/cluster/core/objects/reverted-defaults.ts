/**
 * The guard's check of the defaults that an upgrade reverts. Some releases gave a new default to every installation, and the chart
 * returns an older installation to the earlier one (`addedLater` in charts/twinrun/files/stricter-defaults.yaml). Where the
 * installation has come to depend on the new default, either choice takes something away, so the administrator decides.
 */
import type { ObjectMeta } from "../../../api/object-meta.ts";
import { GUEST_LABEL, TRIAL_LABEL } from "../../../api/vmi-contract.ts";
import { type AssumedDefault, isOfRelease, listSettledDefaults } from "./stricter-defaults.ts";
import type { Unchecked, InstanceSpec } from "../../../api/kube-types.ts";
import type { Taint } from "./cluster-objects.ts";
import { asObjects, asText } from "../../../lib/json-merge.ts";

type PodOrNodeSpec = Pick<InstanceSpec, "tolerations"> & Unchecked<{ nodeName: string; taints: Taint[] }>;
type WithMetadata = {
  readonly metadata: Pick<ObjectMeta, "name" | "labels" | "annotations">;
  readonly spec?: PodOrNodeSpec | undefined;
};

export type ClusterUsage = { readonly pods: readonly WithMetadata[]; readonly nodes: readonly WithMetadata[] };

const HOSTNAME_LABEL = "vm.kubevirt.io/name";
const DEDICATED_TAINTS = ["node-role.kubernetes.io/etcd", "node-role.kubernetes.io/arbiter"];

/** Each returns what the earlier default would break. The other values can be reverted without harm to what runs. */
const DEPENDENCIES: Readonly<Record<string, (usage: ClusterUsage) => string | undefined>> = {
  listenOnIPv6: () => "clients may connect over IPv6",
  "admissionPolicies.denyStaleCopies": () => "a backup could copy a stale replica",
  "guests.uniqueHostnames": findRenamedReplica,
  "quorum.tolerations": findDedicatedMember,
};

/** Lists the defaults that one of these operator pods was installed with. */
export const listInstalledDefaults = (
  operators: readonly WithMetadata[],
  reverted: readonly AssumedDefault[],
): readonly AssumedDefault[] =>
  reverted.filter(({ name, since }) =>
    operators.some((pod) => isOfRelease(pod, since) || listSettledDefaults(pod)?.includes(name) === true),
  );

/** Undefined unless the installation depends on one of these defaults. */
export function explainRevertedDefaults(installed: readonly AssumedDefault[], usage: ClusterUsage): string | undefined {
  const problems = installed.flatMap(({ name }) => {
    const dependency = DEPENDENCIES[name]?.(usage);
    return dependency === undefined ? [] : [`${name} (${dependency})`];
  });
  return problems.length === 0
    ? undefined
    : `this upgrade would return to the earlier default of ${problems.join(", ")}: set each of these chart values, ` +
        "to the new default if you want to keep what you have (docs/guides/upgrade-from-older.md#stricter-defaults)";
}

function findRenamedReplica({ pods }: ClusterUsage): string | undefined {
  const replicas = pods
    .map(({ metadata }) => metadata.labels ?? {})
    .filter((labels) => GUEST_LABEL in labels && HOSTNAME_LABEL in labels && !(TRIAL_LABEL in labels));
  const [guest] =
    [...Map.groupBy(replicas, (labels) => labels[GUEST_LABEL])].find(
      ([, each]) => new Set(each.map((labels) => labels[HOSTNAME_LABEL])).size > 1,
    ) ?? [];
  return guest === undefined
    ? undefined
    : `with one hostname, a replica of ${guest} would have no network on OVN-Kubernetes 1.1 to 1.3`;
}

/** The pair store's pods tolerate every taint without naming it, whatever `quorum.tolerations` says. */
function findDedicatedMember({ pods, nodes }: ClusterUsage): string | undefined {
  const listKeys = (object: WithMetadata | undefined, field: "taints" | "tolerations"): readonly string[] =>
    asObjects(object?.spec?.[field])
      .filter(({ effect }) => effect === "NoSchedule")
      .map((each) => asText(each.key) ?? "");
  const member = pods
    .filter(({ metadata: { labels = {} } }) => labels["app.kubernetes.io/name"] === "twinrun")
    .filter(({ metadata: { labels = {} } }) => ["quorum", "etcd"].includes(labels["app.kubernetes.io/component"] ?? ""))
    .find((pod) => {
      const node = nodes.find(({ metadata }) => metadata.name === asText(pod.spec?.nodeName));
      return DEDICATED_TAINTS.some(
        (key) => listKeys(node, "taints").includes(key) && listKeys(pod, "tolerations").includes(key),
      );
    });
  return member && `pod ${member.metadata.name} could not return to its node`;
}
