/**
 * ProtectedVM: a virtual machine and its requested level of availability.
 *
 * The schema and its CEL rules validate a single object. The chart's admission policies (one-protection.yaml,
 * guest-template.yaml) reject a second protection of a VirtualMachine and template changes that cannot wait for a restart.
 * Preconditions that change over time (the VirtualMachine exists, two nodes are eligible) are reported in the condition
 * Stalled (conditions.ts, StalledReason).
 *
 * Unknown fields are ignored here; the API server rejects them when kubectl requests strict validation.
 */
import { z } from "zod";
import { parseInput } from "./checked-input.ts";
import { condition, PROTECTED_VM_CONDITION_TYPES } from "./conditions.ts";
import { ageColumn, type CustomResource, objectOf } from "./custom-resource.ts";
import { fault } from "./fault.ts";
import { hardwareFaultsOf } from "./hardware-fault.ts";
import { checkpointContract, detectionTimeoutMs } from "./fault-tolerance.ts";
import {
  counter,
  listByKey,
  measurement,
  objectName,
  oneOf,
  atomicList,
  setOf,
  shortName,
  struct,
  text,
  stringMap,
  time,
  integerInRange,
} from "./fields.ts";
import { guestState, ownQuorum } from "./guest-pair.ts";
import { guestTemplate } from "./guest-template.ts";
import { lastFailoverStatus } from "./last-failover.ts";
import { liveProtection, liveProtectionStatus } from "./live-protection.ts";
import { monitoring } from "./monitoring.ts";
import { monitoringStatus } from "./monitoring-status.ts";
import { recoverFrom, recoveryStatus } from "./recover-from.ts";
import { disasterRecovery, disasterRecoveryStatus } from "./recovery-schemas.ts";
import { replicaContent } from "./replica-content.ts";
import { withRule, withTransitionRule } from "./structural.ts";
import { vmAddresses } from "./vm-addresses.ts";
import { verification } from "./verification.ts";
import { retiredVolumes, staleClaims, volumeRelease } from "./retired-volumes.ts";
import { snapshotsStatus } from "./snapshot-schemas.ts";
import { powerStatus, runState, runStrategy } from "./power.ts";
import { allowMasquerade } from "./pod-network.ts";
import { connectionsStatus } from "./connection-survival.ts";
import { cpuStatus } from "./cpu-status.ts";
import { hardwareSpec, hardwareStatus } from "./hardware-spec.ts";
import { claimHandover, convertsTo } from "./unprotect-options.ts";
import { stall } from "./stall.ts";
import { switchoverFailure } from "./switchover-failure.ts";

const virtualMachineRef = withTransitionRule(
  struct({ name: objectName().describe("The name of the VirtualMachine, in the namespace of the ProtectedVM.") }),
  { rule: "self == oldSelf", message: "cannot change: create a ProtectedVM for the other VirtualMachine" },
).describe("An existing VirtualMachine to protect.");

const nodes = withRule(
  atomicList(shortName(), { min: 2, max: 2 }),
  { rule: "size(self) != 2 || self[0] != self[1]", message: "must name two different nodes" },
  ([first, second]) => first === undefined || first !== second,
).describe("The names of the two nodes. The VM starts on the first.");

const nodeSelector = withRule(
  stringMap(32, 63),
  { rule: "size(self) > 0", message: "must hold at least one label" },
  (labels) => Object.keys(labels).length > 0,
).describe("Labels that both nodes must have. A lost node is replaced by another node with these labels.");

const splitSitePairRef = struct({ name: objectName().describe("The name of the SplitSitePair.") }).describe(
  "A SplitSitePair: each of its two sites gets one replica of the VM. A lost replica is replaced in the same site.",
);

const apartFrom = withRule(
  stringMap(32, 63),
  { rule: "size(self) > 0", message: "must hold at least one label" },
  (labels) => Object.keys(labels).length > 0,
).describe(
  "Labels of other ProtectedVMs of the namespace. This VM shares no node with a VM that has all of these " +
    "labels, no matter which of the two is created first. For VMs that must not be lost together.",
);

