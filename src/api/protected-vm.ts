/**
 * ProtectedVM: a virtual machine and the level of availability its owner asks for.
 *
 * What one object can know is in the schema and its CEL rules. That a VirtualMachine is protected already, and that a guest that
 * runs cannot have another template, is said by policies of the chart (one-protection.yaml, guest-template.yaml). What else it
 * cannot know (does the VirtualMachine exist, are there two fit nodes) changes with time, and the condition Stalled says it
 * (conditions.ts, StalledReason).
 *
 * Unknown fields are for the API server to refuse (kubectl asks it to); here they are ignored.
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
  measure,
  objectName,
  oneOf,
  sequence,
  setOf,
  shortName,
  struct,
  text,
  textMap,
  time,
  wholeNumber,
} from "./fields.ts";
import { guestState, ownQuorum } from "./guest-pair.ts";
import { guestTemplate } from "./guest-template.ts";
import { liveProtection, liveProtectionStatus } from "./live-protection.ts";
import { monitoring } from "./monitoring.ts";
import { monitoringStatus } from "./monitoring-status.ts";
import { recoverFrom, recoveryStatus } from "./recover-from.ts";
import { disasterRecovery, disasterRecoveryStatus } from "./recovery-schemas.ts";
import { withRule, withTransitionRule } from "./structural.ts";
import { verification } from "./verification.ts";

const virtualMachineRef = withTransitionRule(
  struct({ name: objectName().describe("The name of the VirtualMachine, in the namespace of the ProtectedVM.") }),
  { rule: "self == oldSelf", message: "cannot change: make a ProtectedVM for the other VirtualMachine" },
).describe("An existing VirtualMachine to protect.");

const nodes = withRule(
  sequence(shortName(), { min: 2, max: 2 }),
  { rule: "size(self) != 2 || self[0] != self[1]", message: "must name two different nodes" },
  ([first, second]) => first === undefined || first !== second,
).describe("The names of the two nodes. The guest starts on the first.");

const nodeSelector = withRule(
  textMap(32, 63),
  { rule: "size(self) > 0", message: "must hold at least one label" },
  (labels) => Object.keys(labels).length > 0,
).describe("Labels that both nodes must have. A lost node is replaced by another node with these labels.");

const splitSitePairRef = struct({ name: objectName().describe("The name of the SplitSitePair.") }).describe(
  "A SplitSitePair: each of its two sites gets one side of the guest. A lost side is replaced in the same site.",
);

const apartFrom = withRule(
  textMap(32, 63),
  { rule: "size(self) > 0", message: "must hold at least one label" },
  (labels) => Object.keys(labels).length > 0,
).describe(
  "Labels of other ProtectedVMs of the namespace. This guest shares no node with a guest that has all of these " +
    "labels, no matter which of the two is made first. For replicas that must not be lost together.",
);

const placement = withRule(
  struct({
    nodes: nodes.optional(),
    nodeSelector: nodeSelector.optional(),
    splitSitePairRef: splitSitePairRef.optional(),
    apartFrom: apartFrom.optional(),
  }),
  {
    rule: "[has(self.nodes), has(self.nodeSelector), has(self.splitSitePairRef)].filter(given, given).size() == 1",
    message: "must hold exactly one of nodes, nodeSelector and splitSitePairRef",
  },
  ({ nodes, nodeSelector, splitSitePairRef }) =>
    [nodes, nodeSelector, splitSitePairRef].filter((value) => value !== undefined).length === 1,
).describe("Where the two sides of the guest may be.");

const sideStorage = struct({
  storageClassName: objectName()
    .optional()
    .describe(
      "The storage class of volumes that are made for this side. Default: the class in the template, else that of the " +
        "cluster.",
    ),
  accessModes: setOf(oneOf(["ReadWriteOnce", "ReadWriteOncePod", "ReadWriteMany"]), { min: 1, max: 3 })
    .default(["ReadWriteOnce"])
    .describe(
      "The access modes of volumes that are made for this side. Each side has its own volumes, so ReadWriteOnce is " +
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
  first: sideStorage.prefault({}).describe("Volumes of the side on which the guest is started."),
  second: sideStorage.prefault({}).describe("Volumes of the other side."),
}).describe("How volumes of the two sides are made. Volumes that exist already are not changed.");

const failover = struct({
  detectionTimeoutMs: detectionTimeoutMs.optional(),
  reprotect: oneOf(["Automatic", "Manual"])
    .default("Automatic")
    .describe(
      "What happens after the loss of a side. Automatic: a new side is made as soon as the placement has a node for it. " +
        "Manual: the guest runs unprotected until this field is Automatic.",
    ),
  isolateAfterFaults: wholeNumber(2, 16)
    .default(3)
    .describe(
      "How often a component of a side may fail within an hour. Then it is isolated: it is not used for a new copy of " +
        "the guest until a person clears it (kubectl twinrun faults clear).",
    ),
  group: shortName()
    .optional()
    .describe(
      "The name of a group. All guests of a group in the namespace have their sides on the same two nodes, and run on " +
        "the same node. When one guest changes sides, after a fault or as planned, the others follow it live. After the " +
        "loss of its node the group goes on from states that fit together.",
    ),
}).describe("How the loss of a side is noticed and repaired.");

const start = struct({
  order: wholeNumber(0, 1_000)
    .default(0)
    .describe(
      "The order in which guests of the namespace boot after both of their nodes lost power: lower numbers first, equal " +
        "numbers together.",
    ),
  waitSeconds: wholeNumber(0, 3_600)
    .default(300)
    .describe(
      "The longest time in seconds that the guest waits for guests with a lower order. A guest counts as started when " +
        "it runs and, if it has a readiness probe, is ready.",
    ),
}).describe("When the guest starts relative to other guests. A takeover never waits.");

const anySource = struct({
  mode: oneOf(["FaultTolerant", "HighAvailability"]).describe(
    "The level of availability; it may change while the guest runs. FaultTolerant: clients of the guest do not notice " +
      "the loss of a host. HighAvailability: after the loss of a host the guest boots on the other node, with every " +
      "write that was reported to it as done; planned work moves it live.",
  ),
  virtualMachineTemplate: guestTemplate
    .optional()
    .describe(
      "A guest that exists only under protection, described like a VirtualMachine. After the first start of the guest " +
        "the template can change only while the guest is shut down, and its volumes cannot change.",
    ),
  virtualMachineRef: virtualMachineRef.optional(),
  recoverFrom: recoverFrom.optional(),
  placement,
  storage: storage.prefault({}),
  checkpoint: checkpointContract.prefault({}),
  failover: failover.prefault({}),
  start: start.prefault({}),
  liveProtection: liveProtection.optional(),
  disasterRecovery: disasterRecovery.optional(),
  monitoring: monitoring.optional(),
});
const oneSource = withRule(
  anySource,
  {
    rule: "has(self.recoverFrom) ? !has(self.virtualMachineRef) : has(self.virtualMachineTemplate) != has(self.virtualMachineRef)",
    message:
      "must hold either virtualMachineTemplate or virtualMachineRef or recoverFrom (beside which a virtualMachineTemplate may " +
      "change the machine)",
  },
  (given) =>
    given.virtualMachineRef === undefined
      ? given.virtualMachineTemplate !== undefined || given.recoverFrom !== undefined
      : given.virtualMachineTemplate === undefined && given.recoverFrom === undefined,
);
const spec = withTransitionRule(oneSource, {
  rule: "has(self.virtualMachineRef) == has(oldSelf.virtualMachineRef) && has(self.recoverFrom) == has(oldSelf.recoverFrom)",
  message: "cannot change between virtualMachineTemplate, virtualMachineRef and recoverFrom: make another ProtectedVM",
}).describe("What is protected, where, and how well.");

const side = struct({
  node: shortName().describe("The node of this side."),
  vmi: struct({
    namespace: objectName().describe("The namespace of the VMI."),
    name: objectName().describe("The name of the VMI."),
  }).describe("The VirtualMachineInstance of this side."),
});

const quantiles = struct({
  p50Ms: measure().describe("The median, in milliseconds."),
  p99Ms: measure().describe("The 99th percentile, in milliseconds."),
});

const link = struct({
  name: shortName().describe("The name of the link."),
  alive: z.boolean("true or false").describe("Whether the other node answers over this link."),
  carriesData: z
    .boolean("true or false")
    .optional()
    .describe("Whether checkpoints use this link; heartbeats use all links."),
  rttMs: measure()
    .optional()
    .describe(
      "The shortest of the last round trips, in milliseconds; absent in HighAvailability, where the status is written only " +
        "when something happens.",
    ),
});

/** The most turns that the history keeps. One failover takes about three. */
export const HISTORY_LENGTH_MAX = 32;

