/**
 * Doctor's checks of one ProtectedVM, or of the draft that `protect` is about to create. A draft has no status, so
 * status checks yield no findings.
 */
import { formatClearFaultsCommand } from "../../../api/remedies.ts";
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import { isJson, type Json, readObject } from "../../../lib/json-merge.ts";
import type { GuestBlocker } from "../../../api/guest-blockers.ts";
import { LINK_CAPACITY_ANNOTATION } from "../../../api/requests.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { listTemplateBlockers } from "../../../cluster/core/objects/template-blockers.ts";
import { formatHardwareFault } from "../../../cluster/core/faults/hardware-faults.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import { acceptsNetworkLoss, type ClusterFacts, findGuestSpec, findGuestTemplate, type GuestFacts } from "./facts.ts";
import { listFlagValues } from "../../../cluster/core/objects/workloads.ts";
import { unknownFinding, failure, type Finding, type FindingGroup, note, ok, warning } from "./findings.ts";
import type { KubeCondition, Node, VmiView } from "../../../cluster/core/objects/object-views.ts";
import { valueOr } from "../../../lib/known.ts";
import { checkChangedBlocks } from "./changed-block-checks.ts";
import { checkHostname, checkMemoryLimit } from "./template-checks.ts";
import { checkLaterDrain } from "./drain-checks.ts";
import { checkEmulation } from "./emulation-checks.ts";
import { checkLiveProtection } from "./live-checks.ts";
import { checkMonitoring } from "./monitoring-checks.ts";
import { findGitOpsTool } from "../../../cluster/core/objects/gitops-tools.ts";
import { checkNamespace } from "./namespace-checks.ts";
import { checkPullSecrets } from "./pull-secrets.ts";
import { evaluateReadOnlyDisks } from "./read-only-disks.ts";
import { findVmCondition, isAdopted, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { checkPlacement, checkQuorumPlacement } from "./placement-checks.ts";
import { checkPreferredNode } from "./preferred-node-check.ts";
import { checkTracking } from "./tracking-checks.ts";
import { isLostPort } from "../../../cluster/core/objects/switchover-preconditions.ts";
import { checkUplinks } from "./uplink-checks.ts";
import { checkVolumeLocality } from "./volume-checks.ts";
import { explainVmState, findVmState } from "../../core/vm-state.ts";
import {
  listAttachmentKeys,
  listNetworkBlockers,
  type NetworkedVm,
  type NetworkEnvironment,
} from "../../../api/network-blockers.ts";
import { formatConnectionSurvival } from "../../../api/connection-survival.ts";
import { readTranslatedNetworks } from "../../../cluster/core/guest/translated-networks.ts";
import { checkSubnets } from "./kube-ovn-checks.ts";
import { checkLoadBalancers } from "./load-balancer-checks.ts";
import { checkPlannedWork } from "./planned-work-checks.ts";
import { checkRetiredVolumes } from "./retired-checks.ts";
import { checkPower } from "./power-checks.ts";

const keyOf = ({ namespace = "", name }: ProtectedVmView["metadata"]): string => `${namespace}/${name}`;

export function checkGuest(cluster: ClusterFacts, guest: GuestFacts): FindingGroup {
  const findings = [
    ...checkState(guest.vm),
    ...checkConditions(guest.vm),
    ...checkFaults(guest.vm),
    ...checkPlannedWork(guest.vm),
    ...checkRetiredVolumes(guest.vm),
    ...checkSides(guest, cluster.nowMs),
    ...checkVirtualMachine(guest),
    ...checkLiveProtection(cluster, guest),
    ...checkLaterDrain(cluster, guest),
    ...checkMemoryLimit(guest),
    ...checkHostname(guest),
    ...checkGuestSpec(cluster, guest),
    ...checkChangedBlocks(cluster, guest),
    ...checkEmulation(cluster, guest),
    ...checkPlacement(cluster, guest),
    ...checkPreferredNode(cluster, guest),
    ...checkVolumes(cluster, guest),
    ...checkNetworks(cluster, guest),
    ...checkSubnets(guest),
    ...checkConnections(guest),
    ...checkLoadBalancers(guest),
    ...checkNamespace(cluster, guest),
    ...checkVmis(guest),
    ...checkQuorumPlacement(cluster, guest.vm),
    ...checkPullSecrets(cluster, guest.vm.metadata.namespace ?? "", guest.account),
    ...checkMonitoring(guest.vm, guest.monitoring),
  ];
  return { subject: `ProtectedVM ${keyOf(guest.vm.metadata)}`, findings };
}

/** A draft has no conditions, and so no state. */
function checkState(vm: ProtectedVmView): readonly Finding[] {
  const state = findVmState(vm);
  return findVmCondition(vm, "Ready") !== undefined && (state === "Down" || state === "Unknown")
    ? [
        {
          level: state === "Down" ? "failure" : "warning",
          check: "Running",
          message: `${state}: ${explainVmState(vm)}`,
        },
      ]
    : [];
}

type ConditionRule = {
  readonly type: Parameters<typeof findVmCondition>[1];
  readonly bad: "True" | "False";
  readonly level: "failure" | "warning";
};
const CONDITION_RULES: readonly ConditionRule[] = [
  { type: "Ready", bad: "False", level: "warning" },
  { type: "Stalled", bad: "True", level: "failure" },
  { type: "QuorumReachable", bad: "False", level: "failure" },
  { type: "LatencyWithinBound", bad: "False", level: "warning" },
  { type: "DisksHealthy", bad: "False", level: "failure" },
  { type: "LinksHealthy", bad: "False", level: "warning" },
  { type: "ObjectiveMet", bad: "False", level: "warning" },
];

/** Repeats what the operator and the engines have found; their messages contain the remedy. */
function checkConditions(vm: ProtectedVmView): readonly Finding[] {
  return CONDITION_RULES.flatMap(({ type, bad, level }) => {
    const found = findVmCondition(vm, type);
    if (found === undefined) {
      return [];
    }
    if (type === "Ready" && vm.status?.power !== undefined) {
      return [note(type, vm.status.power.message)];
    }
    return [
      found.status === bad ? { level, check: type, message: formatConditionText(found) } : conditionFinding(found),
    ];
  });
}

function checkFaults({ metadata, status }: ProtectedVmView): readonly Finding[] {
  const { name, namespace = "default" } = metadata;
  const hardwareFindings = (status?.hardwareFaults ?? []).map((fault) =>
    (fault.predictsLoss ? failure : warning)("Hardware", formatHardwareFault(fault), fault.remedy),
  );
  const componentFindings = (status?.faults ?? []).flatMap(({ node, component, state, message, remedy }) => {
    switch (state) {
      case "Isolated": {
        const clear = `${remedy}; then ${formatClearFaultsCommand({ name, namespace }, `${node}/${component}`)}`;
        return [failure("Faults", `${component} of ${node} is isolated after repeated faults: ${message}`, clear)];
      }
      case "OutOfService": {
        const report = isLostPort({ component }) ? failure : warning;
        return [report("Faults", `${component} of ${node} is out of service: ${message}`, remedy)];
      }
      case "InService":
        return [];
    }
  });
  return [...componentFindings, ...hardwareFindings];
}

export const formatConditionText = ({ reason, message }: KubeCondition): string =>
  [reason, message].filter((part) => part !== undefined && part !== "").join(": ");

const conditionFinding = (found: KubeCondition): Finding =>
  found.status === "Unknown"
    ? { level: "unknown", check: found.type, message: formatConditionText(found) }
    : ok(found.type, formatConditionText(found));

/** Agents write at least every ten seconds while metrics change, and at once when a state does. */
const SILENT_AFTER_MS = 120_000;

function checkSides({ pair }: GuestFacts, nowMs: number): readonly Finding[] {
  if (pair.tag !== "known") {
    return pair.tag === "unknown" ? [unknownFinding("Agents", pair, "its GuestPair")] : [];
  }
  return (pair.value.status?.sides ?? []).flatMap((side) => {
    const { node, trouble: error, reportedAt, role, conditions, traffic } = side;
    const isSilent = role !== "ended" && nowMs - Date.parse(reportedAt) > SILENT_AFTER_MS;
    // A healthy standby reports only changes, and its latency is Unknown because it has no output.
    const healthy = conditions.every(({ status, reason }) => status !== "False" && reason !== "NotReported");
    return [
      ...(error === undefined ? [] : [{ level: "warning", check: "Agents", message: `${node}: ${error}` } as const]),
      ...(isSilent && !healthy
        ? [
            warning(
              "Agents",
              `the agent of ${node} (${role}) reported last ${formatAgeOf(reportedAt, nowMs)} ago`,
              `kubectl get pods -A -l app.kubernetes.io/component=agent --field-selector spec.nodeName=${node}`,
            ),
          ]
        : []),
      ...checkShare(node, traffic?.heldToMiBPerSecond),
      ...checkTracking(side),
      ...checkUplinks(side),
    ];
  });
}

function checkShare(node: string, heldToMiBPerSecond: number | undefined): readonly Finding[] {
  return heldToMiBPerSecond === undefined
    ? []
    : [
        warning(
          "LinkShare",
          `${node}: the VM writes faster than its share of the node's link bandwidth (${Math.round(heldToMiBPerSecond)} MiB/s), ` +
            "and is throttled to protect other VMs",
          "reduce its write rate, move VMs to other nodes, or add link bandwidth and declare it " +
            `(annotation ${LINK_CAPACITY_ANNOTATION} of both nodes)`,
        ),
      ];
}

function checkVirtualMachine(guest: GuestFacts): readonly Finding[] {
  const { vm, virtualMachine } = guest;
  if (!isAdopted(vm)) {
    return [];
  }
  const name = virtualMachineNameOf(vm) ?? "";
  if (virtualMachine.tag === "unknown") {
    return [unknownFinding("VirtualMachine", virtualMachine, `VirtualMachine ${name}`)];
  }
  if (virtualMachine.tag === "absent") {
    const remedy = `create it, or name another in spec.virtualMachineRef.name: kubectl get vm -n ${vm.metadata.namespace ?? ""}`;
    return [failure("VirtualMachine", `there is no VirtualMachine ${name}`, remedy)];
  }
  return [...checkPower(guest, virtualMachine.value), checkOwnership(guest)].filter((found) => found !== undefined);
}

/** A GitOps tool would revert the fields that Twinrun sets. */
function checkOwnership({ virtualMachine }: GuestFacts): Finding | undefined {
  const tool = findGitOpsTool(valueOr(virtualMachine, undefined)?.metadata);
  return tool === undefined
    ? ok("GitOps", "neither Argo CD nor Flux owns the VM")
    : warning(
        "GitOps",
        `${tool} owns the VM and would revert Twinrun's changes`,
        `let it ignore spec.runStrategy and spec.template of this VM (${tool === "Flux" ? "kustomize.toolkit.fluxcd.io/ssa: IfNotPresent" : "ignoreDifferences with RespectIgnoreDifferences"})`,
      );
}

function checkGuestSpec({ workloads }: ClusterFacts, guest: GuestFacts): readonly Finding[] {
  const template = findGuestTemplate(guest);
  if (template?.spec === undefined) {
    return [];
  }
  const { expansion } = guest;
  if (expansion?.tag === "refused") {
    const remedy =
      "name ones that exist (kubectl get virtualmachineclusterinstancetypes,virtualmachineclusterpreferences), " +
      "and leave CPUs and memory to the instance type";
    return [failure("GuestSpec", expansion.message, remedy)];
  }
  if (expansion?.tag === "unavailable") {
    return [{ level: "unknown", check: "GuestSpec", message: expansion.message }];
  }
  const [hookMode] = listFlagValues(valueOr(workloads, []), "operator", "hook-mode");
  const blockers = evaluateReadOnlyDisks(guest, listTemplateBlockers(template, hookMode));
  return blockers.length === 0
    ? [ok("GuestSpec", "everything in it can be replicated")]
    : blockers.map((blocker) => encodeBlocker(blocker, isAdopted(guest.vm)));
}

/** `field` is in the VM, or in the ProtectedVM's own template. */
function encodeBlocker({ severity, field, message, remedy }: GuestBlocker, adopted: boolean): Finding {
  const where = adopted ? `spec.template.${field} of the VM` : `spec.virtualMachineTemplate.spec.template.${field}`;
  return (severity === "refused" ? failure : warning)("GuestSpec", `${where}: ${message}`, remedy);
}

export const isDefaultStorageClass = ({ metadata }: Pick<Node, "metadata">): boolean =>
  metadata.annotations?.["storageclass.kubernetes.io/is-default-class"] === "true";

function checkVolumes({ storageClasses }: ClusterFacts, guest: GuestFacts): readonly Finding[] {
  return [
    ...checkClaims(guest),
    ...checkVolumeLocality(guest),
    ...(storageClasses.tag === "known" ? checkClasses(storageClasses.value, guest.vm) : []),
  ];
}

function checkClasses(
  classes: readonly { readonly metadata: Node["metadata"] }[],
  { spec }: ProtectedVmView,
): readonly Finding[] {
  const names = classes.map(({ metadata }) => metadata.name);
  const hasDefault = classes.some(isDefaultStorageClass);
  return (["first", "second"] as const).map((side) => {
    const desired = spec?.storage?.[side].storageClassName;
    if (desired === undefined) {
      return hasDefault || side === "first"
        ? ok(
            "Storage",
            `volumes of the ${side} replica use the ${side === "first" ? "template's or the default" : "default"} class`,
          )
        : warning(
            "Storage",
            "the cluster has no default storage class for volumes of the second replica",
            `set spec.storage.second.storageClassName, to one of: ${names.join(", ")}`,
          );
    }
    return names.includes(desired)
      ? ok("Storage", `volumes of the ${side} replica use class ${desired}`)
      : failure(
          "Storage",
          `spec.storage.${side}.storageClassName names ${desired}, and there is no such class`,
          names.length === 0 ? "create a StorageClass" : `name one of: ${names.join(", ")}`,
        );
  });
}

const listOf = (value: unknown): readonly Json[] => (Array.isArray(value) ? value.filter(isJson) : []);

/** Finds claims that neither exist nor have a DataVolume template. */
function checkClaims(guest: GuestFacts): readonly Finding[] {
  const { volumes, vm, virtualMachine } = guest;
  const spec = findGuestSpec(guest);
  if (spec === undefined || volumes.tag !== "known") {
    return [];
  }
  const template = vm.spec?.virtualMachineTemplate?.spec ?? valueOr(virtualMachine, undefined)?.spec;
  const templated = new Set(
    listOf(template?.dataVolumeTemplates).map(({ metadata }) => (metadata as Json | undefined)?.["name"]),
  );
  const missing = listClaims(spec).filter((claim) => !templated.has(claim) && !volumes.value.has(claim));
  return missing.length === 0
    ? [ok("Volumes", "all its volumes exist or will be created")]
    : [
        failure(
          "Volumes",
          `there is no volume ${missing.join(", no ")} in namespace ${vm.metadata.namespace ?? ""}`,
          "create the PersistentVolumeClaim or DataVolume, or correct the name in the VM's volumes",
        ),
      ];
}

export function listClaims(spec: Json): readonly string[] {
  return listOf(spec["volumes"]).flatMap((volume) => {
    const claim = (volume["persistentVolumeClaim"] as Json | undefined)?.["claimName"];
    const dataVolume = (volume["dataVolume"] as Json | undefined)?.["name"];
    return [claim, dataVolume].filter((name) => typeof name === "string");
  });
}

/** Names the definitions of the guest's layer-2 networks; a name without a namespace is in the guest's namespace. */
export const listNetworkNames = (guest: GuestFacts): readonly string[] =>
  listAttachmentKeys(findGuestSpec(guest) ?? {}, guest.vm.metadata.namespace ?? "");

function checkNetworks(cluster: ClusterFacts, guest: GuestFacts): readonly Finding[] {
  const { vm } = guest;
  if (findGuestSpec(guest) === undefined) {
    return [];
  }
  const blockers = listNetworkBlockers(readNetworkedVm(guest), readNetworkEnvironment(guest));
  const isAccepted = vm.status?.term !== undefined || acceptsNetworkLoss(cluster, guest);
  return [
    ...checkAttachments(guest).filter(({ level }) => level !== "ok" || blockers.length === 0),
    ...blockers.map((blocker) => ({
      ...encodeBlocker(isAccepted ? { ...blocker, severity: "limited" } : blocker, isAdopted(vm)),
      check: "Networks",
    })),
  ];
}

/** A VM that exists has this line in its status. */
function checkConnections(guest: GuestFacts): readonly Finding[] {
  const { status, spec: { mode } = {} } = guest.vm;
  return status !== undefined || mode === undefined || findGuestSpec(guest) === undefined
    ? []
    : [note("Connections", formatConnectionSurvival(mode, readNetworkedVm(guest), readNetworkEnvironment(guest)))];
}

const readNetworkedVm = (guest: GuestFacts): NetworkedVm => ({
  spec: findGuestSpec(guest) ?? {},
  annotations: readObject(findGuestTemplate(guest), "metadata", "annotations"),
  virtualMachine: valueOr(guest.virtualMachine, undefined),
});

const readNetworkEnvironment = ({ vm, namespace, networks, pair }: GuestFacts): NetworkEnvironment => ({
  namespace: vm.metadata.namespace ?? "",
  namespaceLabels: namespace && valueOr(namespace.object, undefined)?.metadata.labels,
  findAttachment: (key) => valueOr(networks, undefined)?.get(key),
  translatedNetworks: pair.tag === "known" ? readTranslatedNetworks(pair.value) : undefined,
});

function checkAttachments(guest: GuestFacts): readonly Finding[] {
  const desired = listNetworkNames(guest);
  if (desired.length === 0) {
    return [];
  }
  if (guest.networks.tag !== "known") {
    return [unknownFinding("Networks", guest.networks, "list of NetworkAttachmentDefinitions")];
  }
  const existing = guest.networks.value;
  const missing = desired.filter((name) => !existing.has(name));
  return missing.length === 0
    ? [ok("Networks", desired.join(", "))]
    : [
        failure(
          "Networks",
          `there is no NetworkAttachmentDefinition ${missing.join(", no ")}`,
          "create it, or correct networkName in the VM's networks",
        ),
      ];
}

const FREE_PAGE_ANNOTATION = "kubevirt.io/free-page-reporting-disabled";

/** Checks instances that were started for protection. */
function checkVmis({ vmis }: GuestFacts): readonly Finding[] {
  const sides = valueOr(vmis, []).filter(({ metadata }) => metadata.annotations?.[vmiAnnotations.guest] !== undefined);
  return [...sides.flatMap(checkFreePages), ...checkSharing(sides)];
}

function checkFreePages(vmi: VmiView): readonly Finding[] {
  return vmi.metadata.annotations?.[FREE_PAGE_ANNOTATION] === "true"
    ? []
    : [
        warning(
          "FreePageReporting",
          `${keyOf(vmi.metadata)} reports its free pages all the time, but the node gets none back while the VM is protected`,
          `annotation ${FREE_PAGE_ANNOTATION}: "true" in the VM's template; Twinrun sets it at the next start`,
        ),
      ];
}

/** Each side must have its own copy: a volume under both sides would be written by both. */
function checkSharing(sides: readonly VmiView[]): readonly Finding[] {
  const claims = sides.map((side) =>
    listClaims(side.spec ?? {}).map((claim) => `${side.metadata.namespace ?? ""}/${claim}`),
  );
  const [first = [], ...others] = claims;
  const shared = first.filter((claim) => others.some((other) => other.includes(claim)));
  if (sides.length < 2) {
    return [];
  }
  return shared.length === 0
    ? [ok("VolumePerSide", "each replica has its own volumes")]
    : [
        failure(
          "VolumePerSide",
          `both replicas use ${shared.join(", ")}`,
          "delete the standby's VirtualMachineInstance; Twinrun recreates it",
        ),
      ];
}
