/**
 * The upgrade guard's rules: what an installation of 0.5.0 may still use that this release cannot serve. Each refusal names the
 * step to take under 0.5.0. The rules read what runs, because an upgrade may change the values that it was installed with.
 */
import type { VaultVm } from "../../../api/vault-vms.ts";
import { isWorkingAgent } from "../../../cluster/core/objects/node-eligibility.ts";
import type { ObjectHead } from "../../../cluster/core/objects/object-views.ts";
import type { PodView } from "../../../cluster/core/objects/pod-views.ts";
import { componentOf } from "../../../cluster/core/objects/workloads.ts";
import { readObjects, readPath, readText } from "../../../lib/json-merge.ts";
import type { Known } from "../../../lib/known.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { encodeSize } from "../../../lib/size.ts";
import { CONSENT_ANNOTATION, hasConsent } from "../../../recovery/core/plan/recovery-consent.ts";
import type { PairUsage, ReplicaUsage } from "./upgrade-usage.ts";
import { isOlder } from "./versions.ts";

export type UpgradeFacts = {
  readonly namespace: string;
  /** Twinrun's own pods that have not ended. */
  readonly pods: readonly PodView[];
  readonly pairs: readonly PairUsage[];
  /** The VMIs that have Twinrun's hook and have not ended. */
  readonly replicas: readonly ReplicaUsage[];
  /** The guests that have a claim in the shared namespace. */
  readonly sharedClaimGuests: readonly string[];
  readonly quotas: readonly ObjectHead[];
  readonly hasRecordLeases: boolean;
  readonly isPairStorePublished: boolean;
  /** The hook that KubeVirt's network binding names, if the new release is going to use that binding. */
  readonly bindingHookImage: string | undefined;
};

const GUIDE = "docs/guides/upgrade.md";
const NAMES_MAX = 5;

/** `a, b, c, d, e and 3 more`. */
export function formatFirstNames(names: readonly string[]): string {
  const distinct = [...new Set(names)];
  const rest = distinct.length - NAMES_MAX;
  return `${distinct.slice(0, NAMES_MAX).join(", ")}${rest > 0 ? ` and ${rest} more` : ""}`;
}

const describeAny = (names: readonly string[], explain: (list: string) => string): readonly string[] =>
  names.length === 0 ? [] : [explain(formatFirstNames(names))];

/** The chart's version, which the label has however the images are named. */
export const readPodRelease = ({ metadata }: ObjectHead): string =>
  metadata.labels?.["app.kubernetes.io/version"] ?? "";

const listOperators = (pods: readonly PodView[]): readonly PodView[] =>
  pods.filter((pod) => componentOf(pod) === "operator");

const listEarlierOperators = (pods: readonly PodView[]): readonly PodView[] =>
  listOperators(pods).filter((pod) => isOlder(readPodRelease(pod), 0, 6));

const listPodFlags = (pods: readonly PodView[], flag: string): readonly string[] =>
  pods
    .flatMap(({ spec }) => spec?.containers?.[0]?.args ?? [])
    .flatMap((arg) => (arg.startsWith(`--${flag}=`) ? [arg.slice(flag.length + 3)] : []));

/** The values that the operator of the earlier release was given for a flag. */
export const listEarlierFlags = (pods: readonly PodView[], flag: string): readonly string[] =>
  listPodFlags(listEarlierOperators(pods), flag);

type ReleaseInCharge = "earlier" | "current" | "none";

/** A terminating pod does not count, because it remains for as long as its node is down. */
function findRelease(pods: readonly PodView[], component: string): ReleaseInCharge {
  const own = pods.filter((pod) => componentOf(pod) === component && pod.metadata.deletionTimestamp === undefined);
  const earlier = own.filter((pod) => isOlder(readPodRelease(pod), 0, 6));
  if (own.some((pod) => !earlier.includes(pod) && pod.status?.phase === "Running")) {
    return "current";
  }
  // An agent on a node that is down does not even terminate.
  return earlier.some((pod) => component === "operator" || isWorkingAgent(pod)) ? "earlier" : "none";
}

/**
 * Once this release has started, no step under 0.5.0 is possible, so nothing may be refused. The agents decide if there is no
 * operator, as when it is scaled to zero or cannot be scheduled. A new agent runs only after the guard has passed.
 */
export function findReleaseInCharge(pods: readonly PodView[]): ReleaseInCharge {
  const operator = findRelease(pods, "operator");
  return operator === "none" ? findRelease(pods, "agent") : operator;
}

/** Without surge, the earlier agents run alone for a while after a check that has passed. Only a rollback repeats that check. */
export const needsRolloutCheck = (pods: readonly PodView[], hasPassed: boolean): boolean =>
  (hasPassed ? findRelease(pods, "operator") : findReleaseInCharge(pods)) === "earlier";

