/**
 * GuestPair: the agents' configuration of a protected guest. The operator writes the spec, each agent its own item of
 * status.sides, people only read it.
 *
 * From one spec both agents derive their assignment (assignment.ts): `links` of the side with the agent's own node give
 * local addresses, the other side gives the peer's. QEMU is started by KubeVirt, not by the agent, so there is no command
 * line: the agent finds the QEMU of its guest and node by what the hook put into its environment (vmi-contract.ts), and asks
 * that QEMU where the named disks are. Until there is one of the shape the engine needs, `wantedShape` in the agent's report
 * asks the operator for a VirtualMachineInstance of that shape.
 *
 * That QEMU must be in a launcher pod whose uid is in the pair's annotations (cluster/core/pair/launcher-pods.ts).
 *
 * The owner is stored in the quorum's record, never here: the operator may be late or gone. `roles` counts only against the
 * term of the record:
 *
 *   there is no record           roles.primary creates it, with term 1
 *   roles.term <= record's term  nothing; the record has moved on by itself
 *   roles.term > record's term   the owner hands over to roles.primary, once it is in sync
 *
 * Status is written when something changed and every ten seconds at most, never per epoch. Agents apply it server-side, each
 * under a field manager of its own, so that neither removes the other's fields. There is no Ready for the pair as a
 * whole, because no agent sees both sides; the ProtectedVM has that condition.
 */
import { z } from "zod";
import { parseInput } from "./checked-input.ts";
import { condition, GUEST_CONDITION_TYPES } from "./conditions.ts";
import { ageColumn, type CustomResource, objectOf } from "./custom-resource.ts";
import { observedFault } from "./fault.ts";
import { checkpointContract, DETECTION_MS, detectionTimeoutMs } from "./fault-tolerance.ts";
import {
  counter,
  listByKey,
  measurement,
  objectName,
  oneOf,
  atomicList,
  atomicStruct,
  setOf,
  shortName,
  struct,
  text,
  time,
  integerInRange,
} from "./fields.ts";
import { hardwareFaultsOf } from "./hardware-fault.ts";
import { pairLiveProtection, sideLiveProtection } from "./live-protection.ts";
import { machineReport } from "./pinned-machine.ts";
import { courierStatus, pairRecovery } from "./recovery-schemas.ts";
import { generationFields, replicaContent } from "./replica-content.ts";
import { withRule, withTransitionRule } from "./structural.ts";
import { verification } from "./verification.ts";
import { VMI_SHAPES } from "./vmi-contract.ts";
import { sideSnapshots } from "./snapshot-schemas.ts";
import { pairPower, sidePower } from "./power.ts";
import { diskSizes } from "./hardware-spec.ts";
import { sideSwitchoverFailure } from "./switchover-failure.ts";
import { livenessFailure } from "./liveness-probe.ts";
import { retiredReports } from "./retired-volumes.ts";
import { failoverTimes } from "./last-failover.ts";

const host = text(253, "a host name or address");
const port = integerInRange(1, 65_535);

/** Instructs both agents to maintain or end protection. */
const intent = oneOf(["Protect", "Release"])
  .default("Protect")
  .describe(
    "Protect: maintain both replicas. Release: end protection. The owner continues alone, output is no longer " +
      "buffered, and the engines exit; the owner's QEMU is not affected.",
  );

const address = struct({ host: host.describe("The host name or IP address."), port: port.describe("The TCP port.") });

export const ownQuorum = struct({
  preferred: atomicList(address, { min: 1, max: 4 }).describe("Replicas of the VM's initial quorum."),
  alternate: atomicList(address, { max: 4 })
    .optional()
    .describe("Replicas of a second quorum with its own store. The VM's record may be moved there."),
  inForce: oneOf(["preferred", "alternate"]).describe(
    "The desired active quorum. The VM's record determines the actual one; the agents move the record while " +
      "they reach both quorums.",
  ),
});

