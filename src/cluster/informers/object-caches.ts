/**
 * Informer caches for everything that the operator reads, and the mapping of changes to the affected ProtectedVMs.
 *
 * KubeVirt and CDI may be missing or installed later, in which case their caches are empty. Only a definite response
 * from the API server marks a kind as missing, because planners treat an uncached object as deleted.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { DrPolicy } from "../../api/dr-policy.ts";
import type { GuestPair } from "../../api/guest-pair.ts";
import type { ProtectedVm } from "../../api/protected-vm.ts";
import type { SplitSitePair } from "../../api/split-site-pair.ts";
import { GUEST_LABEL } from "../../api/vmi-contract.ts";
import { isTrue } from "../../api/conditions.ts";
import type {
  Claim,
  ClusterNode,
  DataVolume,
  LauncherPod,
  Pod,
  StorageClass,
  VirtualMachine,
  Vmi,
  Volume,
} from "../core/objects/cluster-objects.ts";
import { summarizePair } from "../core/objects/pair-summary.ts";
import type { Cluster, ListScope } from "../../platform/kube/cluster.ts";
import { keyOf, kindOf, type KubeObject, type ResourceKind } from "../../platform/kube/kube-object.ts";
import { type Change, Reflector } from "../../platform/kube/reflector.ts";
import { isSameJson } from "../../lib/json-merge.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import {
  type RawObject,
  trimVolume,
  trimClaim,
  trimDataVolume,
  trimLauncher,
  trimVirtualMachine,
  trimNode,
  trimPod,
  trimVmi,
  stripApplyMetadata,
  trimProtectedVm,
} from "./cache-transforms.ts";
import { choosePair, newGuestName } from "../core/objects/vm-identity.ts";
import { findLatestWarning, trimPodWarning, POD_WARNINGS, type PodWarning } from "./pod-warnings.ts";
import { SchedulingCaches } from "./scheduling-caches.ts";
import type { FindAttachment } from "../../api/network-blockers.ts";
import {
  type WithMetadata,
  guestKeysOf,
  ownerKeyOf,
  ownerKeysOf,
  virtualMachineKeysOf,
  groupKeysOf,
  VM_INDEXES,
  sitePairKeysOf,
  stateKeysOf,
  policyKeysOf,
} from "./cache-indexes.ts";

export const cachedKinds = {
  protectedVm: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"),
  pair: kindOf("twinrun.dev/v1alpha1", "GuestPair"),
  splitSitePair: kindOf("twinrun.dev/v1alpha1", "SplitSitePair"),
  drPolicy: kindOf("twinrun.dev/v1alpha1", "DRPolicy"),
  vmi: kindOf("kubevirt.io/v1", "VirtualMachineInstance"),
  machine: kindOf("kubevirt.io/v1", "VirtualMachine"),
  dataVolume: kindOf("cdi.kubevirt.io/v1beta1", "DataVolume"),
  claim: kindOf("v1", "PersistentVolumeClaim"),
  volume: kindOf("v1", "PersistentVolume"),
  storageClass: kindOf("storage.k8s.io/v1", "StorageClass"),
  node: kindOf("v1", "Node"),
  pod: kindOf("v1", "Pod"),
  event: kindOf("v1", "Event"),
  attachment: kindOf("k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition"),
  secret: kindOf("v1", "Secret"),
  configMap: kindOf("v1", "ConfigMap"),
  lease: kindOf("coordination.k8s.io/v1", "Lease"),
} as const;

const AGENTS = "app.kubernetes.io/component=agent";
const MISSING_RETRY_MS = 30_000;
const DISCOVERY_RETRY_MS = 1_000;

export type StoredVm = KubeObject & Pick<ProtectedVm, "spec" | "status">;
export type StoredSitePair = KubeObject & Pick<SplitSitePair, "spec" | "status">;
export type StoredPolicy = KubeObject & Pick<DrPolicy, "spec" | "status">;

export type CachesOptions = {
  readonly cluster: Pick<Cluster, "listPages" | "watch" | "hasResource">;
  /** The namespace of GuestPairs and agents. */
  readonly namespace: string;
  /** Enqueues a ProtectedVM by key. */
  readonly onChange: (key: string) => void;
  /** Enqueues a SplitSitePair by name. */
  readonly onSitesChange: (name: string) => void;
  /** Enqueues a DRPolicy by name. */
  readonly onPolicyChange: (name: string) => void;
  readonly log: Log;
};

