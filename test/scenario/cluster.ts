/**
 * In-memory cluster for operator scenarios: API objects, and the behaviour of KubeVirt, agents and engines in steps of
 * a second. The planner and reconciler are real; only what they observe is simulated.
 *
 * Engines are minimal: in sync three seconds after both sides exist, and a takeover one second after the owner goes
 * silent. The protocol simulator (test/sim) covers their real behaviour.
 */
import { type DrPolicy, type DrPolicyStatus, parseDrPolicy } from "../../src/api/dr-policy.ts";
import { type GuestPair, parseGuestPair } from "../../src/api/guest-pair.ts";
import { reduceForDeletion } from "../../src/api/invalid-objects.ts";
import { parseProtectedVm, type ProtectedVm, type ProtectedVmStatus } from "../../src/api/protected-vm.ts";
import {
  lastRequestAnnotations,
  LAST_OVERRIDE_ANNOTATION,
  POWER_ERROR_ANNOTATION,
  REPLICATION_LINKS_ANNOTATION,
} from "../../src/api/requests.ts";
import { parseSplitSitePair, type SplitSitePair } from "../../src/api/split-site-pair.ts";
import { CREATED_BY_LABEL, GUEST_LABEL, OUTDATED_LABEL, vmiAnnotations } from "../../src/api/vmi-contract.ts";
import type { ClusterObject, ObjectName, Vmi } from "../../src/cluster/core/objects/cluster-objects.ts";
import { DISRUPTIVE_REQUESTS, findRequestTimeMs } from "../../src/cluster/core/objects/request-time.ts";
import { listUsedPorts } from "../../src/cluster/core/objects/engine-ports.ts";
import type { HardwarePolicy } from "../../src/api/hardware-fault.ts";
import { exemptFromPruning } from "../../src/cluster/core/objects/gitops-tools.ts";
import { listIsolatedNodes } from "../../src/cluster/core/faults/component-faults.ts";
import { guestNameOf, parseSideSuffix } from "../../src/api/guest-names.ts";
import { choosePolicyName } from "../../src/api/snapshot-vault.ts";
import { planDrPolicyStatus, type PolicyCredentials } from "../../src/recovery/core/plan/dr-policy-status.ts";
import type { Action, Observed, PlannedEvent } from "../../src/cluster/core/guest/plan-types.ts";
import { listLinkUsage } from "../../src/cluster/core/objects/link-capacity.ts";
import { summarizePair } from "../../src/cluster/core/objects/pair-summary.ts";
import { SELECTED_NODE_ANNOTATION } from "../../src/cluster/core/pair/volume-affinity.ts";
import {
  isJson,
  isSameJson,
  type Json,
  mergeJson,
  readObject,
  readObjects,
  readPath,
  readText,
} from "../../src/lib/json-merge.ts";
import { parseQuantity } from "../../src/lib/quantity.ts";
import { PIN_ANNOTATION } from "../../src/api/pinned-machine.ts";
import {
  type RawObject,
  trimVolume,
  trimClaim,
  trimDataVolume,
  trimLauncher,
  trimVirtualMachine,
  trimNode,
  trimPod,
  trimScheduledPod,
  trimProtectedVm,
  trimVmi,
} from "../../src/cluster/informers/cache-transforms.ts";
import { viewRecovered } from "../../src/recovery/core/plan/recovered-view.ts";
import { describe, type ReconcileMemo, type ProtectedVmCluster } from "../../src/operator/protected-vm-reconciler.ts";

import { SimulatedCaches } from "./caches.ts";
import { parseOnce } from "./parse-once.ts";
import { SimulatedRecoverySite } from "./recovery-site.ts";
import { FINALIZER } from "../../src/operator/core/deletion/protected-vm-deletion.ts";
import { isCreatedFor } from "../../src/cluster/core/objects/vm-identity.ts";
import { chooseGuestName } from "../../src/cluster/core/guest/guest-choice.ts";
import { type GuestNotes, NOTES_ANNOTATION, parseNotes } from "../../src/cluster/core/objects/guest-notes.ts";
import { changesOnlyLocation, formatPower, runInstanceCommand, runStateChanges } from "./power.ts";
import { stateKeysOf } from "../../src/cluster/informers/cache-indexes.ts";
import { hasPersistentState } from "../../src/cluster/core/objects/persistent-state.ts";
import { findStateClaim, planBackendClaim } from "../lab/kubernetes/kubevirt/backend-storage.ts";
import type { Vmi as LabVmi } from "../lab/kubernetes/kubevirt/vmi.ts";
import { SimulatedHostNetworks } from "./host-networks.ts";
import { SimulatedDomainStarts } from "./domain-starts.ts";
import { SimulatedPresets } from "./presets.ts";
import { SimulatedScheduler } from "./scheduler.ts";
import { SimulatedServers } from "./servers.ts";
import { findRequestError, SimulatedStorage } from "./storage.ts";
import { SimulatedVolumes } from "./volumes.ts";

export class RefusedBySimulation extends Error {}

export const SYSTEM = "twinrun";
/** Annotation of an unbound local claim: the node on which KubeVirt would start a guest without a node selector. */
export const LOCAL_ANNOTATION = "simulated/local";
const START_MS = Date.parse("2026-11-27T12:00:00Z");

const readProtectedVm = parseOnce(parseProtectedVm);
const readGuestPair = parseOnce(parseGuestPair);
const readDrPolicy = parseOnce(parseDrPolicy);
export const readNotes = parseOnce(parseNotes);

export type Stored = { -readonly [Key in keyof ClusterObject]: ClusterObject[Key] } & { status?: Json };