const quorum = withTransitionRule(ownQuorum, {
  rule:
    "self.preferred == oldSelf.preferred && " +
    "(!has(oldSelf.alternate) || (has(self.alternate) && self.alternate == oldSelf.alternate))",
  message: "cannot change, because it stores the VM's record; only an alternate may be added",
}).describe("Quorums for this VM, instead of the quorum of the installation.");

const specSide = struct({
  node: shortName().describe("The replica's node, as named in its agent's certificate."),
  vmi: struct({
    namespace: objectName().describe("The namespace of the VMI."),
    name: objectName().describe("The name of the VMI."),
  }).describe("The VirtualMachineInstance of this replica."),
  links: atomicList(
    struct({
      name: shortName().describe("The link's name, the same on both replicas."),
      host: host.describe("The address of this replica's node on the link."),
    }),
    { min: 1, max: 8 },
  ).describe("The replication links. The first one that works carries the data."),
  uplinks: setOf(text(253), { max: 8 })
    .optional()
    .describe(
      "The interfaces of the node over which clients reach the VM. Default: the uplinks in the configuration of the " +
        "agent, or else the physical ports of the VM's bridges.",
    ),
  linkMiBPerSecond: measurement()
    .optional()
    .describe(
      "The total bandwidth of the node's replication links, in MiB per second, from the node's annotation. " +
        "VMs that exceed their share are throttled. Default: no throttling.",
    ),
});

type SpecSide = z.output<typeof specSide>;

const baseSides = listByKey(specSide, "node", { min: 2, max: 2 });
const sides = withRule(
  baseSides,
  {
    rule: "size(self) != 2 || self[0].links.map(link, link.name) == self[1].links.map(link, link.name)",
    message: "must have the same links on both replicas, in the same order",
  },
  (value) => areSame(value, ({ links }) => links.map(({ name }) => name)),
).describe("The two replicas of the VM. The order does not indicate which is the primary.");

function areSame([first, second]: readonly SpecSide[], namesOf: (side: SpecSide) => readonly string[]): boolean {
  return first === undefined || second === undefined || namesOf(first).join("\n") === namesOf(second).join("\n");
}

const roles = withTransitionRule(
  struct({
    term: integerInRange(1, 2_147_483_647).describe("The term to which the roles apply; 1 for a new VM."),
    primary: shortName().describe("The node that should run the VM in that term; the other node has the standby."),
  }),
  {
    rule: "self.term > oldSelf.term || self == oldSelf",
    message: "must be meant for a later term than the roles before",
  },
).describe("The primary that the operator requests. The quorum's record is authoritative.");

const guest = withTransitionRule(
  withRule(
    shortName(),
    { rule: "!self.endsWith('.sock')", message: "must not end in .sock, because it names a directory beside a socket" },
    (name) => !name.endsWith(".sock"),
  ),
  { rule: "self == oldSelf", message: "cannot change: it names the VM's record in the quorum" },
).describe("The VM's name for agents, engines and the quorum. It is unique in the cluster and " + "never reused.");

const baseSpec = withRule(
  struct({
    guest,
    quorum: quorum.optional(),
    mode: oneOf(["FaultTolerant", "HighAvailability"]).describe("The level of availability."),
    roles,
    sides,
    intent,
    power: pairPower.optional(),
    disks: setOf(text(253), { max: 64 }).describe(
      "The replicated disks, by their names in the VirtualMachineInstance. In QEMU the device is " + "called ua-NAME.",
    ),
    podDisks: setOf(text(253), { max: 64 })
      .optional()
      .describe(
        "The disks that are in the VM's pod and not on a volume. They are converted to raw and made equally large on " +
          "both replicas.",
      ),
    diskSizes: diskSizes.optional(),
    port: port.describe("The port on which the engines of this VM listen on every link."),
    checkpoint: checkpointContract,
    failover: struct({
      detectionTimeoutMs: detectionTimeoutMs.default(DETECTION_MS.FaultTolerant),
      probeHosts: z
        .boolean("true or false")
        .optional()
        .describe("If true, a failed host or link is detected before the timeout."),
    }).describe("Failure detection settings."),
    fullResync: text(253).optional().describe("Any change of this value triggers a full resync."),
    verify: text(253).optional().describe("Any change of this value triggers a verification of the standby."),
    recovery: pairRecovery.optional(),
    liveProtection: pairLiveProtection.optional(),
  }),
  {
    rule: "self.sides.exists(side, side.node == self.roles.primary)",
    message: "must be the node of a replica",
    fieldPath: ".roles.primary",
  },
  (value) => value.sides.some(({ node }) => node === value.roles.primary),
);