const preferredNode = shortName().describe(
  "The node that the VM returns to, with a switchover, once it is protected and that node is healthy. After a user has moved " +
    "the VM away, it stays until it has run on that node again. Default: the VM stays where it is.",
);

const placementWithOneRule = withRule(
  struct({
    nodes: nodes.optional(),
    nodeSelector: nodeSelector.optional(),
    splitSitePairRef: splitSitePairRef.optional(),
    apartFrom: apartFrom.optional(),
    preferredNode: preferredNode.optional(),
  }),
  {
    rule: "[has(self.nodes), has(self.nodeSelector), has(self.splitSitePairRef)].filter(given, given).size() == 1",
    message: "must hold exactly one of nodes, nodeSelector and splitSitePairRef",
  },
  ({ nodes, nodeSelector, splitSitePairRef }) =>
    [nodes, nodeSelector, splitSitePairRef].filter((value) => value !== undefined).length === 1,
);

const placement = withRule(
  placementWithOneRule,
  {
    rule: "!has(self.preferredNode) || !has(self.nodes) || self.preferredNode in self.nodes",
    message: "must be one of the two nodes in placement.nodes",
    fieldPath: ".preferredNode",
  },
  ({ nodes, preferredNode }) => preferredNode === undefined || nodes?.includes(preferredNode) !== false,
).describe("The nodes that may host the VM's two replicas.");

const sideStorage = struct({
  storageClassName: objectName()
    .optional()
    .describe(
      "The storage class of volumes that are created for this replica. Default: the class in the template, else that of the " +
        "cluster.",
    ),
  accessModes: setOf(oneOf(["ReadWriteOnce", "ReadWriteOncePod", "ReadWriteMany"]), { min: 1, max: 3 })
    .default(["ReadWriteOnce"])
    .describe(
      "The access modes of volumes that are created for this replica. Each replica has its own volumes, so ReadWriteOnce is " +
        "enough.",
    ),
  sizePolicy: oneOf(["Capacity", "Request"])
    .default("Capacity")
    .describe(
      "The size of a volume that receives a copy. Capacity: the actual size of the original volume, which may be more " +
        "than was requested. Request: the size that was requested for the original volume.",
    ),
});

const storage = struct({
  first: sideStorage.prefault({}).describe("Volumes of the replica on which the VM is started."),
  second: sideStorage.prefault({}).describe("Volumes of the other replica."),
}).describe("How volumes of the two replicas are created. An edit of its storage class moves a replica.");

const failover = struct({
  detectionTimeoutMs: detectionTimeoutMs.optional(),
  reprotect: oneOf(["Automatic", "Manual"])
    .default("Automatic")
    .describe(
      "What happens after the loss of a replica. Automatic: a new replica is created as soon as the placement has a node for it. " +
        "Manual: the VM runs unprotected until this field is Automatic.",
    ),
  isolateAfterFaults: integerInRange(2, 16)
    .default(3)
    .describe(
      "The number of faults within an hour at which a component is isolated: it is not used for a new replica of " +
        "the VM until a user clears it (kubectl twinrun faults clear).",
    ),
  group: shortName()
    .optional()
    .describe(
      "The name of a group. All VMs of a group in the namespace have their replicas on the same two nodes, and run on " +
        "the same node. When one VM fails over or switches over, the others follow it live. After the " +
        "loss of its node the group resumes from mutually consistent states.",
    ),
}).describe("Failure detection and recovery settings.");

const start = struct({
  order: integerInRange(0, 1_000)
    .default(0)
    .describe(
      "The order in which VMs of the namespace boot after both of their nodes lost power: lower numbers first, equal " +
        "numbers together.",
    ),
  waitSeconds: integerInRange(0, 3_600)
    .default(300)
    .describe(
      "The longest time in seconds that the VM waits for VMs with a lower order. A VM counts as started when " +
        "it runs and, if it has a readiness probe, is ready.",
    ),
}).describe("When the VM starts relative to other VMs. A failover never waits.");