export class SimulatedCluster implements ProtectedVmCluster {
  onRecordDeleted: (guest: string) => void = () => {};
  seconds = 0;
  readonly lines: string[] = [];
  readonly #objects = new Map<string, Stored>();
  readonly #poweredOff = new Set<string>();
  readonly storage = new SimulatedStorage(this);
  readonly volumes = new SimulatedVolumes(this);
  readonly caches = new SimulatedCaches(this);
  readonly recoverySite = new SimulatedRecoverySite(this);
  readonly domainStarts = new SimulatedDomainStarts(this);
  readonly scheduler = new SimulatedScheduler(this);
  readonly servers = new SimulatedServers(this, SYSTEM);
  readonly hostNetworks = new SimulatedHostNetworks(this);
  readonly presets = new SimulatedPresets();
  #counter = 0;
  readonly #protectedVmNames: string[] = [];
  readonly #secondSuffixes = new Set<string>();
  /** Kinds whose creation is refused, or patch-KIND for a patch, with the server's words. */
  readonly refusals = new Map<string, string>();
  storeRedundancy: Observed["storeRedundancy"];
  /** Instances whose pods exceed a quota, as NAMESPACE/NAME-PREFIX. */
  overQuota: string | undefined;
  /** A ResourceQuota for the memory that the VMIs name. */
  memoryQuota: { readonly field: "requests" | "limits"; readonly bytes: number } | undefined;
  /** KubeVirt's latest error for those instances. */
  syncError = "exceeded quota";
  maxReplicasPerNode = 100;
  findAttachment: Observed["findAttachment"];
  hasDataVolumes = true;
  /** With a CSI driver, CDI names its importer as the data source of each claim, also of a blank one. */
  hasCsiDriver = false;
  /** If set, new pods fail to start with this kubelet message. */
  startFailure: string | undefined;
  /** Limits that failure to one node. */
  startFailureNode: string | undefined;
  /** KubeVirt's webhook rejects a VMI that contains this text. */
  invalidText: string | undefined;
  /** The pod of a VMI that names this image waits for it forever. */
  missingImage: string | undefined;
  leadingSinceMs = 0;
  hardwarePolicy: HardwarePolicy = "Report";
  renewsLaunchers = true;
  /** False if CDI's imports for second replicas cannot reach their URLs. */
  canFetch = true;
  /** A fetch that gets no answer waits for ever, and counts no failure. */
  doFetchesHang = false;
  /** The garbage collector is behind: the claim of a deleted DataVolume stays as it is. */
  doClaimsLinger = false;
  /** Time for which a deleted VMI's QEMU keeps running; see terminationGracePeriodSeconds. */
  graceSeconds = 0;
  /** The chart's policy guest-stops.yaml is installed. */
  hasStopPolicy = true;
  /** The engines' port range. */
  ports = { low: 7_100, high: 8_099 };
  /** Unusable credentials, by DRPolicy. */
  readonly badCredentials = new Map<string, PolicyCredentials>();
  /** KubeVirt's updates of VirtualMachine status: complete, without a generation, or none. */
  machineStatus = "all";
  lastAction = "";

  get nowMs(): number {
    return START_MS + this.seconds * 1_000;
  }

  iso(): string {
    return new Date(this.nowMs).toISOString();
  }

  log(who: string, what: string): void {
    this.lines.push(`${String(this.seconds).padStart(5)}s  ${who.padEnd(9)} ${what}`);
  }

  // User actions.

  addNode(
    name: string,
    {
      labels = {},
      models = ["Haswell", "Skylake-Server"],
      links,
    }: { labels?: Record<string, string>; models?: string[]; links?: string | undefined } = {},
  ): void {
    const kubevirt = models.map((model) => [`cpu-model.node.kubevirt.io/${model}`, "true"]);
    this.put({
      apiVersion: "v1",
      kind: "Node",
      metadata: {
        name,
        labels: {
          "kubernetes.io/hostname": name,
          "kubevirt.io/schedulable": "true",
          "machine-type.node.kubevirt.io/pc-q35-rhel9.4.0": "true",
          "machine-type.node.kubevirt.io/pc-q35-rhel9.6.0": "true",
          ...(Object.fromEntries(kubevirt) as Record<string, string>),
          ...labels,
        },
        ...(links === undefined ? {} : { annotations: { [REPLICATION_LINKS_ANNOTATION]: links } }),
      },
      spec: {},
      status: {
        conditions: [{ type: "Ready", status: "True", lastTransitionTime: this.iso() }],
        addresses: [{ type: "InternalIP", address: `10.0.0.${this.listKind("Node").length + 1}` }],
        allocatable: { memory: "16Gi" },
        nodeInfo: { bootID: `boot-${this.seconds}` },
      },
    });
    this.put({
      apiVersion: "v1",
      kind: "Pod",
      metadata: { name: `agent-${name}`, namespace: SYSTEM },
      spec: { nodeName: name },
      status: { conditions: [{ type: "Ready", status: "True", lastTransitionTime: this.iso() }] },
    });
  }

  power(name: string, isOn: boolean): void {
    if (isOn) {
      this.#poweredOff.delete(name);
      this.setStatus("Node", { name }, { nodeInfo: { bootID: `reboot-${this.seconds}` } });
      this.#setReady("Node", "", name, "True");
      this.#setReady("Pod", SYSTEM, `agent-${name}`, "True");
      for (const vmi of this.listKind("VirtualMachineInstance").filter(
        (each) => readText(each.status, "nodeName") === name,
      )) {
        this.#setStatus(vmi, { phase: "Failed" });
      }
    } else {
      this.#poweredOff.add(name);
    }
    this.log("person", `powers ${name} ${isOn ? "on" : "off"}`);
  }

  /** KubeVirt sets this label as soon as its version differs from that of a VMI's pod. */
  outdateInstances(): void {
    for (const vmi of this.listKind("VirtualMachineInstance")) {
      vmi.metadata = { ...vmi.metadata, labels: { ...vmi.metadata.labels, [OUTDATED_LABEL]: "" } };
    }
    this.log("kubevirt", "has a new launcher");
  }

  isOff = (name: string): boolean => this.#poweredOff.has(name);

  setAgentReady(node: string, isReady: boolean): void {
    this.#setReady("Pod", SYSTEM, `agent-${node}`, isReady ? "True" : "False");
    this.log("cluster", `the agent of ${node} ${isReady ? "is there again" : "is replaced"}`);
  }

  /** The control plane notices a dead node only after a while. */
  markNotReady(name: string): void {
    if (this.#setReady("Node", "", name, "Unknown")) {
      this.#setReady("Pod", SYSTEM, `agent-${name}`, "False");
      this.log("cluster", `${name} is not Ready`);
    }
  }