type Startable = Pick<Reflector<KubeObject>, "start" | "stop" | "synced">;

export class ObjectCaches {
  readonly #options: CachesOptions;
  readonly #all: Startable[] = [];
  /** Kinds that the cluster may not have. */
  readonly #optional = new Map<ResourceKind, { readonly reflector: Startable; timer: NodeJS.Timeout | undefined }>();
  readonly protectedVms: Reflector<StoredVm>;
  readonly pairs: Reflector<KubeObject & GuestPair>;
  readonly splitSitePairs: Reflector<StoredSitePair>;
  readonly drPolicies: Reflector<StoredPolicy>;
  readonly vmis: Reflector<RawObject, Vmi>;
  /** Pods of the instances of protected guests. */
  readonly launchers: Reflector<RawObject, LauncherPod>;
  readonly machines: Reflector<RawObject, VirtualMachine>;
  readonly dataVolumes: Reflector<RawObject, DataVolume>;
  readonly claims: Reflector<RawObject, Claim>;
  readonly volumes: Reflector<RawObject, Volume>;
  readonly nodes: Reflector<RawObject, ClusterNode>;
  readonly agents: Reflector<RawObject, Pod>;
  readonly scheduling: SchedulingCaches;
  readonly #attachments: Reflector<RawObject, Pick<RawObject, "spec">>;
  readonly #podWarnings: Reflector<RawObject, PodWarning>;
  readonly #storageClasses: Reflector<KubeObject & StorageClass>;
  #isStopped = false;
  #hasDataVolumes = false;

