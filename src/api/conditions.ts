/**
 * Status conditions, in the form that kstatus, Argo CD and `kubectl wait` understand.
 *
 * A writer always writes all of an object's conditions, in the order listed here; `lastTransitionTime` changes only
 * with `status`. Reconciling and Stalled are True when something is wrong or in progress, the others when healthy.
 */
import { z } from "zod";
import { counter, oneOf, struct, text, time } from "./fields.ts";
import { RECOVERY_ERROR_REASONS } from "./recovery-schemas.ts";

/** metav1.Condition, with its limits. */
export const condition = struct({
  type: text(316)
    .regex(/^([a-z0-9]([-a-z0-9.]*[a-z0-9])?\/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$/, "the type of a condition")
    .describe("The type of the condition."),
  status: oneOf(["True", "False", "Unknown"]).describe("Whether the condition is true."),
  observedGeneration: counter().optional().describe("The metadata.generation to which the condition refers."),
  lastTransitionTime: time().describe("When the status last changed."),
  reason: text(1_024)
    .regex(/^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$/, "a reason in PascalCase")
    .describe("The machine-readable reason."),
  message: z
    .string("a text")
    .max(32_768, "a text of at most 32768 characters")
    .describe("A human-readable message, with the fix if there is one."),
});

export type Condition = z.output<typeof condition>;

/** Checks whether a condition of a Kubernetes object or an engine report is True. */
export const isTrue = (
  conditions: readonly { readonly type: string; readonly status: string }[] | undefined,
  type: string,
): boolean => conditions?.some((each) => each.type === type && each.status === "True") ?? false;

/** Conditions reported by a pair's engines. A ProtectedVM's status has those of the primary. */
export const GUEST_CONDITION_TYPES = [
  "InSync",
  "QuorumReachable",
  "LatencyWithinBound",
  "DisksHealthy",
  "LinksHealthy",
] as const;
export type GuestConditionType = (typeof GUEST_CONDITION_TYPES)[number];

/** The first three are those of kstatus. */
export const PROTECTED_VM_CONDITION_TYPES = [
  ...(["Ready", "Reconciling", "Stalled"] as const),
  ...GUEST_CONDITION_TYPES,
  "ComponentsHealthy",
  "PlacementMet",
  /** Only a guest with a DRPolicy has this condition. */
  "RecoveryPointFresh",
  /** Only a guest with probes has this condition. */
  "ObjectiveMet",
  /** Only a guest whose record is in the cluster's pair store has this condition. */
  "StoreRedundant",
  "Running",
] as const;
export type ProtectedVmConditionType = (typeof PROTECTED_VM_CONDITION_TYPES)[number];

/** The first three are those of kstatus. */
export const SPLIT_SITE_PAIR_CONDITION_TYPES = [
  "Ready",
  "Reconciling",
  "Stalled",
  "RoundTripWithinBound",
  "QuorumReachable",
  "LinksHealthy",
] as const;
export type SplitSitePairConditionType = (typeof SPLIT_SITE_PAIR_CONDITION_TYPES)[number];

/** The first three are those of kstatus. */
export const DR_POLICY_CONDITION_TYPES = [
  "Ready",
  "Reconciling",
  "Stalled",
  "TargetReachable",
  "RecoveryPointsFresh",
  "StorageSufficient",
  "RecoveryTested",
  "CertificateExpiring",
] as const;
export type DrPolicyConditionType = (typeof DR_POLICY_CONDITION_TYPES)[number];

/** Valid for any engine condition: no side has reported yet, or the reports have stopped. */
const NOT_REPORTED = "NotReported";

/**
 * Condition reasons of a ProtectedVM, by type. A test checks that docs/troubleshooting/conditions.md covers each.
 * None of the reasons of Stalled can be a CEL rule, because none can be known from one object.
 */
export const PROTECTED_VM_REASONS = {
  /** Whether the guest runs and would survive the loss of either side. */
  Ready: [
    /** The guest runs, its standby is in sync, and nothing is known to block a failover. */
    "Protected",
    /** The standby is in sync, but a side cannot use the quorum, the pair store is not redundant, or the standby's uplink is down. */
    "FailoverBlocked",
    /** Volumes, VMIs and the pair are being created. Nothing runs yet, except the source VMI of a live protection. */
    "Creating",
    /** The guest runs and its standby is being resynced. */
    "Synchronising",
    /** The guest runs without a standby: one was lost, or none could be created. */
    "Unprotected",
    /** The guest runs unprotected because it dirties memory faster than it can be replicated. The copy is retried. */
    "NotConverging",
    /** An engine is being replaced or the guest is moving, so no side currently reports that it runs the guest. */
    "ChangingSides",
    /** No side runs the guest: it stopped, waits for the quorum, is restarting, or its last owner's host is down. */
    "NotRunning",
    /** The reason of Stalled gives the required user action. */
    "Stalled",
    /** The pair is being torn down. */
    "Deleting",
    /** The guest of a recovery test has booted. */
    "TestPassed",
    /** The guest of a recovery test runs, but there is no evidence that it has booted. */
    "TestUnproven",
    /** The guest of a recovery test has not booted. */
    "TestFailed",
    /** Unknown: the primary's last report may no longer be true. */
    NOT_REPORTED,
  ],
  /** Whether the operator still has something to do. */
  Reconciling: [
    /** The cluster matches the spec. */
    "Settled",
    /** The VM stays on an outdated launcher or hook until a user acts. */
    "RenewalBlocked",
    /** A switchover rebooted this VM, so automatic work on all VMs waits for a user. */
    "PlannedWorkPaused",
    /** Volumes, VMIs or the pair are being created, or recreated elsewhere after a loss. */
    "Creating",
    /** The standby is being resynced. */
    "Synchronising",
    /** The resync cannot finish until the guest dirties less memory. */
    "NotConverging",
    /** The guest moves to the other side, planned or not. */
    "ChangingSides",
    /** The VM is being stopped on request. */
    "Stopping",
    /** The VM is being started after a stop. */
    "Starting",
    /** The pair is being torn down. */
    "Deleting",
    /** The operator waits for the primary to report. */
    NOT_REPORTED,
  ],
  /** True if the operator is waiting for user action. */
  Stalled: [
    /** Nothing is blocked. */
    "NotStalled",
    /** There is no VirtualMachine of the name in virtualMachineRef. */
    "VirtualMachineNotFound",
    /** Another ProtectedVM protects this VirtualMachine already. */
    "VirtualMachineTaken",
    /** The adopted VirtualMachine was deleted, and another one has its name. */
    "VirtualMachineReplaced",
    /** Somebody deleted the GuestPair of a guest that has run. */
    "PairLost",
    /** The VM comes from a backup, and one of its objects is missing. */
    "RestoreIncomplete",
    /** The VM comes from a backup, and a user has to confirm which replica boots. */
    "RestoreUnconfirmed",
    /** A GuestPair or volumes of another VM name this ProtectedVM. */
    "IdentityConflict",
    /** The deletion waits for consent, because it may destroy the last copy of a disk. */
    "LastCopy",
    /** The VirtualMachine cannot be protected while it runs; its owner has to allow one restart, or do what the message says. */
    "RestartNeeded",
    /** The guest has something that cannot be copied, such as a passed-through device; the message names it. */
    "NotProtectable",
    /** Fewer than two nodes satisfy the placement, are ready and run an agent. */
    "NodesMissing",
    /** The scheduler refuses a replica's pod, and no other node can take the replica. */
    "Unschedulable",
    /** The VM has to boot, but neither replica has a usable node, the quorum, and the current data. */
    "StartBlocked",
    /** The first start of an adopted VirtualMachine failed, and it was restored. */
    "StartFailed",
    /** There is no SplitSitePair of the name in placement.splitSitePairRef. */
    "SplitSitePairNotFound",
    /** The round trip between that SplitSitePair's sites exceeds its limit, as measured by its other guests. */
    "SitesTooFar",
    /** Its group's nodes, less those excluded by placement.apartFrom, cannot host it. */
    "GroupElsewhere",
    /** The node for the other side failed repeatedly; a user has to clear it. */
    "Isolated",
    /** The replication links of all eligible nodes are saturated by other guests' checkpoints. */
    "LinkFull",
    /** Every port for engines is taken. */
    "PortsMissing",
    /** The two nodes have no CPU model or machine type in common. */
    "NodesDiffer",
    /** A volume cannot be created or is too small for its disk. */
    "StorageUnusable",
    /** A volume that the guest is to boot from is gone, or is not the one that it wrote to. */
    "VolumeLost",
    /** A replica is ahead of the quorum's record or of its peer; a person has to select the one that continues. */
    "GenerationConflict",
    /** There is no vault of recovery points, or it does not answer. */
    "VaultUnreachable",
    /** The vault does not have the guest, or no such recovery point of it. */
    "PointNotFound",
    /** The guest's data may not be read in this namespace. */
    "RecoveryNotAllowed",
    /** A volume cannot be populated from the recovery point, or the guest cannot be created from it. */
    "RecoveryFailed",
    /** The ProtectedVM or its GuestPair cannot be parsed, or planning fails. */
    "Invalid",
    /** The API server rejects KubeVirt or Twinrun objects that the operator has to write. */
    "Refused",
  ],
  InSync: [
    /** The standby holds every acknowledged epoch. */
    "Protected",
    /** A resync is in progress. */
    "Synchronising",
    /** The guest dirties memory faster than it can be replicated. */
    "NotConverging",
    /** There is no standby, or it is stale. */
    "Unprotected",
    /** The other replica has data that the primary may lack, so it is not overwritten. */
    "GenerationConflict",
    /** An override did not select the other replica, whose volumes are not overwritten until a person releases them. */
    "VolumesRetired",
    NOT_REPORTED,
  ],
  QuorumReachable: [
    /** The quorum answers. */
    "Reachable",
    /** The quorum does not respond: a healthy pair keeps running, but cannot fail over. */
    "Unreachable",
    /** The quorum has no record of the VM, or an outdated one: the VM cannot start or fail over. */
    "RecordLost",
    NOT_REPORTED,
  ],
  LatencyWithinBound: [
    /** 99 % of the recent packets waited no longer than allowed. */
    "WithinBound",
    /** The bound is met, but the engine has little capacity left. */
    "NearCeiling",
    /** Packets waited longer than allowed. */
    "BoundExceeded",
    /** No output has been buffered yet. */
    "NoOutput",
    NOT_REPORTED,
  ],
  DisksHealthy: [
    /** No disk has failed. */
    "Healthy",
    /** A disk or its mirror failed. */
    "DiskFailed",
    /** The replicas' disks differ, and nothing shows which one is damaged. */
    "DisksDiffer",
    /** A volume has no free space. */
    "VolumeFull",
    /** Requests take far longer than is usual for that disk. */
    "DiskSlow",
    /** The replica's generation cannot be written. */
    "GenerationNotStored",
    NOT_REPORTED,
  ],
  LinksHealthy: [
    /** Every replication link is up. */
    "Healthy",
    /** A replication link is down. */
    "LinkDown",
    /** The links work, but the peer refuses this side. */
    "Refused",
    /** The links work, but the round trip exceeds the SplitSitePair's limit. Set by the operator. */
    "RoundTripExceeded",
    NOT_REPORTED,
  ],
  /** Observed health of the components of both sides. */
  ComponentsHealthy: [
    /** No component is out of service. */
    "Healthy",
    /** A component is out of service; status.faults has the cause and the fix. */
    "OutOfService",
    /** A component failed repeatedly, and is not used until a user clears it. */
    "Isolated",
    /** Hardware of one of its nodes predicts the loss of that node or of its data; status.hardwareFaults has the part. */
    "HardwareFailing",
    /** Hardware of one of its nodes needs attention. */
    "HardwareDegraded",
  ],
  /** Affinity and anti-affinity to other guests. */
  PlacementMet: [
    /** The replicas match the spec, the guest runs with its group, and its anti-affinity rules are met. */
    "Met",
    /** The guest has no sides yet. */
    "NotPlaced",
    /** The guest is not with its group; the message says where it is and what it waits for. */
    "GroupScattered",
    /** The guest shares a node with another one, in violation of an anti-affinity rule. */
    "NotApart",
    /** A replica is on a node that the placement excludes, or in another storage class than the spec names. */
    "ReplicaDiffers",
  ],
  /** Age of the vault's latest recovery point against the DRPolicy's RPO. */
  RecoveryPointFresh: [
    /** The latest point meets the RPO. */
    "Fresh",
    /** Everything is being sent to the vault for the first time; there is no point yet. */
    "FirstCopy",
    /** The latest point is too old, with no known cause. */
    "Late",
    ...RECOVERY_ERROR_REASONS,
    /** There is no DRPolicy of the name in disasterRecovery.policyRef. */
    "PolicyNotFound",
    /** The DRPolicy cannot be used yet; its condition Stalled says why. */
    "PolicyNotReady",
    /** allowedNamespaces of the DRPolicy does not include the namespace. */
    "PolicyNotAllowed",
    /** No side runs the guest, so no recovery points are taken. */
    "NotRunning",
    NOT_REPORTED,
  ],
  /** Correct and timely responses to the guest's probes. Independent of its protection. */
  ObjectiveMet: [
    /** Every probe is answered in time. */
    "Met",
    /** A probe is answered too late; the message says where the time is lost. */
    "Slow",
    /** A probe is answered wrongly or not at all. */
    "Failing",
    /** A probe is not measured; the message says why. */
    "NotMeasured",
  ],
  /** Whether the pair store would survive the loss of either server. The message names the failures that it survives. */
  StoreRedundant: [
    "Redundant",
    /** True, but one more link failure causes split brain, or the servers' configuration is wrong. */
    "AtRisk",
    /** The loss of one of the servers would stop the VMs. */
    "NotRedundant",
    NOT_REPORTED,
  ],
  /** Whether the VM runs, with or without protection. */
  Running: [
    /** The primary reports that it runs the VM. */
    "Running",
    /** The VM should run, and does not. */
    "Down",
    /** The VM was shut down, or runs at another site. */
    "Stopped",
    /** Unknown: no replica runs the VM yet, or any more. It may run as an unprotected VMI. */
    "Unmanaged",
    NOT_REPORTED,
  ],
} as const satisfies Readonly<Record<ProtectedVmConditionType, readonly string[]>>;

/** Every reason of a SplitSitePair's conditions, by type. */
export const SPLIT_SITE_PAIR_REASONS = {
  /** SitesFit: each site has a node that can host a side. NodesMissing: a site has none. */
  Ready: ["SitesFit", "NodesMissing", "Stalled"],
  /** The operator creates nothing for a SplitSitePair, so there is never anything to wait for. */
  Reconciling: ["Settled"],
  /** SitesOverlap: a node has the labels of both sites. */
  Stalled: ["NotStalled", "SitesOverlap", "Invalid"],
  /** NotMeasured: no guest uses the sites, or none has a link yet. */
  RoundTripWithinBound: ["WithinBound", "BoundExceeded", "NotMeasured"],
  /** Unreachable: a site does not reach a guest's active quorum. */
  QuorumReachable: ["Reachable", "Unreachable", NOT_REPORTED],
  /** LinkDown: a link between the sites does not work for a guest. */
  LinksHealthy: ["Healthy", "LinkDown", NOT_REPORTED],
} as const satisfies Readonly<Record<SplitSitePairConditionType, readonly string[]>>;

/** Every reason of a DRPolicy's conditions, by type. */
export const DR_POLICY_REASONS = {
  Ready: ["Usable", "Stalled"],
  /** The operator has no long-running work for a DRPolicy. */
  Reconciling: ["Settled"],
  /** SecretUnusable: the Secret lacks an entry, or its entries do not match. */
  Stalled: ["NotStalled", "SecretNotFound", "SecretUnusable", "CertificateExpired", "Invalid"],
  /** The reason comes from the nodes that send recovery points of guests. */
  TargetReachable: ["Reachable", "Unreachable", NOT_REPORTED],
  RecoveryPointsFresh: ["Fresh", "Late", "NoGuests"],
  StorageSufficient: ["Sufficient", "RunningOut", "VaultFull", NOT_REPORTED],
  RecoveryTested: ["Passed", "NotPassed", "NotTested"],
  /** Present only in the last 30 days of the certificate or its CA. After them, Stalled takes over. */
  CertificateExpiring: ["ExpiresSoon"],
} as const satisfies Readonly<Record<DrPolicyConditionType, readonly string[]>>;

type ReasonsOf<Table extends Readonly<Record<string, readonly string[]>>> = {
  readonly [Type in keyof Table]: Table[Type][number];
};
/** Valid reasons for each condition type. */
export type ProtectedVmReason = ReasonsOf<typeof PROTECTED_VM_REASONS>;
export type SplitSitePairReason = ReasonsOf<typeof SPLIT_SITE_PAIR_REASONS>;
export type DrPolicyReason = ReasonsOf<typeof DR_POLICY_REASONS>;
export type ReadyReason = ProtectedVmReason["Ready"];
export type StalledReason = ProtectedVmReason["Stalled"];
export type ComponentsReason = ProtectedVmReason["ComponentsHealthy"];