  #setReady(kind: string, namespace: string, name: string, status: string): boolean {
    const object = this.get(kind, { namespace, name });
    const [ready] = readObjects(object?.status, "conditions");
    if (object === undefined || ready?.["status"] === status) {
      return false;
    }
    this.#setStatus(object, { conditions: [{ type: "Ready", status, lastTransitionTime: this.iso() }] });
    return true;
  }

  #setStatus(object: Stored, patch: Json): void {
    const status = mergeJson(object.status ?? {}, patch);
    if (!isSameJson(status, object.status)) {
      object.status = status;
    }
  }

  setStatus(kind: string, name: { namespace?: string | undefined; name: string }, patch: Json): void {
    const object = this.get(kind, name);
    if (object !== undefined) {
      this.#setStatus(object, patch);
    }
  }

  // The store.

  #keyOf = (kind: string, { namespace, name }: { namespace?: string | undefined; name: string }): string =>
    `${kind} ${namespace ?? ""}/${name}`;

  get(kind: string, name: { namespace?: string | undefined; name: string }): Stored | undefined {
    return this.#objects.get(this.#keyOf(kind, name));
  }

  listKind(kind: string): readonly Stored[] {
    return [...this.#objects.values()].filter((object) => object.kind === kind);
  }

  listKinds(): readonly string[] {
    return [...new Set([...this.#objects.values()].map(({ kind }) => kind))];
  }

  /** A guest is named after its ProtectedVM's name and the first eight digits of its UID, so those differ between namesakes. */
  #createUid({ kind, metadata: { name } }: Stored): string {
    const namesakes = kind === "ProtectedVM" ? this.#protectedVmNames.filter((each) => each === name).length : 0;
    if (kind === "ProtectedVM") {
      this.#protectedVmNames.push(name);
    }
    this.#counter += 1;
    return `${String(namesakes).padStart(8, "0")}-0000-4000-8000-${String(this.#counter).padStart(12, "0")}`;
  }

  put(object: Stored): Stored {
    const before = this.get(object.kind, object.metadata);
    const hasSameSpec = JSON.stringify(before?.spec) === JSON.stringify(object.spec);
    if (object.kind === "DataVolume" && before !== undefined && !hasSameSpec) {
      throw new RefusedBySimulation("admission webhook denied the request: Cannot update DataVolume Spec");
    }
    const stored: Stored = {
      ...object,
      metadata: {
        creationTimestamp: this.iso(),
        uid: before === undefined ? this.#createUid(object) : undefined,
        generation: 1,
        ...before?.metadata,
        ...object.metadata,
        resourceVersion: undefined,
        ...(before === undefined || hasSameSpec ? {} : { generation: (before.metadata.generation ?? 1) + 1 }),
      },
      ...(before?.status === undefined || object.status !== undefined ? {} : { status: before.status }),
    };
    this.#objects.set(this.#keyOf(object.kind, object.metadata), stored);
    return stored;
  }

  remove(kind: string, name: { namespace?: string | undefined; name: string }): void {
    const object = this.get(kind, name);
    if (object === undefined) {
      return;
    }
    const waits = kind === "VirtualMachineInstance" || (object.metadata.finalizers ?? []).length > 0;
    if (waits) {
      object.metadata = { ...object.metadata, deletionTimestamp: object.metadata.deletionTimestamp ?? this.iso() };
      return;
    }
    this.erase(kind, name);
  }

  erase(kind: string, name: { namespace?: string | undefined; name: string }): void {
    this.#objects.delete(this.#keyOf(kind, name));
    const owned = kind === "DataVolume" ? this.get("PersistentVolumeClaim", name) : undefined;
    if (owned !== undefined && !this.doClaimsLinger) {
      this.erase("PersistentVolumeClaim", owned.metadata);
    }
  }

  replaceAll(objects: readonly Stored[]): void {
    this.#objects.clear();
    objects.forEach((object) => this.#objects.set(this.#keyOf(object.kind, object.metadata), object));
  }

  isOfSecondReplica({ metadata }: ClusterObject): boolean {
    return this.#secondSuffixes.has(parseSideSuffix(metadata.name) ?? "none");
  }

  names(): readonly string[] {
    return [...this.#objects.keys()].filter((key) => !/^(Node|Pod) /.test(key)).sort();
  }

  // The operator's interface.

  readStored(key: string): ProtectedVm | undefined {
    const [namespace = "", name = ""] = key.split("/");
    return this.caches.get("ProtectedVM", { namespace, name }) as ProtectedVm | undefined;
  }

  observe(key: string, remembered: ReconcileMemo, nowMs: number): Observed | undefined {
    const object = this.readStored(key);
    if (object === undefined) {
      return undefined;
    }
    const [{ namespace = "" }, subject] = [object.metadata, `ProtectedVM ${key}`];
    const given =
      remembered.isReduced === true
        ? parseProtectedVm(reduceForDeletion(object), subject)
        : readProtectedVm(object, subject);
    const protectedVm = viewRecovered(given);
    const pairs = this.caches.listKind("GuestPair").map((pair) => readGuestPair(pair));
    const previous = remembered.previous ?? protectedVm.status;
    const claims = this.#listTrimmed("PersistentVolumeClaim", trimClaim);
    const dataVolumes = this.#listTrimmed("DataVolume", trimDataVolume);
    const isNamesake = (each: Pick<ClusterObject, "metadata">): boolean => isCreatedFor(each, protectedVm.metadata);
    const namesakes = { pairs: pairs.filter(isNamesake), volumes: [...dataVolumes, ...claims].filter(isNamesake) };
    const guest = chooseGuestName({ protectedVm, previous, sameName: namesakes }, (each) =>
      pairs.find(({ metadata }) => metadata.name === each),
    );
    const vmName = { namespace, name: protectedVm.spec.virtualMachineRef?.name ?? "" };
    const isOfGuest = ({ metadata }: Pick<ClusterObject, "metadata">): boolean =>
      metadata.labels?.[GUEST_LABEL] === guest;
    const vmis = this.#listTrimmed("VirtualMachineInstance", trimVmi);
    const findVmi = (each: ObjectName): Vmi | undefined => this.#trim("VirtualMachineInstance", each, trimVmi);
    return {
      protectedVm,
      previous,
      guest,
      sameName: namesakes,
      settings: {
        namespace: SYSTEM,
        hookImage: "twinrun/hook:test",
        hookMode: "Sidecar",
        cdImage: "twinrun/twinrun:test",
        ports: this.ports,
        renewsLaunchers: this.renewsLaunchers,
        maxReplicasPerNode: this.maxReplicasPerNode,
        hardwarePolicy: this.hardwarePolicy,
      },
      virtualMachine: this.#trim("VirtualMachine", vmName, trimVirtualMachine),
      findVirtualMachine: (each) => this.#trim("VirtualMachine", each, trimVirtualMachine),
      conflictingVms: this.#listRivals(protectedVm),
      splitSitePair: this.#findSites(protectedVm),
      drPolicy: this.#listPolicies().find(({ metadata }) => metadata.name === choosePolicyName(protectedVm.spec)),
      nodes: this.#listTrimmed("Node", trimNode),
      agents: this.#listTrimmed("Pod", trimPod).filter(({ metadata }) => metadata.name.startsWith("agent-")),
      scheduling: {
        kubevirt: this.listKind("KubeVirt")[0] as Observed["scheduling"]["kubevirt"],
        pods: this.scheduler.listPods().map(trimScheduledPod),
        isNamespaceTerminating: (name) => this.get("Namespace", { name })?.metadata.deletionTimestamp !== undefined,
        findNamespaceLabels: (each) => ({
          ...this.get("Namespace", { name: each })?.metadata.labels,
          "kubernetes.io/metadata.name": each,
        }),
      },
      pair: pairs.find(({ metadata }) => metadata.name === guest),
      vmis: vmis.filter(
        (vmi) => isOfGuest(vmi) || (vmi.metadata.name === vmName.name && vmi.metadata.namespace === namespace),
      ),
      findVmi,
      launchers: this.#listTrimmed("Pod", trimLauncher).filter(isOfGuest),
      claims: claims.filter(isOfGuest),
      dataVolumes: dataVolumes.filter(isOfGuest),
      findClaim: (each) => this.#trim("PersistentVolumeClaim", each, trimClaim),
      listStateClaims: (vmi) => claims.filter((claim) => stateKeysOf(claim).includes(`${vmi.namespace}/${vmi.name}`)),
      findVolume: (each) => this.#trim("PersistentVolume", { name: each }, trimVolume),
      findStorageClass: this.storage.isListed ? this.storage.findClass : undefined,
      findDataVolume: (each) => this.#trim("DataVolume", each, trimDataVolume),
      findAttachment: this.findAttachment,
      signRestoreGrant: (terms) => JSON.stringify(terms),
      hasDataVolumes: this.hasDataVolumes,
      usedPorts: listUsedPorts(pairs.filter(({ metadata }) => metadata.name !== guest)),
      load: this.#countSides(pairs),
      isolatedNodes: listIsolatedNodes(
        this.listKind("ProtectedVM")
          .filter(({ metadata }) => metadata.uid !== protectedVm.metadata.uid)
          .flatMap((each) => (each.status as ProtectedVmStatus | undefined)?.faults ?? []),
      ),
      others: pairs.filter(({ metadata }) => metadata.name !== guest).map((pair) => summarizePair(pair, findVmi)),
      linkUsage: listLinkUsage(pairs.filter(({ metadata }) => metadata.name !== guest)),
      neighbours: this.#listNeighbours(protectedVm),
      listNamespaceVms: () => ({
        protectedVms: this.#listNeighbours(protectedVm).filter(
          (each) => each.protectedVm.metadata.namespace === namespace,
        ),
        machines: this.#listTrimmed("VirtualMachine", trimVirtualMachine).filter(
          ({ metadata }) => metadata.namespace === namespace,
        ),
      }),
      recovery: this.recoverySite.observe(given),
      copy: this.recoverySite.observeCopy(given),
      storeRedundancy: this.storeRedundancy,
      refusal: remembered.refusal,
      nowMs,
      leadingSinceMs: this.leadingSinceMs,
      findRequestTimeMs: (annotation) => findRequestTimeMs(trimProtectedVm(object).metadata, annotation),
    };
  }

  /** Trims objects as the operator's caches do. */
  #listTrimmed<Trimmed>(kind: string, trim: (object: RawObject) => Trimmed): readonly Trimmed[] {
    return this.caches.listKind(kind).map((object) => trimOnce(object, trim));
  }

  #trim<Trimmed>(
    kind: string,
    name: { namespace?: string | undefined; name: string },
    trim: (object: RawObject) => Trimmed,
  ): Trimmed | undefined {
    const object = this.caches.get(kind, name);
    return object === undefined ? undefined : trimOnce(object, trim);
  }

  listPairs(): readonly GuestPair[] {
    return this.listKind("GuestPair").map((pair) => readGuestPair(pair, pair.metadata.name));
  }

  #findSites({ spec }: ProtectedVm): SplitSitePair | undefined {
    const name = spec.placement.splitSitePairRef?.name;
    const object = this.listKind("SplitSitePair").find(({ metadata }) => metadata.name === name);
    return object === undefined ? undefined : parseSplitSitePair(object, object.metadata.name);
  }

  #listPolicies(): readonly DrPolicy[] {
    return this.listKind("DRPolicy").map((policy) => readDrPolicy(policy));
  }

  /** Updates DRPolicy statuses, as the operator does. */
  reportPolicies(): void {
    for (const drPolicy of this.#listPolicies()) {
      const { name } = drPolicy.metadata;
      const guests = this.listKind("ProtectedVM")
        .map((each) => each as ProtectedVm)
        .filter(({ spec }) => spec.disasterRecovery?.policyRef.name === name)
        .map(({ metadata, status }) => ({
          name: `${metadata.namespace ?? ""}/${metadata.name}`,
          status,
          pair: this.listPairs().find((pair) => pair.metadata.name === status?.guest),
        }));
      const usable = { tag: "usable", expiresAtMs: START_MS + 90 * 86_400_000 } as const;
      const status = planDrPolicyStatus({
        drPolicy,
        previous: drPolicy.status,
        credentials: this.badCredentials.get(name) ?? usable,
        guests,
        nodes: this.#listTrimmed("Node", trimNode),
        agents: this.#listTrimmed("Pod", trimPod).filter(({ metadata }) => metadata.namespace === SYSTEM),
        nowMs: this.nowMs,
      });
      this.#logPolicy(name, drPolicy.status, status);
      this.setStatus("DRPolicy", { name }, status);
    }
  }

  #logPolicy(name: string, before: DrPolicyStatus | undefined, now: DrPolicyStatus): void {
    for (const { type, status, reason, message } of now.conditions ?? []) {
      const old = before?.conditions?.find((condition) => condition.type === type);
      if (type !== "Reconciling" && (old?.reason !== reason || old.message !== message)) {
        this.log(name, `${type} ${status} ${reason}: ${message}`);
      }
    }
  }

  #listRivals(of: ProtectedVm): readonly ProtectedVm[] {
    const ref = of.spec.virtualMachineRef?.name;
    return this.listKind("ProtectedVM")
      .map((each) => each as ProtectedVm)
      .filter(
        ({ metadata, spec }) =>
          metadata.uid !== of.metadata.uid && ref !== undefined && spec.virtualMachineRef?.name === ref,
      );
  }

  #listNeighbours({ metadata: { uid } }: ProtectedVm): Observed["neighbours"] {
    return this.listKind("ProtectedVM")
      .filter(({ metadata }) => metadata.uid !== uid)
      .map((protectedVm) => {
        const name = guestNameOf(protectedVm.metadata.name, protectedVm.metadata.uid ?? "");
        return { protectedVm, pair: this.get("GuestPair", { namespace: SYSTEM, name }) };
      });
  }

  #countSides(pairs: readonly GuestPair[]): ReadonlyMap<string, number> {
    const load = new Map<string, number>();
    for (const { node } of pairs.flatMap(({ spec }) => spec.sides)) {
      load.set(node, (load.get(node) ?? 0) + 1);
    }
    return load;
  }

  async writeStatus(protectedVm: ProtectedVm, status: ProtectedVmStatus): Promise<void> {
    const object = this.get("ProtectedVM", protectedVm.metadata);
    if (object === undefined) {
      return;
    }
    const before = object.status;
    object.status = status;
    this.#logStatus(before, status);
    this.#logMigration(readObject(before, "liveProtection"), status.liveProtection ?? {});
  }

  #logMigration(before: Json, now: Json): void {
    const fields = ["phase", "attempt", "reason", "percent", "secondsLeft", "pauseMs", "neededPauseMs"];
    const [old, current] = [before, now].map((each) =>
      fields.flatMap((field) => (each[field] === undefined ? [] : [`${field}=${each[field] as string}`])).join(" "),
    );
    if (old !== current) {
      this.log("status", `liveProtection ${current === "" ? "is gone" : (current ?? "")}`);
    }
  }

  #logStatus(before: Json | undefined, status: ProtectedVmStatus): void {
    const types = [
      ["Ready"],
      ["Stalled", "True"],
      ["PlacementMet", "False"],
      ["RecoveryPointFresh"],
      ["Running", "False"],
    ] as const;
    for (const [type, bad] of types) {
      const now = status.conditions?.find((condition) => condition.type === type);
      const old = readObjects(before, "conditions").find((condition) => condition["type"] === type);
      const isRelevant = bad === undefined || now?.status === bad || old?.["status"] === bad;
      if (now !== undefined && isRelevant && (old?.["reason"] !== now.reason || old["message"] !== now.message)) {
        this.log("status", `${type} ${now.status} ${now.reason}: ${now.message}`);
      }
    }
  }

  record(_: ProtectedVm, { type, reason, message }: PlannedEvent): void {
    this.log("event", `${type} ${reason}: ${message}`);
  }

  explainRefusal(error: unknown): string | undefined {
    return error instanceof RefusedBySimulation ? error.message : undefined;
  }

  async perform(action: Action, observed: Observed): Promise<void> {
    if (this.caches.admit(action, observed.pair)) {
      this.#perform(action, observed);
    }
  }

  #perform(action: Action, { protectedVm, guest }: Observed): void {
    const description = describe(action);
    this.lastAction = [description.action, description.object ?? "", this.#detail(action)].join(" ").trim();
    if (this.#changesOnlyLaunchers(action)) {
      this.lastAction += " with new launcher pods";
    } else if (this.#changesOnlyDescription(action)) {
      this.lastAction += " with the machine's description";
    } else if (!["readFilledBytes", "annotateVm"].includes(description.action) && !changesOnlyLocation(action)) {
      this.log("operator", this.lastAction);
    }
    switch (action.tag) {
      case "applyFinalizer":
        this.patch("ProtectedVM", nameOf(protectedVm), {
          metadata: { finalizers: [FINALIZER], annotations: action.annotations },
        });
        return;
      case "annotateVm":
        this.patch("ProtectedVM", nameOf(protectedVm), { metadata: { annotations: action.annotations } });
        return;
      case "removeFinalizer":
        this.erase("ProtectedVM", protectedVm.metadata);
        this.log("cluster", `ProtectedVM ${protectedVm.metadata.name} is gone`);
        return;
      case "applyPair":
        this.put(action.pair);
        this.caches.notePairWritten();
        this.#secondSuffixes.add(parseSideSuffix(action.pair.spec.sides[1]?.vmi.name ?? "") ?? "");
        return;
      case "createObject":
        this.#create(exemptFromPruning(action.object));
        return;
      case "patchObject":
        this.#refuse(`patch-${action.kind}`);
        this.#validatePatch(action);
        this.patch(action.kind, action.name, action.patch);
        return;
      case "deleteObject":
        this.remove(action.kind, action.name);
        return;
      case "deleteRecord":
        this.onRecordDeleted(action.guest);
        return;
      case "thawInstance":
        this.setStatus("VirtualMachineInstance", action.name, { fsFreezeStatus: null });
        return;
      case "clearRequest":
        if (action.spec !== undefined) {
          this.patch(
            "ProtectedVM",
            { namespace: protectedVm.metadata.namespace ?? "", name: protectedVm.metadata.name },
            { spec: action.spec },
          );
        }
        this.annotate(protectedVm.metadata.name, action.annotation, undefined);
        this.annotate(
          protectedVm.metadata.name,
          POWER_ERROR_ANNOTATION,
          action.resultAnnotations?.[POWER_ERROR_ANNOTATION],
        );
        Object.entries({ ...action.resultAnnotations })
          .filter(
            ([name]) =>
              action.annotation === POWER_ERROR_ANNOTATION ||
              [LAST_OVERRIDE_ANNOTATION, lastRequestAnnotations[action.annotation]].includes(name),
          )
          .forEach(([name, value]) => this.annotate(protectedVm.metadata.name, name, value));
        return;
      case "commandInstance":
        runInstanceCommand(this, action, protectedVm.metadata);
        return;
      case "forgetReports":
        this.#forgetReports(guest, action.nodes);
        return;
      case "recover":
        this.recoverySite.perform(action.step, protectedVm);
        return;
      default:
        return;
    }
  }

  /** A write of pods or the pin follows every new instance, so timelines leave it out. The agents take no QEMU without it. */
  #changesOnlyLaunchers(action: Action): boolean {
    const before = action.tag === "applyPair" ? this.get("GuestPair", action.pair.metadata) : undefined;
    if (action.tag !== "applyPair" || before === undefined) {
      return false;
    }
    const [old, desired] = [before, action.pair].map(({ metadata, spec }) => {
      const { launcherPods, isPending, firstStart, ...notes }: Partial<GuestNotes> = parseNotes({ metadata }) ?? {};
      const { [PIN_ANNOTATION]: pin, ...annotations } = metadata.annotations ?? {};
      const rest = [spec, metadata.labels, { ...annotations, [NOTES_ANNOTATION]: notes }];
      return { launchers: JSON.stringify([launcherPods, isPending, firstStart, pin]), rest: JSON.stringify(rest) };
    });
    return old?.rest === desired?.rest && old?.launchers !== desired?.launchers;
  }

  /** Such a write follows every start of an adopted VM, so timelines leave it out. */
  #changesOnlyDescription(action: Action): boolean {
    const { template, ...others } = action.tag === "patchObject" ? readObject(action.patch, "spec") : {};
    const description = readPath(template, "metadata", "annotations", vmiAnnotations.runningMachine);
    const only = { metadata: { annotations: { [vmiAnnotations.runningMachine]: description } } };
    return Object.keys(others).length === 0 && description !== undefined && isSameJson(template, only);
  }

  #detail(action: Action): string {
    if (action.tag === "applyPair") {
      const { roles, sides, intent } = action.pair.spec;
      const places = sides.map(({ node, vmi }) => `${node}=${vmi.namespace}/${vmi.name}`).join(" ");
      const names = sides[0]?.links.map(({ name }) => name).join(",");
      const links = names === "node" ? "" : ` links ${names ?? ""}`;
      const declared = sides.flatMap(({ node, linkMiBPerSecond: mib }) =>
        mib === undefined ? [] : [`${node}:${mib}`],
      );
      const carries = declared.length === 0 ? "" : ` carries ${declared.join(",")}`;
      return `${places} roles ${roles.term}:${roles.primary}${intent === "Release" ? " Release" : ""}${formatPower(action.pair)}${links}${carries}${formatMigrationSpec(action.pair.spec)}`;
    }
    if (action.tag === "createObject") {
      const shape = action.object.metadata.annotations?.["twinrun.dev/started-as"];
      return shape === undefined ? "" : `as ${shape}`;
    }
    if (action.tag === "deleteRecord") {
      return action.quorums.map((replicas) => replicas.map(({ host, port }) => `${host}:${port}`).join(",")).join(" ");
    }
    const runStrategy = action.tag === "patchObject" ? readText(action.patch, "spec", "runStrategy") : undefined;
    return runStrategy === undefined ? "" : `to runStrategy ${runStrategy}`;
  }

  #validatePatch({ kind, name, patch, dryRunFirst }: Extract<Action, { tag: "patchObject" }>): void {
    if (dryRunFirst !== undefined) {
      this.#validatePatch({ tag: "patchObject", kind, ...dryRunFirst });
    }
    this.#refuse(`patch-${kind}-${name.name}`);
    const error =
      kind === "PersistentVolumeClaim" ? findRequestError(this.get(kind, name), patch, this.storage) : undefined;
    if (error !== undefined) {
      throw new RefusedBySimulation(error);
    }
  }

  #refuse(request: string): void {
    const refusal = this.refusals.get(request);
    if (refusal !== undefined) {
      throw new RefusedBySimulation(refusal);
    }
  }

  #create(object: ClusterObject): void {
    this.#refuse(object.kind);
    if (object.kind === "VirtualMachineInstance" && containsText(object, this.invalidText)) {
      const field = containsText(object.metadata.labels ?? {}, this.invalidText) ? "metadata.labels" : "spec";
      throw new RefusedBySimulation(
        `admission webhook denied the request: ${field}: ${this.invalidText ?? ""} is invalid`,
      );
    }
    if (this.get(object.kind, object.metadata) === undefined) {
      this.put({ ...object });
    }
  }

  patch(kind: string, name: ObjectName, patch: Json): void {
    const object = this.get(kind, name);
    if (object !== undefined) {
      const before = object.metadata;
      const { metadata, ...others } = mergeJson(object, patch);
      this.put({ ...(others as unknown as Stored), metadata: metadata as Stored["metadata"] });
      const stored = this.get(kind, name);
      if (stored !== undefined) {
        const { generation } = stored.metadata;
        stored.metadata = { ...(metadata as Stored["metadata"]), generation, resourceVersion: undefined };
        this.#dateRequests(stored, before);
      }
    }
  }

  annotate(name: string, annotation: string, value: string | undefined): void {
    const object = this.listKind("ProtectedVM").find(({ metadata }) => metadata.name === name);
    if (object !== undefined) {
      const others = Object.entries(object.metadata.annotations ?? {}).filter(([each]) => each !== annotation);
      const given = value === undefined ? [] : [[annotation, value] as const];
      const before = object.metadata;
      object.metadata = { ...before, annotations: Object.fromEntries([...others, ...given]) };
      this.#dateRequests(object, before);
    }
  }

  /** Writes the `managedFields` of changed requests, as if each had a client of its own. */
  #dateRequests(object: Stored, before: Stored["metadata"]): void {
    for (const manager of DISRUPTIVE_REQUESTS) {
      const { annotations, managedFields = [] } = object.metadata;
      if (annotations?.[manager] !== before.annotations?.[manager]) {
        const fieldsV1 = { "f:metadata": { "f:annotations": { [`f:${manager}`]: {} } } };
        const added = annotations?.[manager] === undefined ? [] : [{ manager, time: this.iso(), fieldsV1 }];
        const others = managedFields.filter((entry) => entry["manager"] !== manager);
        object.metadata = { ...object.metadata, managedFields: [...others, ...added] };
      }
    }
  }

  #forgetReports(guest: string, nodes: readonly string[]): void {
    const pair = this.get("GuestPair", { namespace: SYSTEM, name: guest });
    if (pair !== undefined) {
      const sides = readObjects(pair.status, "sides").filter((side) => !nodes.includes(readText(side, "node") ?? ""));
      pair.status = { ...pair.status, sides };
    }
  }

  // KubeVirt and CDI, stepped once a second.

  runKubeVirt(): void {
    this.recoverySite.run();
    this.storage.run();
    this.listKind("DataVolume").forEach((volume) => {
      this.#fillVolume(volume);
    });
    this.listKind("PersistentVolumeClaim").forEach((claim) => {
      this.#bind(claim);
    });
    this.listKind("VirtualMachine").forEach((machine) => {
      this.#startMachine(machine);
    });
    this.listKind("VirtualMachineInstance").forEach((vmi) => {
      this.#runInstance(vmi);
    });
  }

  #fillVolume(volume: Stored): void {
    const isPopulated = volume.metadata.annotations?.["cdi.kubevirt.io/storage.prePopulated"] !== undefined;
    if (readText(volume.status, "phase") === undefined && !isPopulated) {
      const dataSource = { apiGroup: "cdi.kubevirt.io", kind: "VolumeImportSource", name: "importer" };
      const requested = { ...readObject(volume.spec, "storage"), ...readObject(volume.spec, "pvc") };
      const spec = this.hasCsiDriver ? { ...requested, dataSource } : requested;
      const { name, uid = "" } = volume.metadata;
      const ownerReferences = [{ apiVersion: volume.apiVersion, kind: volume.kind, name, uid }];
      // CDI does not take over a claim that another tool has created.
      if (this.get("PersistentVolumeClaim", volume.metadata)?.spec?.["dataSource"] === undefined) {
        this.put({
          apiVersion: "v1",
          kind: "PersistentVolumeClaim",
          metadata: { ...nameOf(volume), ownerReferences },
          spec,
        });
      }
    }
    if (readText(volume.status, "phase") !== "Succeeded") {
      const isFetched = readText(volume.spec, "source", "http", "url") !== undefined;
      const fails = isFetched && !this.canFetch && this.isOfSecondReplica(volume);
      const restartCount = this.#countRestarts(volume);
      volume.status = fails ? { phase: "ImportInProgress", restartCount } : { phase: "Succeeded" };
    }
  }

  #countRestarts({ status }: Stored): number {
    return this.doFetchesHang ? 0 : Number(status?.["restartCount"] ?? -1) + 1;
  }

  /** No pod is scheduled while one of its claims is missing or is being filled. */
  #awaitsVolume({ metadata: { namespace }, spec }: Stored): boolean {
    return readObjects(spec, "volumes").some((volume) => {
      const found = this.get("DataVolume", { namespace, name: readText(volume, "dataVolume", "name") ?? "" });
      const name = readText(volume, "dataVolume", "name") ?? readText(volume, "persistentVolumeClaim", "claimName");
      const isMissing = name !== undefined && this.get("PersistentVolumeClaim", { namespace, name }) === undefined;
      return isMissing || readText(found?.status, "phase") === "ImportInProgress";
    });
  }

  /** One that waits for its first pod is bound with it; see `vm` in scenario.ts. */
  #bind(claim: Stored): void {
    const waits = claim.metadata.annotations?.[LOCAL_ANNOTATION] !== undefined;
    if (readText(claim.status, "phase") === undefined && !waits) {
      const storage = readText(claim.spec, "resources", "requests", "storage") ?? "1Gi";
      claim.status = { phase: "Bound", capacity: { storage } };
    }
  }

  #startMachine(machine: Stored): void {
    const strategy = readText(machine.spec, "runStrategy");
    if (runStateChanges(this, machine) || ["Once", "Always"].includes(strategy ?? "")) {
      this.#createInstance(machine, machine.spec);
    }
    if (this.machineStatus !== "stale") {
      const desiredGeneration = this.machineStatus === "all" ? machine.metadata.generation : null;
      this.#setStatus(machine, { runStrategy: strategy, desiredGeneration });
    }
  }

  #createInstance({ metadata: machine }: ClusterObject, machineSpec: Json | undefined): void {
    const name = { namespace: machine.namespace ?? "", name: machine.name };
    if (this.get("VirtualMachineInstance", name) === undefined) {
      const { metadata, spec } = this.presets.instantiate(machineSpec);
      this.put({
        apiVersion: "kubevirt.io/v1",
        kind: "VirtualMachineInstance",
        metadata: { ...(isJson(metadata) ? metadata : {}), ...name },
        spec: isJson(spec) ? spec : {},
      });
      this.log("kubevirt", `starts VirtualMachine ${machine.name}`);
    }
  }

  /** Starts a VirtualMachine from a stale spec. */
  startLate(name: string, earlier: Json, node: string | undefined): void {
    const machine = this.listKind("VirtualMachine").find(({ metadata }) => metadata.name === name);
    if (machine !== undefined) {
      this.#createInstance(machine, earlier);
      const vmi = this.get("VirtualMachineInstance", nameOf(machine));
      if (vmi !== undefined && node !== undefined) {
        this.#setStatus(vmi, {
          phase: "Running",
          nodeName: node,
          activePods: { [podUidOf(vmi)]: node },
          qemu: "fresh",
        });
      }
    }
  }

  /** On local storage: from now on a pod with the claim can be there only. */
  bindTo(claim: Stored, node: string): void {
    const volumeName = `local-${claim.metadata.name}`;
    const annotations = { ...claim.metadata.annotations, [SELECTED_NODE_ANNOTATION]: node };
    claim.metadata = { ...claim.metadata, annotations };
    claim.spec = { ...claim.spec, volumeName };
    claim.status = { phase: "Bound", capacity: { storage: "10Gi" } };
    const matchExpressions = [{ key: "kubernetes.io/hostname", operator: "In", values: [node] }];
    this.put({
      apiVersion: "v1",
      kind: "PersistentVolume",
      metadata: { name: volumeName },
      spec: { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } } },
    });
    this.log("cluster", `volume ${claim.metadata.name} is on ${node}`);
  }

  /** Undefined while no node has what it needs. */
  #schedule(vmi: Stored): string | undefined {
    return this.#awaitsVolume(vmi) ? undefined : this.#chooseNode(vmi);
  }

  #chooseNode(vmi: Stored): string | undefined {
    const selected = readText(vmi.spec, "nodeSelector", "kubernetes.io/hostname");
    const namespace = vmi.metadata.namespace ?? "";
    const locals = readObjects(vmi.spec, "volumes").flatMap((volume) => {
      const name = readText(volume, "persistentVolumeClaim", "claimName") ?? "";
      const claim = this.get("PersistentVolumeClaim", { namespace, name });
      const chosen = claim?.metadata.annotations?.[LOCAL_ANNOTATION];
      return claim === undefined || chosen === undefined ? [] : [{ claim, chosen }];
    });
    const bound = locals.map(({ claim }) => claim.metadata.annotations?.[SELECTED_NODE_ANNOTATION]);
    const fixed = selected ?? bound.find((each) => each !== undefined);
    const node = this.scheduler.schedule(vmi, fixed ?? locals[0]?.chosen ?? "node-a", fixed !== undefined);
    if (node === undefined || bound.some((each) => each !== undefined && each !== node)) {
      return undefined;
    }
    for (const { claim } of locals.filter((_, index) => bound[index] === undefined)) {
      this.bindTo(claim, node);
    }
    return node;
  }

  hasQemu({ metadata: { deletionTimestamp }, status }: Pick<Stored, "metadata" | "status">): boolean {
    const terminatingForMs = deletionTimestamp === undefined ? -Infinity : this.nowMs - Date.parse(deletionTimestamp);
    const isAlive = readText(status, "phase") === "Running" && readText(status, "qemu") !== "dead";
    return isAlive && terminatingForMs < this.graceSeconds * 1_000;
  }

  #runInstance(vmi: Stored): void {
    const phase = readText(vmi.status, "phase");
    const isWaiting = phase === "Scheduling" && vmi.metadata.deletionTimestamp === undefined;
    const node = isWaiting ? this.#schedule(vmi) : (readText(vmi.status, "nodeName") ?? "");
    if (node === undefined || this.isOff(node)) {
      return;
    }
    const name = `${nameOf(vmi).namespace}/${vmi.metadata.name}`;
    if (vmi.metadata.deletionTimestamp !== undefined && !this.hasQemu(vmi)) {
      this.erase("VirtualMachineInstance", vmi.metadata);
      this.log("kubevirt", `${name} is gone`);
    } else if (phase === undefined) {
      this.#createPod(vmi, name);
    } else if (phase === "Scheduling" && this.startFailure !== undefined && this.#failsOn(node)) {
      this.#failStart(vmi, this.startFailure);
    } else if (["Scheduling", "Scheduled"].includes(phase)) {
      this.#startDomain(vmi, name, node);
    } else if (phase === "Running" && readText(vmi.status, "qemu") === "dead") {
      this.#setStatus(vmi, { phase: "Failed" });
      this.log("kubevirt", `${name} failed`);
    }
  }

  #failsOn = (node: string): boolean => (this.startFailureNode ?? node) === node;

  #startDomain(vmi: Stored, name: string, node: string): void {
    if (containsText(vmi.spec, this.missingImage)) {
      const conditions = [{ type: "Synchronized", status: "False", message: "Back-off pulling image" }];
      this.#setStatus(vmi, { conditions });
    } else if (this.domainStarts.step(vmi, node)) {
      const activePods = { [podUidOf(vmi)]: node };
      this.#setStatus(vmi, { phase: "Running", nodeName: node, activePods, conditions: null, qemu: "fresh" });
      this.log("kubevirt", `${name} runs on ${node}`);
    }
  }

  #createPod(vmi: Stored, name: string): void {
    const instance = vmi as unknown as LabVmi;
    const claims = this.listKind("PersistentVolumeClaim") as unknown as readonly Pick<LabVmi, "metadata">[];
    if (hasPersistentState(vmi.spec ?? {}) && findStateClaim(instance, claims) === undefined) {
      const ownerReferences = this.get("VirtualMachine", vmi.metadata) === undefined ? undefined : [];
      this.put(mergeJson(planBackendClaim(instance) as Json, { metadata: { ownerReferences } }) as Stored);
    }
    const isRefused = (this.overQuota !== undefined && name.startsWith(this.overQuota)) || this.#exceedsQuota(vmi);
    const conditions = [{ type: "Synchronized", status: "False", message: this.syncError }];
    const activePods = { [podUidOf(vmi)]: readText(vmi.spec, "nodeSelector", "kubernetes.io/hostname") ?? "" };
    this.#setStatus(vmi, isRefused ? { conditions } : { phase: "Scheduling", conditions: null, activePods });
  }

  #exceedsQuota(vmi: Stored): boolean {
    if (this.memoryQuota === undefined) {
      return false;
    }
    const { field, bytes } = this.memoryQuota;
    const sizes = this.listKind("VirtualMachineInstance")
      .filter((each) => each === vmi || ![undefined, "Failed"].includes(readText(each.status, "phase")))
      .map(({ spec }) => parseQuantity(readText(spec, "domain", "resources", field, "memory") ?? "") ?? 0);
    return sizes.reduce((sum, size) => sum + size) > bytes;
  }

  #failStart(vmi: Stored, message: string): void {
    const { namespace, name, labels, uid = "" } = vmi.metadata;
    const terminated = { exitCode: 128, reason: "StartError", message, finishedAt: this.iso() };
    this.put({
      apiVersion: "v1",
      kind: "Pod",
      metadata: { namespace, name: `virt-launcher-${name}`, labels: { ...labels, [CREATED_BY_LABEL]: uid } },
      status: { initContainerStatuses: [{ name: "container-disk-binary", state: { terminated } }] },
    });
    this.#setStatus(vmi, { phase: "Failed" });
    this.log("kubevirt", `${namespace ?? ""}/${name} cannot start`);
  }
}

