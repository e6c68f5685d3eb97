/**
 * Informer transforms that trim cached objects, because a cluster may have thousands of unprotected VMs.
 *
 * The fields that planners read are typed in cluster-objects.ts. Each transform must list all of them, so that the
 * compiler catches omissions.
 */
import { CREATED_BY_LABEL, GUEST_LABEL, OUTDATED_LABEL, TRIAL_LABEL } from "../../api/vmi-contract.ts";
import {
  type Claim,
  type ClusterNode,
  type ClusterObject,
  type ContainerStatus,
  type DataVolume,
  type LauncherPod,
  type Pod,
  REVISION_LABEL,
  type VirtualMachine,
  type Vmi,
  type VmiCondition,
  type VmiInterface,
  VMI_CONDITION_TYPES,
  type Volume,
} from "../core/objects/cluster-objects.ts";
import { readPluggableParts, summarizeInstance, type InstanceStatus } from "../core/objects/instance-summary.ts";
import { readRequestedBytes } from "../core/objects/launcher-memory.ts";
import {
  IMPORT_ENDPOINT_ANNOTATION,
  POPULATED_ANNOTATION,
  RESTORE_LABELS,
  SKIP_RESTORE_ANNOTATION,
} from "../core/objects/backup-tools.ts";
import { isNodeProblem } from "../core/objects/node-problems.ts";
import { listAntiAffinityTerms, type ScheduledPod } from "../core/objects/pod-topology.ts";
import { DISRUPTIVE_REQUESTS } from "../core/objects/request-time.ts";
import { claimNameOf } from "../core/guest/guest-source.ts";
import { ORIGINAL_ANNOTATION } from "../core/guest/original-spec.ts";
import { SELECTED_NODE_ANNOTATION } from "../core/pair/volume-affinity.ts";
import { BETA_CLASS_ANNOTATION, PROVISIONER_ANNOTATION } from "../core/sides/claim-expansion.ts";
import { NETWORK_STATUS_ANNOTATION, NETWORKS_ANNOTATION } from "../core/sides/missing-networks.ts";
import { SHUTDOWN_MESSAGE } from "../core/objects/node-eligibility.ts";
import { PREALLOCATED_ANNOTATION } from "../core/sides/volumes.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import { findSpecialKind } from "../../platform/net/special-address.ts";
import { STATE_CLAIM_LABEL } from "../core/objects/persistent-state.ts";
import type { InstanceSpec } from "../../api/kube-types.ts";
import { asObjects, asText, type Json, readObjects, readPath } from "../../lib/json-merge.ts";

/** An object as the API server returns it. */
export type RawObject = KubeObject & ClusterObject;

/** All fields of `T`, of which none may be left out. */
type AllFields<T> = { readonly [Field in keyof T]-?: T[Field] };
type Trimmed<T extends { readonly spec?: unknown; readonly status?: unknown }> = Omit<T, "spec" | "status"> & {
  readonly [Part in keyof T & ("spec" | "status")]-?: AllFields<NonNullable<T[Part]>>;
};

/** kubectl stores a full copy of the object in this annotation. */
const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";

export function stripApplyMetadata<T extends KubeObject>(object: T): T {
  const annotations = Object.entries(object.metadata.annotations ?? {}).filter(([name]) => name !== LAST_APPLIED);
  return {
    ...object,
    metadata: { ...object.metadata, managedFields: undefined, annotations: Object.fromEntries(annotations) },
  };
}

/** Retains `managedFields` only while they date a request; see request-time.ts. */
export function trimProtectedVm<T extends KubeObject>(object: T): T {
  const { annotations = {}, managedFields } = object.metadata;
  const trimmed = stripApplyMetadata(object);
  return DISRUPTIVE_REQUESTS.some((name) => name in annotations)
    ? { ...trimmed, metadata: { ...trimmed.metadata, managedFields } }
    : trimmed;
}