const baseSpec = struct({
  mode: oneOf(["FaultTolerant", "HighAvailability"]).describe(
    "The level of availability; it may change while the VM runs. FaultTolerant: clients of the VM do not notice " +
      "the loss of a host. HighAvailability: after the loss of a host the VM boots on the other node, with every " +
      "acknowledged write; planned maintenance moves it live.",
  ),
  virtualMachineTemplate: guestTemplate
    .optional()
    .describe(
      "A VM that exists only under protection, described like a VirtualMachine. An edit takes effect at the " +
        "next restart. Its claims cannot change after the first start. Use hardware to resize it.",
    ),
  virtualMachineRef: virtualMachineRef.optional(),
  recoverFrom: recoverFrom.optional(),
  runState: runState.optional(),
  runStrategy: runStrategy.optional(),
  hardware: hardwareSpec.optional(),
  placement,
  storage: storage.prefault({}),
  checkpoint: checkpointContract.prefault({}),
  failover: failover.prefault({}),
  start: start.prefault({}),
  liveProtection: liveProtection.optional(),
  allowMasquerade: allowMasquerade.optional(),
  disasterRecovery: disasterRecovery.optional(),
  monitoring: monitoring.optional(),
});
const specWithOneSource = withRule(
  baseSpec,
  {
    rule: "has(self.recoverFrom) ? !has(self.virtualMachineRef) : has(self.virtualMachineTemplate) != has(self.virtualMachineRef)",
    message:
      "must hold either virtualMachineTemplate or virtualMachineRef or recoverFrom (beside which a virtualMachineTemplate may " +
      "change the machine)",
  },
  (value) =>
    value.virtualMachineRef === undefined
      ? value.virtualMachineTemplate !== undefined || value.recoverFrom !== undefined
      : value.virtualMachineTemplate === undefined && value.recoverFrom === undefined,
);
const checkedSpec = withRule(
  specWithOneSource,
  {
    rule: "!has(self.placement.preferredNode) || !has(self.failover) || !has(self.failover.group)",
    message: "cannot be combined with failover.group, whose VMs follow each other: remove one of the two",
    fieldPath: ".placement.preferredNode",
  },
  (value) => value.placement.preferredNode === undefined || value.failover.group === undefined,
);
const spec = withTransitionRule(checkedSpec, {
  rule: "has(self.virtualMachineRef) == has(oldSelf.virtualMachineRef) && has(self.recoverFrom) == has(oldSelf.recoverFrom)",
  message:
    "cannot change between virtualMachineTemplate, virtualMachineRef and recoverFrom: create another ProtectedVM",
}).describe("The VM to protect, its placement and its level of availability.");

const side = struct({
  node: shortName().describe("The node of this replica."),
  vmi: struct({
    namespace: objectName().describe("The namespace of the VMI."),
    name: objectName().describe("The name of the VMI."),
  }).describe("The VirtualMachineInstance of this replica."),
});

const quantiles = struct({
  p50Ms: measurement().describe("The median, in milliseconds."),
  p99Ms: measurement().describe("The 99th percentile, in milliseconds."),
});

const link = struct({
  name: shortName().describe("The name of the link."),
  alive: z.boolean("true or false").describe("Whether the other node answers over this link."),
  carriesData: z
    .boolean("true or false")
    .optional()
    .describe("Whether checkpoints use this link; heartbeats use all links."),
  rttMs: measurement()
    .optional()
    .describe(
      "The shortest of the last round trips, in milliseconds; absent in HighAvailability, where the status is written only " +
        "when something happens.",
    ),
});

/** Maximum number of history entries. One failover takes about three. */
export const HISTORY_LENGTH_MAX = 32;

const historyEntry = struct({
  at: time().describe("When it began."),
  primary: shortName().optional().describe("The node that ran the VM from then on; absent if none did."),
  standby: shortName().optional().describe("The node of the standby; absent if there was none."),
  ready: z.boolean("true or false").describe("Whether the VM would have survived the loss of either node."),
  says: text(256).describe("A description of the change."),
  by: text(253).optional().describe("The user who requested the change, for a quorum override or node maintenance."),
});

