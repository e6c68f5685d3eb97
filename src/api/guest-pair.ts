/**
 * GuestPair: a protected guest as its two agents need it. The operator writes the spec, each agent its own item of
 * status.sides, people only read it.
 *
 * From one spec both agents make their assignment (assignment.ts): `links` of the side with the agent's own node give
 * local addresses, the other side gives the peer's. QEMU is started by KubeVirt, not by the agent, so there is no command
 * line: the agent finds the QEMU of its guest and node by what the hook put into its environment (vmi-contract.ts), and asks
 * that QEMU where the named disks are. Until there is one of the shape the engine needs, `wantedShape` in the agent's report
 * asks the operator for a VirtualMachineInstance of that shape.
 *
 * That QEMU must be in a launcher pod whose uid is in the pair's notes (cluster/core/pair/launcher-pods.ts).
 *
 * Who runs the guest is in the quorum's record, never here: the operator may be late or gone. `roles` counts only against the
 * term of the record:
 *
 *   there is no record           roles.primary creates it, with term 1
 *   roles.term <= record's term  nothing; the record has moved on by itself
 *   roles.term > record's term   the owner hands over to roles.primary, once it is in sync
 *
 * Status is written when something changed and every ten seconds at most, never per epoch. Agents apply it server-side, each
 * under a field manager of its own, so that neither takes away what the other wrote. There is no Ready for the pair as a
 * whole, for nobody sees the whole: that is the ProtectedVM's.
 */
import { z } from "zod";
import { parseInput } from "./checked-input.ts";
import { condition, GUEST_CONDITION_TYPES } from "./conditions.ts";
import { ageColumn, type CustomResource, objectOf } from "./custom-resource.ts";
import { seenFault } from "./fault.ts";
import { checkpointContract, DETECTION_MS, detectionTimeoutMs } from "./fault-tolerance.ts";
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
  time,
  wholeNumber,
} from "./fields.ts";
import { hardwareFaultsOf } from "./hardware-fault.ts";
import { pairLiveProtection, sideLiveProtection } from "./live-protection.ts";
import { courierStatus, pairRecovery } from "./recovery-schemas.ts";
import { withRule, withTransitionRule } from "./structural.ts";
import { verification } from "./verification.ts";
import { VMI_SHAPES } from "./vmi-contract.ts";

const host = text(253, "a host name or address");
const port = wholeNumber(1, 65_535);

/** How the owner's agent and the peer's see the end of a pair. */
const intent = oneOf(["Protect", "Release"])
  .default("Protect")
  .describe(
    "Protect: keep the guest on both sides. Release: end the protection. The owner goes on alone, packets of the " +
      "guest leave at once, and the engines end; the QEMU of the owner is not touched.",
  );

const address = struct({ host: host.describe("The host name or IP address."), port: port.describe("The TCP port.") });

export const ownQuorum = struct({
  preferred: sequence(address, { min: 1, max: 4 }).describe("Replicas of the quorum that the guest began with."),
  alternate: sequence(address, { max: 4 })
    .optional()
    .describe("Replicas of a second quorum with its own store. The guest's record may be moved there."),
  inForce: oneOf(["preferred", "alternate"]).describe(
    "Which of the two quorums should decide. The guest's record says which one does; the agents move the record while " +
      "they reach both quorums.",
  ),
});

const quorum = withTransitionRule(ownQuorum, {
  rule:
    "self.preferred == oldSelf.preferred && " +
    "(!has(oldSelf.alternate) || (has(self.alternate) && self.alternate == oldSelf.alternate))",
  message: "cannot change, for the guest's record is there; only an alternate may be added",
}).describe("Quorums for this guest, instead of the quorum of the installation.");