  constructor(options: CachesOptions) {
    this.#options = options;
    const { namespace } = options;
    this.protectedVms = this.#open<StoredVm, StoredVm>({
      kind: cachedKinds.protectedVm,
      transform: trimProtectedVm,
      indexes: VM_INDEXES,
      onChange: this.#vmChanged,
    });
    this.pairs = this.#open<KubeObject & GuestPair, KubeObject & GuestPair>({
      kind: cachedKinds.pair,
      scope: { namespace },
      transform: stripApplyMetadata,
      indexes: { node: ({ spec }) => spec.sides.map(({ node }) => node), owner: ownerKeysOf },
      onChange: this.#pairChanged,
    });
    this.splitSitePairs = this.#open<StoredSitePair, StoredSitePair>({
      kind: cachedKinds.splitSitePair,
      isOptional: true,
      transform: stripApplyMetadata,
      onChange: this.#sitesChanged,
    });
    this.drPolicies = this.#openPolicies();
    const perGuest = { indexes: { guest: guestKeysOf, owner: ownerKeysOf }, onChange: this.#ownedChanged };
    this.vmis = this.#open<RawObject, Vmi>({
      kind: cachedKinds.vmi,
      isOptional: true,
      transform: trimVmi,
      ...perGuest,
      onChange: this.#vmiChanged,
    });
    this.launchers = this.#open<RawObject, LauncherPod>({
      kind: cachedKinds.pod,
      scope: { labelSelector: GUEST_LABEL },
      transform: trimLauncher,
      ...perGuest,
    });
    this.machines = this.#open<RawObject, VirtualMachine>({
      kind: cachedKinds.machine,
      isOptional: true,
      transform: trimVirtualMachine,
      onChange: this.#virtualMachineChanged,
    });
    this.dataVolumes = this.#open<RawObject, DataVolume>({
      kind: cachedKinds.dataVolume,
      isOptional: true,
      transform: trimDataVolume,
      ...perGuest,
    });
    this.claims = this.#open<RawObject, Claim>({
      kind: cachedKinds.claim,
      transform: trimClaim,
      indexes: { ...perGuest.indexes, state: stateKeysOf },
      onChange: this.#claimChanged,
    });
    this.volumes = this.#openVolumes();
    this.nodes = this.#open<RawObject, ClusterNode>({
      kind: cachedKinds.node,
      transform: trimNode,
      onChange: this.#nodeChanged,
    });
    this.agents = this.#openAgents(namespace);
    this.scheduling = new SchedulingCaches((config) => this.#open({ ...config, onChange: () => undefined }));
    this.#attachments = this.#openAttachments();
    this.#podWarnings = this.#openPodWarnings();
    this.#storageClasses = this.#openStorageClasses();
  }

  /** Volume changes are observed through their claims. */
  #openVolumes(): Reflector<RawObject, Volume> {
    return this.#open<RawObject, Volume>({
      kind: cachedKinds.volume,
      transform: trimVolume,
      onChange: () => undefined,
    });
  }

  #openStorageClasses(): Reflector<KubeObject & StorageClass> {
    return this.#open<KubeObject & StorageClass, KubeObject & StorageClass>({
      kind: cachedKinds.storageClass,
      transform: stripApplyMetadata,
      // A VM's status has the size to which its classes let its disks grow.
      onChange: () => this.#enqueue(this.protectedVms.list()),
    });
  }

  #openAttachments(): Reflector<RawObject, Pick<RawObject, "spec">> {
    return this.#open<RawObject, Pick<RawObject, "spec">>({
      kind: cachedKinds.attachment,
      isOptional: true,
      transform: ({ spec }) => ({ spec }),
      // VMs of other namespaces notice the change at their next recheck.
      onChange: ({ key }) => this.#enqueue(this.protectedVms.listBy("namespace", key.split("/")[0] ?? "")),
    });
  }

  #openPodWarnings(): Reflector<RawObject, PodWarning> {
    return this.#open<RawObject, PodWarning>({
      kind: cachedKinds.event,
      scope: { fieldSelector: POD_WARNINGS },
      transform: trimPodWarning,
      indexes: { pod: ({ podUid }) => (podUid === undefined ? [] : [podUid]) },
      // A VM that waits for a pod is rechecked every few seconds.
      onChange: () => undefined,
    });
  }

  #openPolicies(): Reflector<StoredPolicy> {
    return this.#open<StoredPolicy, StoredPolicy>({
      kind: cachedKinds.drPolicy,
      isOptional: true,
      transform: stripApplyMetadata,
      onChange: this.#policyChanged,
    });
  }

  #openAgents(namespace: string): Reflector<RawObject, Pod> {
    return this.#open<RawObject, Pod>({
      kind: cachedKinds.pod,
      scope: { namespace, labelSelector: AGENTS },
      transform: trimPod,
      indexes: {},
      onChange: this.#agentChanged,
    });
  }

  /** Resolves once the caches of all installed kinds have synced. */
  async start(): Promise<void> {
    const optional = [...this.#optional];
    const present = await Promise.all(optional.map(([kind]) => this.#startOptional(kind)));
    if (this.#isStopped) {
      return;
    }
    const required = this.#all.filter(
      (each) => ![...this.#optional.values()].some((other) => other.reflector === each),
    );
    required.forEach((each) => each.start());
    const started = optional.flatMap(([, { reflector }], index) => (present[index] === true ? [reflector] : []));
    // Launcher pods and their events only improve messages, so the start does not wait for their caches.
    // Nor for namespaces and storage classes, which an earlier chart does not let the operator list.
    const skipped: readonly Startable[] = [
      this.launchers,
      this.#podWarnings,
      this.scheduling.namespaces,
      this.#storageClasses,
    ];
    const awaited = [...required, ...started].filter((each) => !skipped.includes(each));
    await Promise.all(awaited.map((each) => each.synced()));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const { timer } of this.#optional.values()) {
      clearTimeout(timer);
    }
    await Promise.all(this.#all.map((each) => each.stop()));
  }

  /** Undefined if the cluster has no Multus. */
  get findAttachment(): FindAttachment | undefined {
    return this.#attachments.isSynced ? (key) => this.#attachments.get(key) : undefined;
  }

  /** Undefined until the classes are listed. */
  get findStorageClass(): ((name: string) => StorageClass | undefined) | undefined {
    return this.#storageClasses.isSynced ? (name) => this.#storageClasses.get(name) : undefined;
  }

  /** The pods of a VM's replicas, each with its kubelet's latest warning. */
  listLaunchers(guest: string): readonly LauncherPod[] {
    return this.launchers
      .listBy("guest", guest)
      .map((pod) => ({ ...pod, warning: findLatestWarning(this.#podWarnings.listBy("pod", pod.metadata.uid ?? "")) }));
  }

  get hasDataVolumes(): boolean {
    return this.#hasDataVolumes;
  }

  /** Returns false and retries later if the kind is not installed. */
  async #startOptional(kind: ResourceKind): Promise<boolean> {
    const optional = this.#optional.get(kind);
    const isInstalled = await this.#discoverKind(kind);
    if (this.#isStopped) {
      return false;
    }
    if (!isInstalled) {
      this.#options.log.info({ kind: kind.kind }, "the cluster has no such kind yet");
      const timer = setTimeout(() => void this.#startOptional(kind), MISSING_RETRY_MS);
      timer.unref();
      if (optional !== undefined) {
        optional.timer = timer;
      }
      return false;
    }
    this.#hasDataVolumes ||= kind === cachedKinds.dataVolume;
    optional?.reflector.start();
    return true;
  }

  /** Retries until the API server responds, or the caches are stopped. */
  async #discoverKind(kind: ResourceKind): Promise<boolean> {
    const { cluster, log } = this.#options;
    for (let tries = 0; !this.#isStopped; tries += 1) {
      try {
        return await cluster.hasResource(kind);
      } catch (error) {
        log[tries === 0 ? "warn" : "debug"]({ kind: kind.kind, error }, "API discovery failed; retrying");
        await sleep(DISCOVERY_RETRY_MS);
      }
    }
    return false;
  }

  #open<T extends KubeObject, Cached>(config: {
    readonly kind: ResourceKind;
    readonly scope?: ListScope;
    readonly isOptional?: boolean;
    readonly transform: (object: T) => Cached;
    readonly indexes?: Readonly<Record<string, (cached: Cached) => readonly string[]>>;
    readonly onChange: (change: Change<Cached>) => void;
  }): Reflector<T, Cached> {
    const { cluster, log } = this.#options;
    const { kind, scope, transform, indexes = {}, isOptional = false, onChange } = config;
    const reflector = new Reflector<T, Cached>({ cluster, kind, scope, toEntry: transform, indexes, log });
    reflector.onChange((change) => {
      if (!isSameJson(withoutVersion(change.before), withoutVersion(change.after))) {
        onChange(change);
      }
    });
    this.#all.push(reflector);
    if (isOptional) {
      this.#optional.set(kind, { reflector, timer: undefined });
    }
    return reflector;
  }

  /** Changes of the status are ignored, because the operator writes the status itself; but a DRPolicy sums up those of its guests. */
  readonly #vmChanged = ({ key, before, after }: Change<StoredVm>): void => {
    if (!isSameJson(readRecovery(before), readRecovery(after))) {
      new Set([...policyKeysOf(before), ...policyKeysOf(after)]).forEach(this.#options.onPolicyChange);
    }
    const relevant = (object: StoredVm | undefined): unknown =>
      object === undefined ? undefined : withoutVersion({ ...object, status: undefined });
    if (!isSameJson(relevant(before), relevant(after))) {
      this.#options.onChange(key);
      [...sitePairKeysOf(before), ...sitePairKeysOf(after)].forEach(this.#options.onSitesChange);
      [...groupKeysOf(before), ...groupKeysOf(after)].forEach((group) => {
        this.#enqueue(this.protectedVms.listBy("group", group));
      });
      // Another ProtectedVM for the same VirtualMachine may be waiting for this one's deletion.
      [...virtualMachineKeysOf(before), ...virtualMachineKeysOf(after)].forEach((machine) =>
        this.#enqueueForVirtualMachine(machine),
      );
    }
  };

  /** Changes of the status are ignored, because the operator writes the status itself. */
  readonly #sitesChanged = ({ key, before, after }: Change<StoredSitePair>): void => {
    if (!isSameJson(before?.spec, after?.spec)) {
      this.#options.onSitesChange(key);
      this.#enqueue(this.protectedVms.listBy("sites", key));
    }
  };

  /** Guests need to know whether their policy is usable. The rest of its status is ignored, because the operator writes it. */
  readonly #policyChanged = ({ key, before, after }: Change<StoredPolicy>): void => {
    if (!isSameJson(before?.spec, after?.spec)) {
      this.#options.onPolicyChange(key);
    }
    const relevant = (policy: StoredPolicy | undefined): unknown => [
      policy?.spec,
      isTrue(policy?.status?.conditions, "Ready"),
    ];
    if (!isSameJson(relevant(before), relevant(after))) {
      this.#enqueue(this.protectedVms.listBy("policy", key));
    }
  };

  readonly #ownedChanged = ({ before, after }: Change<WithMetadata>): void => {
    // Finds the owner also when somebody has just removed the label.
    const owner = ownerKeyOf(after) ?? ownerKeyOf(before);
    if (owner !== undefined) {
      this.#options.onChange(owner);
    }
  };

  /** Reports of a guest's sides are also the source for the status of its sites. */
  readonly #pairChanged = (change: Change<GuestPair>): void => {
    this.#ownedChanged(change);
    const owner = ownerKeyOf(change.after) ?? ownerKeyOf(change.before);
    const protectedVm = owner === undefined ? undefined : this.protectedVms.get(owner);
    sitePairKeysOf(protectedVm).forEach(this.#options.onSitesChange);
    policyKeysOf(protectedVm).forEach(this.#options.onPolicyChange);
    const groups = groupKeysOf(protectedVm);
    if (groups.length > 0 && hasMoved(change)) {
      groups.forEach((group) => this.#enqueue(this.protectedVms.listBy("group", group)));
    }
  };

  readonly #vmiChanged = (change: Change<Vmi>): void => {
    this.#ownedChanged(change);
    this.#enqueueForVirtualMachine(change.key);
  };

  readonly #virtualMachineChanged = ({ key }: Change<VirtualMachine>): void => this.#enqueueForVirtualMachine(key);

  readonly #nodeChanged = ({ key }: Change<ClusterNode>): void => this.#enqueueForNode(key);

  readonly #agentChanged = ({ before, after }: Change<Pod>): void => {
    this.#enqueueForNode((after ?? before)?.spec?.nodeName ?? "");
  };

  /** A claim created by CDI shares only its name with its DataVolume. */
  readonly #claimChanged = (change: Change<Claim>): void => {
    this.#ownedChanged(change);
    const volume = this.dataVolumes.get(change.key);
    if (volume !== undefined) {
      this.#ownedChanged({ key: change.key, before: undefined, after: volume });
    }
  };

  #enqueueForVirtualMachine(machine: string): void {
    this.#enqueue(this.protectedVms.listBy("machine", machine));
  }

  #enqueue(protectedVms: readonly StoredVm[]): void {
    for (const { metadata } of protectedVms) {
      this.#options.onChange(keyOf(metadata));
    }
  }

  /** A node's change concerns the guests that have a side there, and all guests that wait for a node. */
  #enqueueForNode(node: string): void {
    this.splitSitePairs.keys().forEach((name) => {
      this.#options.onSitesChange(name);
    });
    this.drPolicies.keys().forEach((name) => {
      this.#options.onPolicyChange(name);
    });
    this.#enqueue(this.protectedVms.listBy("incomplete", ""));
    for (const pair of this.pairs.listBy("node", node)) {
      this.#ownedChanged({ key: "", before: undefined, after: pair });
    }
  }
}