const status = struct({
  observedGeneration: counter().optional().describe("The metadata.generation that this status reflects."),
  conditions: listByKey(condition, "type", { max: 32 })
    .optional()
    .describe(`Condition types: ${PROTECTED_VM_CONDITION_TYPES.join(", ")}.`),
  operatorNamespace: shortName()
    .optional()
    .describe("The namespace of the Lease twinrun-operator. This status is current only while that Lease is renewed."),
  originNode: z
    .string()
    .max(253)
    .optional()
    .describe("The node whose replica has the VM's original volumes; empty after that replica was replaced."),
  guest: shortName()
    .optional()
    .describe("The name of the VM for agents, engines and the quorum, and the name of its GuestPair."),
  term: counter().optional().describe("The term in the quorum's record; every failover or switchover increments it."),
  quorum: ownQuorum
    .optional()
    .describe(
      "The quorum that has the VM's record, as its SplitSitePair named it when the VM was created. Absent if that is " +
        "the quorum of the installation.",
    ),
  primary: side.optional().describe("The replica that runs the VM."),
  guestState: guestState.optional(),
  power: powerStatus.optional(),
  standby: side
    .extend({
      lagMs: measurement()
        .optional()
        .describe(
          "The age in milliseconds of the newest state that the standby has acknowledged; absent while that is unknown.",
        ),
    })
    .optional()
    .describe("The replica that can take over; absent while there is none."),
  replicas: listByKey(
    struct({ node: shortName().describe("The node of this replica."), content: replicaContent.optional() }),
    "node",
    { max: 2 },
  )
    .optional()
    .describe("Both replicas as they last reported, also while the VM is stopped or their nodes are down."),
  addresses: vmAddresses.optional(),
  connections: connectionsStatus.optional(),
  links: listByKey(link, "name", { max: 8 })
    .optional()
    .describe("The replication links between the two nodes, as the primary sees them."),
  checkpoint: struct({
    epoch: counter().optional().describe("The number of the newest checkpoint."),
    perSecond: measurement().describe("Checkpoints per second."),
    pause: quantiles.describe("How long the VM is paused for a checkpoint."),
    addedLatency: quantiles.describe("How long the VM's output is buffered."),
    dirtyPagesP50: measurement().describe("The median number of memory pages that change between two checkpoints."),
  })
    .optional()
    .describe("Metrics of recent checkpoints, updated at most every ten seconds."),
  disks: listByKey(
    struct({
      name: text(253).describe("The name of the disk in the VM's spec."),
      syncPercent: measurement().max(100).describe("How much of the disk the standby has, in percent."),
    }),
    "name",
    { max: 64 },
  )
    .optional()
    .describe("The VM's disks."),
  resync: struct({
    percent: measurement().max(100).describe("How much of memory and disks the standby has, in percent."),
    leftBytes: counter().describe("The number of bytes that remain to be copied."),
    secondsLeft: counter().optional().describe("The estimated time remaining; absent while unknown."),
  })
    .optional()
    .describe("The resync in progress, if any."),
  verification: verification
    .optional()
    .describe(
      "Whether memory and disks of the standby are equal to those of the VM, compared by hashes; absent if they were " +
        "never compared.",
    ),
  lastFailover: lastFailoverStatus.optional().describe("The last failover."),
  switchoverFailure: switchoverFailure.optional(),
  stall: stall.optional(),
  deleting: z
    .boolean("true or false")
    .optional()
    .describe("True once the operator has begun to delete the VM's objects, its GuestPair among them."),
  convertsTo: convertsTo.optional(),
  claimHandover: claimHandover.optional(),
  history: atomicList(historyEntry, { max: HISTORY_LENGTH_MAX })
    .optional()
    .describe("The history of the VM's nodes and protection state, the latest change first."),
  group: struct({
    name: shortName().describe("The name of the group."),
    node: shortName().optional().describe("The node on which the VMs of the group run, or to which they are moving."),
    members: listByKey(
      struct({
        name: objectName().describe("The ProtectedVM."),
        primary: shortName().optional().describe("The node that runs the VM; absent while no node does."),
      }),
      "name",
      { min: 1, max: 64 },
    ).describe("The VMs of the group that have their nodes already, the oldest first."),
  })
    .optional()
    .describe("The group that failover.group names; absent without a group."),
  hardware: hardwareStatus.optional(),
  retiredVolumes: retiredVolumes.optional(),
  staleClaims: staleClaims.optional(),
  volumeRelease: volumeRelease.optional(),
  cpu: cpuStatus.optional(),
  liveProtection: liveProtectionStatus.optional(),
  recovery: recoveryStatus.optional(),
  faults: atomicList(fault, { max: 32 })
    .optional()
    .describe("Components of the VM's replicas that failed: those out of service first, then the latest faults."),
  hardwareFaults: hardwareFaultsOf(2)
    .optional()
    .describe("Hardware faults of the VM's nodes; absent while there are none."),
  disasterRecovery: disasterRecoveryStatus.optional(),
  snapshots: snapshotsStatus.optional(),
  monitoring: monitoringStatus.optional(),
}).describe("The observed state of the VM.");