const specSide = struct({
  node: shortName().describe("The node of this side, as the certificate of its agent names it."),
  vmi: struct({
    namespace: objectName().describe("The namespace of the VMI."),
    name: objectName().describe("The name of the VMI."),
  }).describe("The VirtualMachineInstance of this side."),
  links: sequence(
    struct({
      name: shortName().describe("The link's name, the same on both sides."),
      host: host.describe("The address of this side's node on the link."),
    }),
    { min: 1, max: 8 },
  ).describe("The replication links; the first one is preferred."),
  uplinks: setOf(text(253), { max: 8 })
    .optional()
    .describe(
      "The interfaces of the node over which clients reach the guest. Default: the uplinks in the configuration of the " +
        "agent.",
    ),
  linkMiBPerSecond: measure()
    .optional()
    .describe(
      "How much all replication links of the node carry together, in MiB per second, as the node's annotation declares. " +
        "Guests that need more than their share are slowed down. Default: no guest is slowed down.",
    ),
});

type SpecSide = z.output<typeof specSide>;

const anySides = listByKey(specSide, "node", { min: 2, max: 2 });
const sides = withRule(
  anySides,
  {
    rule: "size(self) != 2 || self[0].links.map(link, link.name) == self[1].links.map(link, link.name)",
    message: "must have the same links on both sides, in the same order",
  },
  (given) => areSame(given, ({ links }) => links.map(({ name }) => name)),
).describe("The two sides of the guest. The order does not say which side runs the guest.");

function areSame([one, other]: readonly SpecSide[], namesOf: (side: SpecSide) => readonly string[]): boolean {
  return one === undefined || other === undefined || namesOf(one).join("\n") === namesOf(other).join("\n");
}

const roles = withTransitionRule(
  struct({
    term: wholeNumber(1, 2_147_483_647).describe("The term for which the roles are meant; 1 for a new guest."),
    primary: shortName().describe("The node that should run the guest in that term; the other node has the standby."),
  }),
  {
    rule: "self.term > oldSelf.term || self == oldSelf",
    message: "must be meant for a later term than the roles before",
  },
).describe("Which side should be the primary, in the operator's view. The quorum's record decides.");

const guest = withTransitionRule(
  withRule(
    shortName(),
    { rule: "!self.endsWith('.sock')", message: "must not end in .sock, for it names a directory beside a socket" },
    (name) => !name.endsWith(".sock"),
  ),
  { rule: "self == oldSelf", message: "cannot change: it names the guest's record in the quorum" },
).describe(
  "The name of the guest for agents, engines and the quorum. It is unique in the cluster, and no other guest ever " +
    "gets it again.",
);

const anySpec = withRule(
  struct({
    guest,
    quorum: quorum.optional(),
    mode: oneOf(["FaultTolerant", "HighAvailability"]).describe("The level of availability."),
    roles,
    sides,
    intent,
    disks: setOf(text(253), { max: 64 }).describe(
      "The disks of the guest that are copied, by their names in the VirtualMachineInstance. In QEMU the device is " +
        "called ua-NAME.",
    ),
    podDisks: setOf(text(253), { max: 64 })
      .optional()
      .describe(
        "The disks that are in the guest's pod and not on a volume. They are converted to raw and made equally large on " +
          "both sides.",
      ),
    port: port.describe("The port on which the engines of this guest listen on every link."),
    checkpoint: checkpointContract,
    failover: struct({ detectionTimeoutMs: detectionTimeoutMs.default(DETECTION_MS.FaultTolerant) }).describe(
      "How the loss of a side is noticed.",
    ),
    fullResync: text(253)
      .optional()
      .describe("Whenever this text changes, everything is copied to the standby once more."),
    verify: text(253).optional().describe("Whenever this text changes, the standby is compared with the guest."),
    recovery: pairRecovery.optional(),
    liveProtection: pairLiveProtection.optional(),
  }),
  {
    rule: "self.sides.exists(side, side.node == self.roles.primary)",
    message: "must be the node of a side",
    fieldPath: ".roles.primary",
  },
  (given) => given.sides.some(({ node }) => node === given.roles.primary),
);

const spec = withTransitionRule(anySpec, {
  rule: "has(self.quorum) == has(oldSelf.quorum)",
  message: "must keep its quorum, for the guest's record is there",
}).describe("What both agents need to know about the guest.");

export const guestState = oneOf(["Paused", "Asleep"]).describe(
  "Why the guest stands still on the side that runs it: a person paused it, or it sleeps. Absent while the guest " +
    "works.",
);

const quantiles = struct({
  p50Ms: measure().describe("The median."),
  p99Ms: measure().describe("The 99th percentile."),
  maxMs: measure().describe("The maximum."),
});