const spec = withTransitionRule(baseSpec, {
  rule: "has(self.quorum) == has(oldSelf.quorum)",
  message: "must keep its quorum, which stores the VM's record",
}).describe("The VM's configuration for both agents.");

export const guestState = oneOf(["Paused", "Asleep"]).describe(
  "Why the VM is not executing on its primary: a user paused it, or it is suspended. Absent while the VM " + "runs.",
);

const quantiles = struct({
  p50Ms: measurement().describe("The median."),
  p99Ms: measurement().describe("The 99th percentile."),
  maxMs: measurement().describe("The maximum."),
});

const takeover = struct({
  cause: text(1_024).describe("The failure, as observed by this replica."),
  at: time().describe("When the VM resumed."),
  ...failoverTimes,
  term: counter().describe("The term that began with the failover."),
  epoch: counter().describe("The checkpoint from which the VM resumed."),
});

const statusSide = struct({
  node: shortName().describe("The node whose agent reports."),
  observedGeneration: counter().describe("The metadata.generation that the agent works on."),
  protocol: counter()
    .optional()
    .describe(
      "The version of the protocol between engines that this node speaks; absent for version 4 of early releases. " +
        "Engines of different versions do not connect.",
    ),
  reportedAt: time().describe("When the agent wrote this report."),
  role: oneOf(["starting", "primary", "standby", "fenced", "ended", "released"]).describe(
    "The replica's current role. Ended: the VM is stopped. Released: the VM runs unprotected, as " +
      "spec.intent requests.",
  ),
  state: text(64).describe("The state within the role, such as protected or syncing."),
  guestState: guestState.optional(),
  power: sidePower.optional(),
  resetsCount: counter().optional().describe("The VM's resets since this replica's engine started."),
  livenessFailure: livenessFailure.optional(),
  term: counter().describe("The term of the quorum's record as last read; 0 before the first read."),
  epoch: counter().describe("The newest checkpoint that this replica took or received."),
  primaryNode: shortName().optional().describe("The owner in the quorum's record; absent before the first read."),
  wantedShape: oneOf(VMI_SHAPES)
    .optional()
    .describe(
      "The kind of QEMU that the agent is waiting for: one that runs the VM (primary), or one that waits for its state " +
        "(standby). Absent while the agent has the QEMU that it needs.",
    ),
  trouble: text(1_024).optional().describe("The error that prevents this replica from working, with the fix."),
  syncPercent: measurement().max(100).describe("How much of memory and disks the standby has, in percent."),
  resync: struct({
    leftBytes: counter().describe("How many bytes of memory and disks are still to be copied."),
    secondsLeft: counter().optional().describe("The estimated time remaining; absent while that is unknown."),
  })
    .optional()
    .describe("The resync in progress, if any."),
  lagMs: measurement()
    .optional()
    .describe(
      "The age of the newest state that the standby has acknowledged, in milliseconds; absent while there is none.",
    ),
  outputMode: oneOf(["open", "held", "closed", "leased"]).describe(
    "The handling of the VM's outgoing packets. Open: sent immediately. Held: buffered until the standby acknowledges. " +
      "Closed: dropped. Leased: sent immediately while a periodically renewed lease is valid.",
  ),
  // Never add a value: 0.5.0 rejects a whole GuestPair for one that it does not know.
  tracker: oneOf(["userfaultfd", "softDirty", "comparison", "none"])
    .optional()
    .describe(
      "The dirty-page tracker, which release 0.5.0 requires: none also stands for dirtyLog. Use tracking.method.",
    ),
  tracking: struct({
    method: text(64).describe("The tracker in use: dirtyLog, userfaultfd, softDirty, comparison or none."),
    passedOver: atomicList(text(1_024), { max: 8 })
      .optional()
      .describe(
        "The preferred methods of tracking and checkpointing that do not work with this QEMU, each with the reason.",
      ),
  })
    .optional()
    .describe("How the engine finds dirty pages; absent while no engine reports."),
  disks: atomicList(
    struct({
      id: text(253).describe("The ID of the disk."),
      syncPercent: measurement().max(100).describe("The share of the disk that is in sync."),
      dirtyBytes: counter().describe("The amount of data that remains to be copied."),
      bytes: counter().optional().describe("The size of the disk; absent without a QEMU whose disks can grow."),
      growth: text(1_024).optional().describe("Why the disk is still smaller than spec.diskSizes requests."),
    }),
    { max: 64 },
  ).describe("The progress of each disk's copy."),
  links: atomicList(
    struct({
      name: shortName().describe("The name of the link."),
      alive: z.boolean("true or false").describe("Whether the link is up."),
      rttMs: measurement().optional().describe("The round-trip time."),
      roundTrip: struct({
        p50Ms: measurement().describe("The median."),
        p99Ms: measurement().describe("The 99th percentile."),
      })
        .optional()
        .describe("The round trip between the agents of the two nodes in the last minute."),
      carriesData: z
        .boolean("true or false")
        .optional()
        .describe("Whether checkpoints use this link; heartbeats use all links."),
    }),
    { max: 8 },
  ).describe("The replication links, with the shortest of the last round trips in milliseconds."),
  cd: atomicStruct({
    claim: text(64).optional().describe("The UID of the claim whose image is in the drive; absent if that is empty."),
    request: text(64).optional().describe("The UID of the claim that the message is about; absent for an ejection."),
    message: text(1_024).optional().describe("Why the requested CD is not in the drive yet."),
    isBlocked: z.boolean("true or false").optional().describe("Whether the change waits for a user."),
  })
    .optional()
    .describe("The CD drive; absent unless the VM runs on this node and has one."),
  clientNetwork: struct({
    uplinks: atomicList(text(253), { max: 16 }).describe("The uplinks that the agent watches for the VM."),
    problem: text(1_024).optional().describe("Why the uplink of one of the VM's networks cannot be derived."),
  })
    .optional()
    .describe("How clients reach the VM on this node; absent until the replica has a QEMU."),
  quorums: listByKey(
    struct({
      seat: oneOf(["preferred", "alternate"]).describe("The role of the quorum server."),
      reachable: z.boolean("true or false").describe("Whether the server responds."),
      latencyMs: measurement().optional().describe("The server's response time."),
      inForce: z.boolean("true or false").describe("Whether this is the active quorum server."),
    }),
    "seat",
    { max: 2 },
  )
    .optional()
    .describe("The VM's quorums as seen by this replica, with their latency in milliseconds."),
  checkpoint: struct({
    perSecond: measurement().describe("The checkpoint rate."),
    pause: quantiles.describe("How long a checkpoint pauses the VM."),
    dirtyPagesP50: measurement().describe("The median number of dirty pages per checkpoint."),
  })
    .optional()
    .describe("Metrics of recent checkpoints; absent on a replica that takes none."),
  addedLatency: quantiles
    .optional()
    .describe("How long the VM's output is buffered; absent on a replica that buffers none."),
  traffic: struct({
    mibPerSecond: measurement().describe(
      "How much the VM's engine sends over the links, in MiB per second, averaged over ten seconds.",
    ),
    nodePeakMiBPerSecond: measurement().describe(
      "The most that all engines of the node have sent together, in MiB per second.",
    ),
    heldToMiBPerSecond: measurement()
      .optional()
      .describe("The VM's bandwidth share, in MiB per second, while the VM is throttled to it; absent " + "otherwise."),
  })
    .optional()
    .describe("The traffic on the links; absent before the first measurement."),
  override: struct({
    who: text(253).describe("The user who requested the override."),
    why: text(1_024).describe("The reason that the user gave."),
    at: text(64).describe("The time of the request."),
    term: counter().describe("The quorum term of the override."),
    basis: generationFields
      .optional()
      .describe("The generation of the selected replica before the override; absent if it is unknown."),
  })
    .optional()
    .describe("The last manual override of the VM's owner, from the quorum's record."),
  isRetired: z
    .boolean("true or false")
    .optional()
    .describe("True if this standby refuses its primary, because it may have data that the override has discarded."),
  conflict: text(1_024)
    .optional()
    .describe(
      "Why this replica's generation conflicts with the quorum's record or with its peer; absent if it does not.",
    ),
  content: replicaContent.optional(),
  verification: verification
    .optional()
    .describe("The verification of this replica's standby; absent if there was none."),
  takeoversCount: counter().describe("The number of failovers to this replica."),
  lastTakeover: takeover.optional().describe("The last failover to this replica."),
  switchoverFailure: sideSwitchoverFailure.optional(),
  checksTrials: z
    .boolean("true or false")
    .optional()
    .describe("Always true. Release 0.5.0 starts no trial VMI without it."),
  checksVolumes: z
    .boolean("true or false")
    .optional()
    .describe("Whether the agent can check the volumes of a stopped VM; absent only in a report from before 0.3.0."),
  trial: struct({
    pod: text(64).describe("The uid of the trial VMI's pod."),
    outcome: oneOf(["fits", "differs", "unknown"]).describe("Whether its QEMU could take over the VM."),
    message: text(1_024).describe("The difference, or why the check could not be made."),
  })
    .optional()
    .describe("The check of the trial VMI that stands for this standby's successor; absent without one."),
  faults: atomicList(observedFault, { max: 16 })
    .optional()
    .describe("Faults of the VM's replicas that this agent has seen, the latest first."),
  hardwareFaults: hardwareFaultsOf(1)
    .optional()
    .describe("This node's hardware faults, the most severe first; absent while there are none."),
  courier: courierStatus.optional(),
  snapshots: sideSnapshots.optional(),
  liveProtection: sideLiveProtection.optional(),
  machine: machineReport.optional(),
  conditions: atomicList(condition, { max: 16 }).describe(`Condition types: ${GUEST_CONDITION_TYPES.join(", ")}.`),
});