const turn = struct({
  at: time().describe("When it began."),
  primary: shortName().optional().describe("The node that ran the guest from then on; absent if none did."),
  standby: shortName().optional().describe("The node of the standby; absent if there was none."),
  ready: z.boolean("true or false").describe("Whether the guest would have survived the loss of either node."),
  says: text(256).describe("What had happened."),
  by: text(253)
    .optional()
    .describe("The user who had asked for it, for an override of the quorum or the maintenance of a node."),
});

const status = struct({
  observedGeneration: counter().optional().describe("The metadata.generation that this status is about."),
  conditions: listByKey(condition, "type", { max: 32 })
    .optional()
    .describe(`What there is to know: ${PROTECTED_VM_CONDITION_TYPES.join(", ")}.`),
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
    .describe("The name of the guest for agents, engines and the quorum, and the name of its GuestPair."),
  term: counter()
    .optional()
    .describe("How often the guest has changed its owner in the quorum's record; every change of sides adds one."),
  quorum: ownQuorum
    .optional()
    .describe(
      "The quorum that has the guest's record, as its SplitSitePair named it when the guest was made. Absent if that is " +
        "the quorum of the installation.",
    ),
  primary: side.optional().describe("The side that runs the guest."),
  guestState: guestState.optional(),
  standby: side
    .extend({
      lagMs: measure()
        .optional()
        .describe(
          "The age in milliseconds of the newest state that the standby has acknowledged; absent while that is unknown.",
        ),
    })
    .optional()
    .describe("The side that can take over; absent while there is none."),
  links: listByKey(link, "name", { max: 8 })
    .optional()
    .describe("The replication links between the two nodes, as the primary sees them."),
  checkpoint: struct({
    epoch: counter().optional().describe("The number of the newest checkpoint."),
    perSecond: measure().describe("Checkpoints per second."),
    pause: quantiles.describe("How long the guest stands still at a checkpoint."),
    addedLatency: quantiles.describe("How long packets of the guest are held back."),
    dirtyPagesP50: measure().describe("The median number of memory pages that change between two checkpoints."),
  })
    .optional()
    .describe("Figures of the last checkpoints, written every ten seconds at most."),
  disks: listByKey(
    struct({
      name: text(253).describe("The name of the disk in the guest's spec."),
      syncPercent: measure().max(100).describe("How much of the disk the standby has, in percent."),
    }),
    "name",
    { max: 64 },
  )
    .optional()
    .describe("The guest's disks."),
  resync: struct({
    percent: measure().max(100).describe("How much of memory and disks the standby has, in percent."),
    leftBytes: counter().describe("How many bytes the standby still lacks."),
    secondsLeft: counter()
      .optional()
      .describe("How long the rest will take at the present pace; absent while that is unknown."),
  })
    .optional()
    .describe("The copy to the standby that is under way; absent while there is none."),
  verification: verification
    .optional()
    .describe(
      "Whether memory and disks of the standby are equal to those of the guest, compared by hashes; absent if they were " +
        "never compared.",
    ),
  lastFailover: struct({
    cause: text(1_024).describe("What had failed, as seen by the side that took over."),
    at: time().describe("When the guest went on."),
    durationMs: counter()
      .optional()
      .describe("How long the guest stood still, in milliseconds; absent if it could not be measured."),
    epoch: counter().describe("The checkpoint from which the guest went on."),
  })
    .optional()
    .describe("The last change of sides that was not planned."),
  history: sequence(turn, { max: HISTORY_LENGTH_MAX })
    .optional()
    .describe("Which node ran the guest when, and whether the guest was protected: the latest change first."),
  group: struct({
    name: shortName().describe("The name of the group."),
    node: shortName()
      .optional()
      .describe("The node on which the guests of the group run, or to which they are moving."),
    members: listByKey(
      struct({
        name: objectName().describe("The ProtectedVM."),
        primary: shortName().optional().describe("The node that runs the guest; absent while no node does."),
      }),
      "name",
      { max: 64 },
    ).describe("The guests of the group that have their nodes already, the oldest first."),
  })
    .optional()
    .describe("The group that failover.group names; absent without a group."),
  liveProtection: liveProtectionStatus.optional(),
  recovery: recoveryStatus.optional(),
  faults: sequence(fault, { max: 32 })
    .optional()
    .describe("Components of the guest's sides that failed: those out of service first, then the latest faults."),
  hardwareFaults: hardwareFaultsOf(2)
    .optional()
    .describe("Parts of the hardware of the guest's nodes that are not well; absent while there are none."),
  disasterRecovery: disasterRecoveryStatus.optional(),
  monitoring: monitoringStatus.optional(),
}).describe("The state of the guest and what Twinrun did about it.");

const protectedVmObject = objectOf("ProtectedVM", spec, status);

export type ProtectedVm = z.output<typeof protectedVmObject>;
/** Defaults are filled in. */
export type ProtectedVmSpec = z.output<typeof spec>;
export type ProtectedVmStatus = z.output<typeof status>;
export type RecoveryStatus = NonNullable<ProtectedVmStatus["recovery"]>;

/** A ProtectedVM with its defaults; `subject` says where it comes from. Throws InputFailure with every mistake. */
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
      description: "Whether the guest would survive the loss of either side.",
      jsonPath: conditionStatus("Ready"),
    },
    {
      name: "Reason",
      type: "string",
      description: "Why the guest is ready or not.",
      jsonPath: '.status.conditions[?(@.type=="Ready")].reason',
    },
    { name: "Primary", type: "string", description: "Node that runs the guest.", jsonPath: ".status.primary.node" },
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
      description: "How often the guest has changed its owner.",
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
      description: "Time since the newest recovery point that the vault has told of.",
      jsonPath: ".status.disasterRecovery.newestPoint",
      priority: 1,
    },
    {
      name: "Objective-Met",
      type: "string",
      description: "Whether the guest's services answer their probes in time.",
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