const takeover = struct({
  cause: text(1_024).describe("What had failed, as seen by this side."),
  at: time().describe("When the guest went on."),
  durationMs: counter()
    .optional()
    .describe("How long the guest stood still, in milliseconds; absent if it was not measured."),
  term: counter().describe("The term that began with the takeover."),
  epoch: counter().describe("The checkpoint from which the guest went on."),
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
    "The present role of the side. Ended: the guest shut itself down. Released: the guest runs unprotected, as " +
      "spec.intent asks.",
  ),
  state: text(64).describe("The state within the role, such as protected or syncing."),
  guestState: guestState.optional(),
  term: counter().describe("The term of the quorum's record as last read; 0 before the first read."),
  epoch: counter().describe("The newest checkpoint that this side took or received."),
  primaryNode: shortName().optional().describe("The owner in the quorum's record; absent before the first read."),
  wantedShape: oneOf(VMI_SHAPES)
    .optional()
    .describe(
      "The form of QEMU that the agent waits for: one that runs the guest (primary), or one that waits for its state " +
        "(standby). Absent while the agent has the QEMU that it needs.",
    ),
  trouble: text(1_024).optional().describe("What prevents this side from working, with the remedy."),
  syncPercent: measure().max(100).describe("How much of memory and disks the standby has, in percent."),
  resync: struct({
    leftBytes: counter().describe("How many bytes of memory and disks are still to be copied."),
    secondsLeft: counter().optional().describe("How long the rest will take; absent while that is unknown."),
  })
    .optional()
    .describe("The copy to the standby that is under way; absent while there is none."),
  lagMs: measure()
    .optional()
    .describe(
      "The age of the newest state that the standby has acknowledged, in milliseconds; absent while there is none.",
    ),
  outputMode: oneOf(["open", "held", "closed", "leased"]).describe(
    "What happens to packets of the guest. Open: they leave at once. Held: they wait for the standby. Closed: they " +
      "are dropped. Leased: they leave at once, until a time that is prolonged again and again.",
  ),
  // Never add a value: agents and operators of earlier releases reject a whole GuestPair for one that they do not know.
  tracker: oneOf(["userfaultfd", "softDirty", "comparison", "none"]).describe(
    "The dirty-page tracker, for clients of earlier releases: none also stands for dirtyLog. Use tracking.method.",
  ),
  tracking: struct({
    method: text(64).describe("The tracker in use: dirtyLog, userfaultfd, softDirty, comparison or none."),
    passedOver: sequence(text(1_024), { max: 8 })
      .optional()
      .describe("The preferred trackers that do not work with this QEMU, each with the reason."),
  })
    .optional()
    .describe("How the engine finds dirty pages; absent while no engine reports."),
  disks: listByKey(
    struct({
      id: text(253).describe("The ID of the disk."),
      syncPercent: measure().max(100).describe("The share of the disk that is in sync."),
      dirtyBytes: counter().describe("The amount of data that remains to be copied."),
    }),
    "id",
    {
      max: 64,
    },
  ).describe("The progress of each disk's copy."),
  links: listByKey(
    struct({
      name: shortName().describe("The name of the link."),
      alive: z.boolean("true or false").describe("Whether the link is up."),
      rttMs: measure().optional().describe("The round-trip time."),
      roundTrip: struct({ p50Ms: measure().describe("The median."), p99Ms: measure().describe("The 99th percentile.") })
        .optional()
        .describe("The round trip between the agents of the two nodes in the last minute."),
      carriesData: z
        .boolean("true or false")
        .optional()
        .describe("Whether checkpoints use this link; heartbeats use all links."),
    }),
    "name",
    {
      max: 8,
    },
  ).describe("The replication links, with the shortest of the last round trips in milliseconds."),
  quorums: listByKey(
    struct({
      seat: oneOf(["preferred", "alternate"]).describe("The role of the quorum server."),
      reachable: z.boolean("true or false").describe("Whether the server responds."),
      latencyMs: measure().optional().describe("The server's response time."),
      inForce: z.boolean("true or false").describe("Whether this is the active quorum server."),
    }),
    "seat",
    { max: 2 },
  )
    .optional()
    .describe("The quorums of the guest as this side sees them, with the time that a request takes, in milliseconds."),
  checkpoint: struct({
    perSecond: measure().describe("The checkpoint rate."),
    pause: quantiles.describe("How long a checkpoint pauses the VM."),
    dirtyPagesP50: measure().describe("The median number of dirty pages per checkpoint."),
  })
    .optional()
    .describe("Figures of the last checkpoints; absent on a side that takes none."),
  addedLatency: quantiles
    .optional()
    .describe("How long packets of the guest are held back; absent on a side that holds none."),
  traffic: struct({
    mibPerSecond: measure().describe(
      "How much the guest's engine sends over the links, in MiB per second, averaged over ten seconds.",
    ),
    nodePeakMiBPerSecond: measure().describe(
      "The most that all engines of the node have sent together, in MiB per second.",
    ),
    heldToMiBPerSecond: measure()
      .optional()
      .describe(
        "The guest's share of the links, in MiB per second, while the guest needs more and is slowed down; absent " +
          "otherwise.",
      ),
  })
    .optional()
    .describe("The traffic on the links; absent before the first measurement."),
  override: struct({
    who: text(253).describe("The user who requested the override."),
    why: text(1_024).describe("The reason that the user gave."),
    at: text(64).describe("The time of the request."),
    term: counter().describe("The quorum term of the override."),
  })
    .optional()
    .describe("The last time that a person decided which node owns the guest, from the quorum's record."),
  verification: verification
    .optional()
    .describe("The comparison of this side's standby with the guest; absent if there was none."),
  takeoversCount: counter().describe("How often this side took over."),
  lastTakeover: takeover.optional().describe("The last takeover by this side."),
  faults: sequence(seenFault, { max: 16 })
    .optional()
    .describe("Faults of the guest's sides that this agent has seen, the latest first."),
  hardwareFaults: hardwareFaultsOf(1)
    .optional()
    .describe("Parts of this node's hardware that are not well, the gravest first; absent while there are none."),
  courier: courierStatus.optional(),
  liveProtection: sideLiveProtection.optional(),
  conditions: listByKey(condition, "type", { max: 16 }).describe(`What it found: ${GUEST_CONDITION_TYPES.join(", ")}.`),
});