/** Drops most of the status, which KubeVirt updates often. */
export function trimVirtualMachine(object: RawObject): VirtualMachine {
  const { apiVersion, kind, metadata, spec } = stripApplyMetadata(object);
  const {
    desiredGeneration,
    runStrategy,
    stateChangeRequests,
    instancetypeRef,
    preferenceRef,
    changedBlockTracking,
    conditions = [],
  } = (object as VirtualMachine).status ?? {};
  const trimmed = conditions
    .filter(({ type }) => type === "RestartRequired" || type === "Failure")
    .map(({ type, status, message }) => (type === "Failure" ? { type, status, message } : { type, status }));
  const status: Trimmed<VirtualMachine>["status"] = {
    desiredGeneration,
    runStrategy,
    stateChangeRequests,
    instancetypeRef,
    preferenceRef,
    changedBlockTracking: changedBlockTracking && { state: changedBlockTracking.state },
    conditions: trimmed,
  };
  // See adopted-vm.ts.
  const isAdopted = metadata.annotations?.[ORIGINAL_ANNOTATION] !== undefined;
  const managedFields = isAdopted ? object.metadata.managedFields : undefined;
  return { apiVersion, kind, metadata: { ...metadata, managedFields }, spec, status };
}

const trimMetadata = ({ metadata }: KubeObject): KubeObject["metadata"] => {
  const { name, namespace, uid, resourceVersion, creationTimestamp, deletionTimestamp, labels, annotations } = metadata;
  return { name, namespace, uid, resourceVersion, creationTimestamp, deletionTimestamp, labels, annotations };
};

/** Keeps only Twinrun's own annotations, because others are long and change often. `others` names what else is kept. */
function trimToTwinrunKeys(
  object: KubeObject,
  others: { readonly labels?: readonly string[]; readonly annotations?: readonly string[] } = {},
): KubeObject["metadata"] {
  const metadata = trimMetadata(object);
  const { labels = [], annotations = [] } = others;
  return {
    ...metadata,
    annotations: pick(metadata.annotations, (name) => name.startsWith("twinrun.dev/") || annotations.includes(name)),
    labels: pick(metadata.labels, (name) => name === GUEST_LABEL || labels.includes(name)),
  };
}

type StringMap = Readonly<Record<string, string>>;

const pick = (entries: StringMap | undefined, shouldRetain: (name: string) => boolean): StringMap =>
  Object.fromEntries(Object.entries(entries ?? {}).filter(([name]) => shouldRetain(name)));

export function trimVmi(object: RawObject): Vmi & Pick<Trimmed<Vmi>, "status"> {
  const {
    phase,
    nodeName,
    activePods,
    evacuationNodeName,
    fsFreezeStatus,
    topologyHints,
    launcherContainerImageVersion,
    conditions,
  } = (object as Vmi).status ?? {};
  const relevant = VMI_CONDITION_TYPES.flatMap(
    (type) => conditions?.find((condition) => condition.type === type) ?? [],
  );
  const trimmed = relevant.map(({ type, status, message, lastTransitionTime: at }): VmiCondition =>
    type === "PodScheduled" && status === "False"
      ? { type, status, message, lastTransitionTime: at }
      : { type, status, message },
  );
  const isProtected = object.metadata.labels?.[GUEST_LABEL] !== undefined;
  const { spec = {}, status = {} } = object as RawObject & { readonly status?: InstanceStatus };
  const interfaces = isProtected ? (status.interfaces ?? []).flatMap(trimInterface) : undefined;
  return {
    apiVersion: object.apiVersion,
    kind: object.kind,
    metadata: {
      ...trimToTwinrunKeys(object, { labels: [OUTDATED_LABEL, TRIAL_LABEL], annotations: [SKIP_RESTORE_ANNOTATION] }),
      ...trimOwners(object),
    },
    ...(isProtected
      ? { memoryBytes: readPluggableParts(spec).memoryBytes, requestedBytes: readRequestedBytes(spec) }
      : {}),
    outline: isProtected ? undefined : summarizeInstance(spec, status),
    spec: isProtected ? trimVmiSpec(spec) : {},
    status: {
      phase,
      nodeName,
      activePods,
      evacuationNodeName,
      fsFreezeStatus,
      topologyHints,
      launcherContainerImageVersion,
      conditions: trimmed,
      interfaces,
    },
  };
}