export function listUpgradeRefusals(facts: UpgradeFacts): readonly string[] {
  const olderPods = refuseOlderPods(facts);
  // The other steps need 0.5.0.
  return olderPods.length > 0
    ? olderPods
    : [
        refuseLeases,
        refuseSharedNamespace,
        refusePlugin,
        refuseBinding,
        refuseOlderHooks,
        refuseSoftDirty,
        refuseQuotas,
      ].flatMap((rule) => rule(facts));
}

/** The components that speak one of Twinrun's protocols with each other. */
const PEERS = ["operator", "agent", "quorum", "pair-store", "vault"];

const refuseOlderPods = ({ pods }: UpgradeFacts): readonly string[] =>
  describeAny(
    pods
      .filter((pod) => PEERS.includes(componentOf(pod) ?? "") && isOlder(readPodRelease(pod), 0, 5))
      .map((pod) => `${pod.metadata.name} (${readPodRelease(pod)})`),
    (list) =>
      `pods are older than 0.5.0: ${list}. Upgrade to 0.5.0 first, and wait until it has replaced them ` +
      `(${GUIDE}#from-a-release-before-050)`,
  );

/** Leases alone prove nothing: beside a store that is in use they are outdated, as after the restore of a backup. */
function refuseLeases({ namespace, pods, hasRecordLeases, isPairStorePublished }: UpgradeFacts): readonly string[] {
  // 0.5.0 names no quorum to its operator if the records are Leases.
  const hasNoQuorum = (operator: PodView): boolean =>
    ["quorum-service", "quorum"].every((flag) => listPodFlags([operator], flag).length === 0);
  const isUnread = hasRecordLeases && !isPairStorePublished;
  if (
    listPodFlags(pods, "store").includes("lease") ||
    listEarlierOperators(pods).some(hasNoQuorum) ||
    (isUnread && listOperators(pods).length === 0)
  ) {
    return [
      "the quorum stores its records in Leases, which this release cannot read. Under 0.5.0, change over to the pair store, " +
        "which imports them: set quorum.store=pair and a quorum.witness, and let quorum.nodeSelector match two nodes",
    ];
  }
  return isUnread && listEarlierFlags(pods, "pair-store-port").length > 0
    ? [
        "the pair store has not imported the records in Leases yet. Under 0.5.0, wait until " +
          `kubectl get leases -n ${namespace} -l twinrun.dev/guest lists none; doctor names what the import waits for`,
      ]
    : [];
}

function refuseSharedNamespace({ pairs, sharedClaimGuests }: UpgradeFacts): readonly string[] {
  const guests = new Set(sharedClaimGuests);
  const isShared = ({ guest, vm, namespaces }: PairUsage): boolean =>
    guests.has(guest) || namespaces.some((namespace) => !vm.startsWith(`${namespace}/`));
  return describeAny(
    pairs.filter(isShared).map(({ vm }) => vm),
    (list) =>
      `VMs have a replica or a volume in the shared namespace: ${list}. Under 0.5.0, set guests.move=true and ` +
      "guests.shareNewReplicas=false, start those that are stopped, and wait until the replicas have moved. " +
      "kubectl twinrun describe names what a move waits for, and kubectl twinrun retired releases a retired volume",
  );
}

const refusePlugin = ({ pods }: UpgradeFacts): readonly string[] =>
  listEarlierFlags(pods, "hook-mode").includes("Plugin")
    ? [
        "hook.mode is Plugin, which this release does not have. Under 0.5.0, enable KubeVirt's feature gate Sidecar and set " +
          `hook.mode=Sidecar (${GUIDE}#leave-the-hook-mode-plugin)`,
      ]
    : [];

/**
 * A hook brings the shim, whose age no status has. The tag decides if it is a release's. Any other image is current only if it is
 * the operator's own hook, which is also what 0.5.0 renews a VM to.
 */
function isCurrentHook(image: string | undefined, pods: readonly PodView[]): boolean {
  const [, minor] = /:v?0[.]([1-6])[.]0([-@][^/]*)?$/.exec(image ?? "") ?? [];
  return minor === undefined
    ? listPodFlags(listOperators(pods), "hook-image").includes(image ?? "")
    : Number(minor) >= 5;
}

function refuseBinding({ pods, bindingHookImage: image }: UpgradeFacts): readonly string[] {
  const [own = "the hook of 0.5.0"] = listEarlierFlags(pods, "hook-image");
  return image === undefined || isCurrentHook(image, pods)
    ? []
    : [
        `KubeVirt's network binding twinrun names the hook ${image}, which is not known to be of 0.5.0. Under 0.5.0, set ` +
          `spec.configuration.network.binding.twinrun.sidecarImage to ${own} in the KubeVirt resource`,
      ];
}