const status = struct({
  sides: listByKey(statusSide, "node", { max: 4 })
    .optional()
    .describe("The reports of the agents. The report of a node that was replaced stays until the operator removes it."),
  retired: retiredReports.optional(),
}).describe("The reports of the agents.");

const guestPairObject = objectOf("GuestPair", spec, status);

export type GuestPair = z.output<typeof guestPairObject>;
export type GuestPairSpec = z.output<typeof spec>;
export type GuestPairStatus = z.output<typeof status>;

/** Parses a GuestPair and applies defaults; `subject` names its source. Throws InputFailure with all errors. */
export function parseGuestPair(value: unknown, subject: string): GuestPair {
  return parseInput(guestPairObject, value, subject);
}

const pathByRole = (role: string, field: string): string => `.status.sides[?(@.role=="${role}")].${field}`;

export const guestPairResource: CustomResource = {
  kind: "GuestPair",
  plural: "guestpairs",
  shortNames: ["gpair"],
  categories: ["twinrun"],
  scope: "Namespaced",
  description: "The configuration for the two agents of a protected VM. Managed by Twinrun; do not edit.",
  spec,
  status,
  columns: [
    { name: "Guest", type: "string", description: "Name of the VM.", jsonPath: ".spec.guest" },
    { name: "Primary", type: "string", description: "Node that runs the VM.", jsonPath: pathByRole("primary", "node") },
    { name: "State", type: "string", description: "State of the primary.", jsonPath: pathByRole("primary", "state") },
    { name: "Term", type: "integer", description: "Term of the primary.", jsonPath: pathByRole("primary", "term") },
    {
      name: "Standby",
      type: "string",
      description: "Node that can take over.",
      jsonPath: pathByRole("standby", "node"),
    },
    {
      name: "Sync",
      type: "number",
      description: "Percent of memory and disks that the standby has.",
      jsonPath: pathByRole("primary", "syncPercent"),
    },
    ageColumn,
  ],
};