const protectedVmObject = objectOf("ProtectedVM", spec, status);

export type ProtectedVm = z.output<typeof protectedVmObject>;
/** Defaults are filled in. */
export type ProtectedVmSpec = z.output<typeof spec>;
export type ProtectedVmStatus = z.output<typeof status>;
export type RecoveryStatus = NonNullable<ProtectedVmStatus["recovery"]>;

/** Parses a ProtectedVM and applies defaults; `subject` names its source. Throws InputFailure with all errors. */
export function parseProtectedVm(value: unknown, subject: string): ProtectedVm {
  return parseInput(protectedVmObject, value, subject);
}

const conditionStatus = (type: string): string => `.status.conditions[?(@.type=="${type}")].status`;

export const protectedVmResource: CustomResource = {
  kind: "ProtectedVM",
  plural: "protectedvms",
  shortNames: ["pvm"],
  categories: ["all", "twinrun"],
  scope: "Namespaced",
  description: "A virtual machine that keeps running, or boots elsewhere, when the server under it dies.",
  spec,
  status,
  columns: [
    { name: "Mode", type: "string", description: "Level of availability.", jsonPath: ".spec.mode" },
    {
      name: "Ready",
      type: "string",
      description: "Whether the VM would survive the loss of either replica.",
      jsonPath: conditionStatus("Ready"),
    },
    {
      name: "Reason",
      type: "string",
      description: "Why the VM is ready or not.",
      jsonPath: '.status.conditions[?(@.type=="Ready")].reason',
    },
    { name: "Primary", type: "string", description: "Node that runs the VM.", jsonPath: ".status.primary.node" },
    { name: "Standby", type: "string", description: "Node that can take over.", jsonPath: ".status.standby.node" },
    ageColumn,
    {
      name: "In-Sync",
      type: "string",
      description: "Whether the standby has every acknowledged checkpoint.",
      jsonPath: conditionStatus("InSync"),
      priority: 1,
    },
    {
      name: "Term",
      type: "integer",
      description: "How often the VM has changed its owner.",
      jsonPath: ".status.term",
      priority: 1,
    },
    {
      name: "Latency-P99",
      type: "number",
      description: "Added latency in milliseconds.",
      jsonPath: ".status.checkpoint.addedLatency.p99Ms",
      priority: 1,
    },
    {
      name: "Last-Failover",
      type: "date",
      description: "Time since the last failover.",
      jsonPath: ".status.lastFailover.at",
      priority: 1,
    },
    {
      name: "Recovery-Point",
      type: "date",
      description: "Time since the newest recovery point that the vault has reported.",
      jsonPath: ".status.disasterRecovery.newestPoint",
      priority: 1,
    },
    {
      name: "Objective-Met",
      type: "string",
      description: "Whether the VM's services answer their probes in time.",
      jsonPath: conditionStatus("ObjectiveMet"),
      priority: 1,
    },
    {
      name: "Running",
      type: "string",
      description: "Whether the VM runs, is down or was stopped.",
      jsonPath: '.status.conditions[?(@.type=="Running")].reason',
    },
  ],
};

export const hasProbes = ({ spec }: Pick<ProtectedVm, "spec">): boolean => (spec.monitoring?.probes?.length ?? 0) > 0;