/** A VM whose protection has ended may still run with a hook, but no engine needs its shim. */
function listVmsWith({ pairs, replicas }: UpgradeFacts, matches: (replica: ReplicaUsage, side: Side) => boolean) {
  const byName = new Map(replicas.map((replica) => [replica.vmi, replica]));
  const isMatch = (side: Side): boolean => {
    const replica = byName.get(side.vmi);
    return replica !== undefined && matches(replica, side);
  };
  return pairs.filter(({ sides }) => sides.some(isMatch)).map(({ vm }) => vm);
}

type Side = PairUsage["sides"][number];

const refuseOlderHooks = (facts: UpgradeFacts): readonly string[] =>
  describeAny(
    listVmsWith(facts, ({ hookImage }) => !isCurrentHook(hookImage, facts.pods)),
    (list) =>
      `VMs run with another hook than that of 0.5.0, and an older shim would cut them off: ${list}. Under 0.5.0, unpin an older ` +
      "hook.image, set kubevirt.renewLaunchers=true, and wait for the renewal. Switch over or restart a VM that reports RenewalBlocked",
  );

/** A stopped VM's last report does not count, because its next engine selects a tracker again. */
const refuseSoftDirty = (facts: UpgradeFacts): readonly string[] =>
  describeAny(
    listVmsWith(facts, (_, { tracker }) => tracker === "softDirty"),
    (list) =>
      `VMs use the tracker softDirty, which this release does not have: ${list}. Under 0.5.0, restart them. If one gets that ` +
      "tracker again, kubectl twinrun doctor names what the others lack",
  );

const QUOTA_FIELDS = { "limits.memory": "limits", "requests.memory": "requests", memory: "requests" } as const;

/**
 * Where 0.5.0 did not raise memory limits, each new VMI needs more of a quota. A failover or a switchover has no trial,
 * so a quota that refuses them would leave their VMs unprotected.
 */
function refuseQuotas({ pods, replicas, quotas }: UpgradeFacts): readonly string[] {
  const beginsToRaise = listEarlierOperators(pods)
    .flatMap(({ spec }) => readObjects(spec?.containers?.[0], "env"))
    .some(({ name, value }) => name === "TWINRUN_RAISE_MEMORY_LIMITS" && value === "false");
  const shortages = (beginsToRaise ? quotas : []).flatMap((quota) => {
    const { namespace = "", name } = quota.metadata;
    const own = replicas.filter(({ vmi }) => vmi.startsWith(`${namespace}/`));
    const isScoped = ["scopes", "scopeSelector"].some((field) => readPath(quota, "spec", field) !== undefined);
    return Object.entries(isScoped ? {} : QUOTA_FIELDS).flatMap(([resource, field]) => {
      const read = (...path: string[]) => parseQuantity(readText(quota, ...path, resource) ?? "");
      const raise = own.reduce((sum, { memoryRaise }) => sum + memoryRaise[field], 0);
      const shortage = (read("status", "used") ?? 0) + raise - (read("spec", "hard") ?? Infinity);
      return raise > 0 && shortage > 0 ? [`${namespace}/${name} (${resource} by ${encodeSize(shortage)})`] : [];
    });
  });
  return describeAny(
    shortages,
    (list) => `new replicas get higher memory limits, which a ResourceQuota would refuse. Raise ${list}`,
  );
}

/** True if the earlier operator lets a namespace recover the VMs of its namesakes at other sites without consent. */
export const recoversWithoutConsent = (pods: readonly PodView[]): boolean =>
  listEarlierFlags(pods, "recovery-consent").includes("other-namespaces");

/** Names the vault's VMs that may be recovered now, and not after the upgrade. That harms no running VM, so it is no refusal. */
export function listConsentNotices(
  vms: Known<readonly VaultVm[]>,
  namespaces: readonly ObjectHead[],
): readonly string[] {
  const remedy = `kubectl annotate namespace NAMESPACE ${CONSENT_ANNOTATION}=SITE:NAMESPACE`;
  if (vms.tag !== "known") {
    return [
      `a recovery now needs consent, and the vault's VMs cannot be listed. For each of their namespaces: ${remedy}`,
    ];
  }
  const consents = new Map(
    namespaces.map(({ metadata }) => [metadata.name, metadata.annotations?.[CONSENT_ANNOTATION]?.match(/[^\s,]+/g)]),
  );
  const refused = vms.value.filter(
    ({ isAllowed, namespace = "", guest, site }) =>
      isAllowed && !hasConsent(consents.get(namespace) ?? [], guest, site),
  );
  return describeAny(
    refused.map(({ site, guest }) => `${site}:${guest}`),
    (list) => `the recovery of these VMs now needs consent: ${list}. Give it before a disaster: ${remedy}`,
  );
}
