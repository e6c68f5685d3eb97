/** What the operator observes about a ProtectedVM and its surroundings, and what a plan for it can contain. See protected-vm.ts. */
import { type DrPolicy } from "../../../api/dr-policy.ts";
import { type GuestPair } from "../../../api/guest-pair.ts";
import { type HardwarePolicy } from "../../../api/hardware-fault.ts";
import { type ProtectedVm, type ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { type SplitSitePair } from "../../../api/split-site-pair.ts";
import { type Json } from "../../../lib/json-merge.ts";
import {
  type Claim,
  type ClusterNode,
  type ClusterObject,
  type DataVolume,
  type LauncherPod,
  type ObjectName,
  type Pod,
  type VirtualMachine,
  type Vmi,
  type Volume,
} from "../objects/cluster-objects.ts";
import { type PortRange, type UsedPorts } from "../objects/engine-ports.ts";
import { type PairTraffic } from "../objects/link-capacity.ts";
import { type Neighbour } from "../objects/neighbours.ts";
import { type PairBrief } from "../objects/pair-brief.ts";
import { type RecoveryFacts, type RecoveryStep } from "./recovery-facts.ts";
import { type FindAttachment } from "../../../api/network-obstacles.ts";

export type HookMode = "Sidecar" | "NetworkBinding" | "Plugin";

export type OperatorSettings = {
  /** The namespace of GuestPairs, and of the quorum's records if they are Leases. */
  readonly namespace: string;
  /** The shared namespace in which earlier releases created second replicas; empty if there is none. */
  readonly guestsNamespace: string;
  /** Whether those replicas move into the namespaces of their VMs. */
  readonly movesReplicas: boolean;
  readonly hookImage: string;
  readonly hookMode: HookMode;
  /** The images of tenants' hook sidecars that may run in `guestsNamespace`; `*` allows all. */
  readonly allowedSidecarImages: readonly string[];
  /** 0 means no limit. */
  readonly maxReplicasPerNode: number;
  /** The ports for engines, on every node. */
  readonly ports: PortRange;
  /** Whether guests move to new launchers when KubeVirt was upgraded. */
  readonly renewsLaunchers: boolean;
  /** Whether guests leave a node whose hardware predicts a failure. */
  readonly hardwarePolicy: HardwarePolicy;
};

export type Observed = {
  /** The ProtectedVM, with defaults filled in. */
  readonly protectedVm: ProtectedVm;
  /** The status as last written; what is in the object may be older. */
  readonly previous: ProtectedVmStatus | undefined;
  /** The name of the VM's GuestPair, and the label of its objects; see guest-choice.ts. */
  readonly guest: string;
  /** What was created for any ProtectedVM with this namespace and name, whatever its uid was. */
  readonly namesakes: { readonly pairs: readonly GuestPair[]; readonly volumes: readonly (DataVolume | Claim)[] };
  readonly settings: OperatorSettings;
  /** The VirtualMachine that virtualMachineRef names. */
  readonly virtualMachine: VirtualMachine | undefined;
  /** Other ProtectedVMs that name the same VirtualMachine. */
  readonly rivals: readonly ProtectedVm[];
  /** The SplitSitePair that placement.splitSitePairRef names. */
  readonly splitSitePair: SplitSitePair | undefined;
  /** The DRPolicy that disasterRecovery.policyRef names. */
  readonly drPolicy: DrPolicy | undefined;
  readonly nodes: readonly ClusterNode[];
  /** The pods of the agents. */
  readonly agents: readonly Pod[];
  readonly pair: GuestPair | undefined;
  /** Instances with the label of the guest, and the instance of the adopted VirtualMachine. */
  readonly vmis: readonly Vmi[];
  readonly findVmi: (name: ObjectName) => Vmi | undefined;
  /** The pods of the guest's instances. */
  readonly launchers: readonly LauncherPod[];
  /** Claims with the label of the guest. */
  readonly claims: readonly Claim[];
  readonly dataVolumes: readonly DataVolume[];
  readonly findClaim: (name: ObjectName) => Claim | undefined;
  /** A PersistentVolume, which is in no namespace. */
  readonly findVolume: (name: string) => Volume | undefined;
  readonly findDataVolume: (name: ObjectName) => DataVolume | undefined;
  /** Undefined if the cluster has no Multus. */
  readonly findAttachment?: FindAttachment | undefined;
  /** Whether the cluster has CDI. */
  readonly hasDataVolumes: boolean;
  /** Ports that engines of other guests use. */
  readonly usedPorts: UsedPorts;
  /** How many sides of guests each node has. */
  readonly load: ReadonlyMap<string, number>;
  /** Nodes that failed again and again for other guests, and were not cleared since. */
  readonly isolatedNodes: ReadonlySet<string>;
  readonly others: readonly PairBrief[];
  /** What other guests send over the links. */
  readonly linkUses: readonly PairTraffic[];
  /** Other ProtectedVMs of the namespace that can matter to this one, as they are at the moment of asking. */
  readonly neighbours: readonly Neighbour[];
  /** Undefined where spec.recoverFrom is. */
  readonly recovery: RecoveryFacts | undefined;
  /** What the probes have found; undefined while this leader knows nothing of them, "off" where the installation probes nothing. */
  readonly monitoring?: ProtectedVmStatus["monitoring"] | "off";
  /** The last refusal by the API server, in its words; a person has to act on it. */
  readonly refusal: string | undefined;
  readonly nowMs: number;
  /** When this operator became the leader. */
  readonly leadingSinceMs?: number;
};

/** The GuestPair as the operator applies it: without the status, which the agents write. */
export type DesiredPair = Omit<GuestPair, "status">;

/** Labels and annotations of every object that is made for a guest. */
export type Marks = {
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
};

export type DeletableKind = "VirtualMachineInstance" | "PersistentVolumeClaim" | "DataVolume" | "GuestPair";

/**
 * Every action may be repeated without harm. A plan has at most one action that deletes something that may be missed, as its last.
 */
export type Action =
  /** Also writes the annotation with the VM's id. */
  | { readonly tag: "applyFinalizer"; readonly annotations: Marks["annotations"] }
  | { readonly tag: "removeFinalizer" }
  | { readonly tag: "applyPair"; readonly pair: DesiredPair }
  /** An object that is there already counts as made. */
  | { readonly tag: "createObject"; readonly object: ClusterObject }
  /** Copies a Secret or ConfigMap, as it is now, for a replica that is still in the shared namespace. */
  | {
      readonly tag: "copyReference";
      readonly kind: "Secret" | "ConfigMap";
      readonly source: ObjectName;
      readonly target: ObjectName;
      readonly metadata: Marks;
    }
  /** A JSON merge patch, with the version it was worked out from where that matters. */
  | {
      readonly tag: "patchObject";
      readonly kind: "VirtualMachine" | Exclude<DeletableKind, "GuestPair">;
      readonly name: ObjectName;
      readonly patch: Json;
    }
  | {
      readonly tag: "deleteObject";
      readonly kind: DeletableKind;
      readonly name: ObjectName;
      readonly uid: string | undefined;
      /** If this is given, the object is deleted only while it has this version. */
      readonly resourceVersion?: string | undefined;
      /** The reason, for the log. */
      readonly why: string;
    }
  /** Has the file systems of the guest in this instance thawed. */
  | { readonly tag: "thawInstance"; readonly name: ObjectName }
  /** Every Secret and ConfigMap that was copied for the guest. */
  | { readonly tag: "deleteCopies"; readonly guest: string }
  /** The quorum's record. Nobody asks for it any more, for the guest is gone. */
  | {
      readonly tag: "deleteRecord";
      readonly guest: string;
      /** Replicas of each quorum of the guest's own; none where its record is in the installation's. */
      readonly quorums: readonly NonNullable<GuestPair["spec"]["quorum"]>["preferred"][];
    }
  /** Takes a request's annotation off the ProtectedVM, and leaves what somebody may ask for later. */
  | {
      readonly tag: "clearRequest";
      readonly annotation: string;
      readonly leaves?: Readonly<Record<string, string>> | undefined;
    }
  /** A step in recovering the guest from the vault. */
  | { readonly tag: "recover"; readonly step: RecoveryStep }
  /** Takes the reports of nodes that are no longer sides out of the pair's status. */
  | { readonly tag: "forgetReports"; readonly nodes: readonly string[] };

/** With `resourceVersion` the instance is deleted only if it has not changed since. */
export function deleteInstance({ metadata }: Vmi, why: string, resourceVersion?: string): Action {
  const name = { namespace: metadata.namespace ?? "", name: metadata.name };
  return { tag: "deleteObject", kind: "VirtualMachineInstance", name, uid: metadata.uid, resourceVersion, why };
}

const TAKES_AWAY: ReadonlySet<Action["tag"]> = new Set(["deleteObject", "removeFinalizer"] as const);

/** The actions of one pass: what takes something away comes last and once, for the next pass sees what became of it. */
export function limitActions(actions: readonly Action[]): readonly Action[] {
  const isFinal = (action: Action): boolean => TAKES_AWAY.has(action.tag);
  return [...actions.filter((action) => !isFinal(action)), ...actions.filter(isFinal).slice(0, 1)];
}

export type EventReason =
  | "Protected"
  | "NotReported"
  | "Synchronising"
  | "Unprotected"
  | "NotConverging"
  | "NotRunning"
  | "Stalled"
  | "TookOver"
  | "ChangedSides"
  | "Placed"
  | "Migrating"
  | "Migrated"
  | "MigrationRefused"
  | "Reprotecting"
  | "Evacuating"
  | "Following"
  | "Renewing"
  | "Thawed"
  | "Released"
  | "SwitchedOver"
  | "SwitchoverRefused"
  | "FailedOver"
  | "FailoverRefused"
  | "Started"
  | "OwnerForced"
  | "OverrideRefused"
  | "FaultDetected"
  | "FaultRepaired"
  | "ComponentIsolated"
  | "FaultsCleared"
  | "ClearRefused"
  | "Recovering"
  | "Recovered"
  | "Returning"
  | "ReturnWaits"
  | "Returned"
  | "ReturnCalledOff"
  | "TestPassed"
  | "TestUnproven"
  | "TestFailed"
  | "Superseded"
  | "RecoveryPointLate"
  | "RecoveryPointFresh"
  | "ServiceSlow"
  | "SlowdownEnded"
  | "ProbeFailed"
  | "ProbeRecovered";

export type PlannedEvent = {
  readonly type: "Normal" | "Warning";
  readonly reason: EventReason;
  /** What was done, or is being done, about the request. */
  readonly message: string;
};

export type Plan = {
  readonly actions: readonly Action[];
  readonly status: ProtectedVmStatus;
  /** Events about what the plan does. */
  readonly events: readonly PlannedEvent[];
  /** Events about changes of the status; they are sent after the status is written. */
  readonly changes: readonly PlannedEvent[];
  /** After this time the object is looked at again, even if nothing changes. */
  readonly recheckAfterMs?: number | undefined;
};