const trimVmiSpec = (spec: InstanceSpec): Trimmed<Vmi>["spec"] => ({
  hostname: spec.hostname,
  networks: asObjects(spec.networks),
  volumes: asObjects(spec.volumes).filter((volume) => claimNameOf(volume) !== undefined),
  tolerations: asObjects(spec.tolerations),
  terminationGracePeriodSeconds: spec.terminationGracePeriodSeconds,
});

function trimInterface(given: NonNullable<InstanceStatus["interfaces"]>[number]): readonly AllFields<VmiInterface>[] {
  const { ipAddress: first, ipAddresses: all } = given;
  const name = asText(given.name);
  const ipAddress = findGuestAddress([first, ...(all ?? [])]);
  return name === undefined || ipAddress === undefined
    ? []
    : [{ name, ipAddress, infoSource: asText(given.infoSource) }];
}

/** Returns the first ordinary unicast address. The guest agent is untrusted, so special addresses are dropped. */
export function findGuestAddress(given: readonly unknown[]): string | undefined {
  return given.find((each): each is string => typeof each === "string" && findSpecialKind(each) === undefined);
}

const limitsStorage = (container: Json): boolean =>
  readPath(container, "resources", "limits", "ephemeral-storage") !== undefined;

export function trimLauncher(object: RawObject): Trimmed<LauncherPod> {
  const { podIP, initContainerStatuses, containerStatuses, reason, message } = (object as LauncherPod).status ?? {};
  return {
    apiVersion: object.apiVersion,
    kind: object.kind,
    metadata: trimToTwinrunKeys(object, {
      labels: [CREATED_BY_LABEL],
      annotations: [NETWORKS_ANNOTATION, NETWORK_STATUS_ANNOTATION],
    }),
    hasStorageLimit: readObjects(object, "spec", "containers").some(limitsStorage) || undefined,
    status: {
      podIP,
      initContainerStatuses: initContainerStatuses?.map(trimContainer),
      containerStatuses: containerStatuses?.map(trimContainer),
      reason,
      message,
    },
  };
}

/** The state of a running container is not kept, because nothing reads it. */
function trimContainer({ name, state }: ContainerStatus): AllFields<ContainerStatus> {
  const { waiting, terminated } = state ?? {};
  const { exitCode, reason, message, finishedAt } = terminated ?? {};
  return {
    name,
    state: {
      waiting: waiting && { reason: waiting.reason, message: waiting.message },
      terminated: exitCode === undefined ? undefined : { exitCode, reason, message, finishedAt },
    },
  };
}

const trimOwners = ({ metadata: { ownerReferences } }: RawObject): Pick<RawObject["metadata"], "ownerReferences"> =>
  ownerReferences?.some(({ kind }) => ["ProtectedVM", "VirtualMachineInstance", "DataVolume"].includes(kind)) === true
    ? { ownerReferences }
    : {};

export function trimClaim(object: RawObject): Trimmed<Claim> {
  const { volumeMode, storageClassName, resources, volumeName, dataSource, selector } = (object as Claim).spec ?? {};
  const { phase, capacity } = (object as Claim).status ?? {};
  return {
    apiVersion: object.apiVersion,
    kind: object.kind,
    metadata: {
      ...trimToTwinrunKeys(object, {
        labels: [STATE_CLAIM_LABEL, ...RESTORE_LABELS],
        annotations: [
          PREALLOCATED_ANNOTATION,
          PROVISIONER_ANNOTATION,
          SELECTED_NODE_ANNOTATION,
          BETA_CLASS_ANNOTATION,
          IMPORT_ENDPOINT_ANNOTATION,
        ],
      }),
      ...trimOwners(object),
    },
    spec: { volumeMode, storageClassName, resources, volumeName, dataSource, selector },
    status: { phase, capacity },
  };
}