/** The GuestPair of a ProtectedVM, also of a restored one. `namespace` is that of all GuestPairs. */
export const findCachedPair = (
  { pairs }: { readonly pairs: Pick<ObjectCaches["pairs"], "get" | "listBy"> },
  namespace: string,
  vm: WithMetadata["metadata"],
): (KubeObject & GuestPair) | undefined =>
  pairs.get(keyOf({ namespace, name: newGuestName(vm) })) ?? choosePair(pairs.listBy("owner", keyOf(vm)), vm);

/** True if the sides or the primary have changed, which the other guests of the group have to know. */
function hasMoved({ before, after }: Change<GuestPair>): boolean {
  const placements = [before, after].map((pair) => {
    const summary = pair && summarizePair(pair);
    return `${summary?.nodes.join(" ") ?? ""} ${summary?.primary ?? ""}`;
  });
  return placements[0] !== placements[1];
}

/** The fields of a VM that contribute to a DRPolicy's status. */
const readRecovery = (object: StoredVm | undefined): unknown => [
  object?.spec.disasterRecovery,
  object?.status?.disasterRecovery,
  object?.status?.conditions?.find(({ type }) => type === "RecoveryPointFresh"),
];

function withoutVersion(object: unknown): unknown {
  const { metadata, ...others } = (object ?? {}) as { readonly metadata?: object };
  return object === undefined ? undefined : { ...others, metadata: { ...metadata, resourceVersion: undefined } };
}