const containsText = (value: unknown, text: string | undefined): boolean =>
  text !== undefined && JSON.stringify(value).includes(text);

const trimmers = new Map<unknown, (object: ClusterObject) => unknown>();

function trimOnce<Trimmed>(object: ClusterObject, trim: (object: RawObject) => Trimmed): Trimmed {
  const trimmer = trimmers.get(trim) ?? parseOnce((each) => trim(each));
  trimmers.set(trim, trimmer);
  return trimmer(object) as Trimmed;
}

const podUidOf = ({ metadata }: Pick<ClusterObject, "metadata">): string => `pod-${metadata.uid ?? ""}`;

/** Whether the agent on `node` would accept the QEMU of this instance. */
export const isAssigned = (pair: GuestPair, node: string, vmi: Pick<ClusterObject, "metadata">): boolean => {
  const pods = readNotes(pair)?.launcherPods;
  return pods === undefined || pods[node]?.includes(podUidOf(vmi)) === true;
};

export const nameOf = ({ metadata }: ClusterObject): ObjectName => ({
  namespace: metadata.namespace ?? "",
  name: metadata.name,
});

function formatMigrationSpec({ liveProtection: order, recovery }: GuestPair["spec"]): string {
  if (order === undefined) {
    return "";
  }
  const more = `${order.calledOff === true ? ", called off" : ""}${recovery === undefined ? "" : ", with recovery points"}`;
  return ` migrates from ${order.sourceNode} within ${order.maxPauseMs} ms${more}`;
}