export function trimDataVolume(object: RawObject): Trimmed<DataVolume> {
  const { phase, restartCount } = (object as DataVolume).status ?? {};
  return {
    apiVersion: object.apiVersion,
    kind: object.kind,
    metadata: { ...trimToTwinrunKeys(object, { annotations: [POPULATED_ANNOTATION] }), ...trimOwners(object) },
    spec: { source: { blank: (object as DataVolume).spec?.source?.blank } },
    status: { phase, restartCount },
  };
}

export function trimVolume(object: RawObject): Trimmed<Volume> {
  const { name, resourceVersion } = object.metadata;
  const { nodeAffinity }: NonNullable<Volume["spec"]> = object.spec ?? {};
  return {
    apiVersion: object.apiVersion,
    kind: object.kind,
    metadata: { name, resourceVersion },
    spec: { nodeAffinity },
  };
}

/** Drops heartbeat times, so that they do not count as changes. */
export function trimNode(object: RawObject): Trimmed<ClusterNode> {
  const { unschedulable, taints } = (object as ClusterNode).spec ?? {};
  const { conditions, addresses, allocatable, nodeInfo } = (object as ClusterNode).status ?? {};
  const metadata = trimMetadata(object);
  return {
    apiVersion: object.apiVersion,
    kind: object.kind,
    metadata: { ...metadata, annotations: pick(metadata.annotations, (name) => name.startsWith("twinrun.dev/")) },
    spec: { unschedulable, taints },
    status: {
      conditions: trimConditions(conditions, isNodeProblem),
      addresses,
      allocatable: {
        memory: allocatable?.["memory"] ?? "",
        ...pick(allocatable, (name) => name.startsWith("hugepages-")),
      },
      nodeInfo: nodeInfo && { bootID: nodeInfo.bootID },
    },
  };
}

type ReadyConditions = NonNullable<ClusterNode["status"]>["conditions"];

type CachedCondition = NonNullable<ReadyConditions>[number];

const trimConditions = (
  conditions: ReadyConditions,
  shouldRetain: (condition: CachedCondition) => boolean = () => false,
): readonly AllFields<CachedCondition>[] =>
  (conditions ?? [])
    .filter((condition) => condition.type === "Ready" || shouldRetain(condition))
    .map(({ type, status, lastTransitionTime, message }) => ({
      type,
      status,
      lastTransitionTime,
      message: message?.includes(SHUTDOWN_MESSAGE) === true ? SHUTDOWN_MESSAGE : undefined,
    }));

export const trimScheduledPod = ({ metadata, spec = {} }: RawObject): ScheduledPod => ({
  namespace: metadata.namespace ?? "",
  name: metadata.name,
  labels: metadata.labels ?? {},
  node: asText(spec["nodeName"]) ?? "",
  isTerminating: metadata.deletionTimestamp !== undefined,
  antiAffinity: listAntiAffinityTerms(spec),
});

export function trimPod(object: RawObject): Trimmed<Pod> {
  const { nodeName } = (object as Pod).spec ?? {};
  const { conditions, initContainerStatuses, containerStatuses } = (object as Pod).status ?? {};
  return {
    apiVersion: object.apiVersion,
    kind: object.kind,
    metadata: trimToTwinrunKeys(object, { labels: [REVISION_LABEL] }),
    spec: { nodeName },
    status: {
      conditions: trimConditions(conditions),
      initContainerStatuses: initContainerStatuses?.map(trimContainer),
      containerStatuses: containerStatuses?.map(({ started, state }) => ({
        started,
        state: { running: state?.running },
      })),
    },
  };
}