const status = struct({
  sides: listByKey(statusSide, "node", { max: 4 })
    .optional()
    .describe("The reports of the agents. The report of a node that was replaced stays until the operator removes it."),
}).describe("The reports of the agents.");

const guestPairObject = objectOf("GuestPair", spec, status);

export type GuestPair = z.output<typeof guestPairObject>;
export type GuestPairSpec = z.output<typeof spec>;
export type GuestPairStatus = z.output<typeof status>;

/** A GuestPair with its defaults; `subject` says where it comes from. Throws InputFailure with every mistake. */
export function parseGuestPair(value: unknown, subject: string): GuestPair {
  return parseInput(guestPairObject, value, subject);
}

const ofRole = (role: string, field: string): string => `.status.sides[?(@.role=="${role}")].${field}`;

export const guestPairResource: CustomResource = {
  kind: "GuestPair",
  plural: "guestpairs",
  shortNames: ["gpair"],
  categories: ["twinrun"],
  scope: "Namespaced",
  description: "What the two agents of a protected guest need to know. Twinrun writes it; people do not.",
  spec,
  status,
  columns: [
    { name: "Guest", type: "string", description: "Name of the guest.", jsonPath: ".spec.guest" },
    { name: "Primary", type: "string", description: "Node that runs the guest.", jsonPath: ofRole("primary", "node") },
    { name: "State", type: "string", description: "State of the primary.", jsonPath: ofRole("primary", "state") },
    { name: "Term", type: "integer", description: "Term of the primary.", jsonPath: ofRole("primary", "term") },
    { name: "Standby", type: "string", description: "Node that can take over.", jsonPath: ofRole("standby", "node") },
    {
      name: "Sync",
      type: "number",
      description: "Percent of memory and disks that the standby has.",
      jsonPath: ofRole("primary", "syncPercent"),
    },
    ageColumn,
  ],
};
