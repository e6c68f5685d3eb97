/**
 * Control messages between a guest's two engines. See frames.ts for their framing and for bulk data.
 *
 * The primary dials every replication link; on each it sends `hello` first and the standby replies `welcome` or `refuse`.
 * One link carries the data (the one on which the primary sends `syncBegin`), all carry heartbeats.
 *
 *   primary                                     standby
 *     | hello {term, shape}              ------>  |   on every link
 *     | <------       welcome {holds} or refuse   |
 *     | syncBegin {session, basis}       ------>  |   on the data link; bulk pages and disk writes follow
 *     | networkHints {nic, added, removed} ---->  |   all hints of each NIC, and from here on their changes
 *     | changesWanted {positions}        ------>  |   before the disks would be compared
 *     | <------         changedRuns, changesEnd   |
 *     | epoch 1: pages, writes, device state, epochEnd ->|
 *     | <------                      ack {epoch}  |   the epoch is fully received, and its awaited flushes are durable
 *     | checkLoad {session}              ------>  |   loads the device state into a scratch QEMU
 *     | <------    loadChecked {session} or stale |
 *     |   (quorum grants declareInSync)           |
 *     | inSync {version}                 ------>  |   from here on the standby may request a takeover
 *     | epoch 2 ...                               |
 *     | <------                  durable {epoch}  |   every few seconds: the epoch is on its storage
 *     | resume {session}                 ------>  |   the data link is lost: sent on another one
 *     | <------                  resumed {epoch}  |   its last complete epoch; later ones are sent again
 *     | probeStandby {session}           ------>  |   the primary's QEMU is blocked
 *     | <------           standbyReady {session}  |
 *     | expectGuest, the final epoch     ------>  |   a switchover: the guest is paused
 *     | loadState {epoch}                ------>  |   loads the device state into its own QEMU
 *     | <------    stateLoaded {session} or stale |
 *     |   (quorum grants handOver)                |
 *     | handOver {epoch} / guestDied / guestShutDown -> |
 */
import { aCdId, CD_PART_BYTES } from "./cd-change.ts";
import { aChangePosition, CHANGED_RUNS_MAX } from "./change-position.ts";
import { aComparisonReason } from "./comparison-reason.ts";
import { aDisputedRanges } from "./dispute.ts";
import { aGeneration } from "./generation.ts";
import { aStandbyEvidence } from "./overwrite-permit.ts";
import { aContentProof, aPrimarySerial } from "./provenance.ts";
import {
  aBoolean,
  aList,
  aName,
  anObject,
  aNumber,
  aString,
  aStringOf,
  aVariant,
  anEnum,
  optional,
  orNull,
  type ParsedBy,
} from "../../lib/message-parsers.ts";

/** Incremented when a frame's format or meaning changes. Different versions are incompatible. */
export const PROTOCOL_VERSION = 4;
/** The version of the first release, whose agents report none. */
export const FIRST_RELEASE_PROTOCOL = 4;

/** Such a message is well below the size limit of a frame. */
export const HINTS_PER_MESSAGE_MAX = 256;

/** After a failure the guest either continues without loss or boots on the other node. */
export type AvailabilityMode = "FaultTolerant" | "HighAvailability";

/** The id of one replication session with a standby. The primary chooses it, and never reuses it for a guest. */
export type SessionId = string;

/** The virtual CPUs of a replica; see cpu-layout.ts. */
export type CpuLayout = ParsedBy<typeof aCpu>;
const aCpu = anObject({
  count: aNumber,
  model: aName,
  features: aList(anObject({ name: aName, bits: aNumber })),
  tscKhz: aNumber,
  /** True if the frequency was set explicitly, not inherited from the host. */
  isTscConfigured: aBoolean,
  hasTscScaling: aBoolean,
});

/** The hardware (`shape` in messages) that must match on both sides for the standby to resume the primary's state. */
export type MachineLayout = ParsedBy<typeof aLayout>;
const aLayout = anObject({
  qemuVersion: aName,
  machine: aName,
  ramBlocks: aList(anObject({ name: aName, bytes: aNumber })),
  /**
   * `bytes` is null for a standby's disk that is resized to match the primary's. See machine-layout.ts for the other rules.
   */
  disks: aList(anObject({ id: aName, bytes: orNull(aNumber) })),
  /** QEMU device models and their counts, in a fixed order. State of a missing device cannot be loaded. */
  devices: aList(anObject({ model: aName, count: aNumber })),
  /** Absent if QEMU does not describe its CPUs. */
  cpu: optional(aCpu),
});

/** The last complete epoch of a running standby (`holds` in messages): the basis of a delta resync. */
export type StandbyPosition = ParsedBy<typeof aStandbyPosition>;
const aStandbyPosition = anObject({ session: aName, epoch: aNumber });

export type RefusalCode = ParsedBy<typeof aRefusalCode>;
const aRefusalCode = anEnum(
  "ProtocolVersion",
  "WrongGuest",
  "StaleTerm",
  "MachineMismatch",
  "RamMismatch",
  "DiskTooSmall",
  "NotStandby",
  "TakeoverPending",
  // The values of PeerConflict (generation.ts).
  "Diverged",
  "PrimaryOutdated",
  "Retired",
);

/** The starting point of a resync: `delta` copies the changes since the standby's epoch. */
export type SyncBasis = ParsedBy<typeof aBasis>;
const aBasis = aVariant({
  delta: { session: aName, epoch: aNumber },
  hashes: {},
  full: {},
  /** A HighAvailability session copies only the memory that a boot needs. */
  firmware: {},
});

export type Message = ParsedBy<typeof aMessage>;
export const aMessage = aVariant({
  hello: {
    version: aNumber,
    guest: aName,
    node: aName,
    term: aNumber,
    shape: aLayout,
    /** Absent if the sender has none yet, and is not the owner. */
    generation: optional(aGeneration),
    /** Always true, and never read. Revision 11 requires it: without it, a standby of 0.5.0 refuses an older QEMU. */
    checksLoad: optional(aBoolean),
    /** The nonce of the primary's engine, as in its sessions' IDs. */
    engine: optional(aName),
    /** See provenance.ts. Absent without a replica record. */
    serial: optional(aPrimarySerial),
    /** The standby responds only when it has this image; see cd-change.ts. */
    cd: optional(aCdId),
  },
  welcome: {
    version: aNumber,
    node: aName,
    term: aNumber,
    holds: orNull(aStandbyPosition),
    /** True when the disks belong to the epoch in `holds`, so that a delta suffices for them as well. */
    disksKnown: aBoolean,
    /** See provenance.ts. The engine adds this and the next fields to the welcome of the state machine. */
    proof: optional(aContentProof),
    /** See overwrite-permit.ts. */
    evidence: optional(aStandbyEvidence),
    /** Set if the standby has stored a dispute. */
    disputed: optional(aDisputedRanges),
  },
  refuse: { code: aRefusalCode, message: aString, term: aNumber },
  /**
   * `waitedUs`: microseconds since the sender received the echoed number. `timeoutMs`: the sender's detection timeout (timing.ts).
   * The others offer host probes (host-probe.ts).
   */
  heartbeat: {
    sequence: aNumber,
    echo: aNumber,
    waitedUs: aNumber,
    timeoutMs: aNumber,
    probeMs: optional(aNumber),
    probeReason: optional(aName),
    agentId: optional(aNumber),
  },
  /** `cd` is in the drive for the whole session. */
  syncBegin: { session: aName, ram: aBasis, disks: aBasis, cd: optional(aCdId) },
  ack: { session: aName, epoch: aNumber },
  /** The standby's disks are making progress, and the next acknowledgement is waiting for them. */
  flushing: { session: aName },
  /** `generation` is sent only if the primary has stored it, so that the standby's is never ahead. */
  inSync: { session: aName, epoch: aNumber, version: aNumber, generation: optional(aGeneration) },
  /** Requests proof that the standby's QEMU can load the newest device state. If it cannot, the response is `stale`. */
  checkLoad: { session: aName },
  loadChecked: { session: aName },
  /** The guest is paused at `epoch`, which the standby's QEMU has to load before the quorum is asked for a hand-over. */
  loadState: { session: aName, epoch: aNumber },
  stateLoaded: { session: aName },
  /** The session's data link is lost; continue on the link that carries this message. */
  resume: { session: aName },
  /** The standby has all of `epoch`, and has discarded partial later epochs. */
  resumed: { session: aName, epoch: aNumber },
  /** The standby can no longer replicate (disk full, apply failed); the primary continues alone. */
  stale: { session: aName, reason: aString },
  /**
   * The guest is paused and resumes on the standby once the quorum grants that, so client traffic must queue there.
   * This transfers no ownership: if the guest stays, the primary announces it again.
   */
  expectGuest: { session: aName },
  /** The primary's QEMU is blocked, and is killed if the standby replies. Neither message changes the state of a side. */
  probeStandby: { session: aName },
  /** Since the probe, each disk of the standby has completed a write and a sync, and its QEMU has responded. */
  standbyReady: { session: aName },
  /** The standby's copy of the disk can grow to `bytes`; see replication/engine/growth/disk-growth.ts. */
  diskCapacity: { session: aName, disk: aName, bytes: aNumber },
  /** Requests the standby's own changes since a position that it has in common with these; see change-position.ts. */
  changesWanted: { session: aName, positions: aList(aChangePosition) },
  /** `runs` has pairs of a first granule and a count. They are also sent for a disk that has to be compared. */
  changedRuns: { session: aName, disk: aNumber, runs: aList(aNumber, 2 * CHANGED_RUNS_MAX) },
  /** All changes of `knownDisks` were sent. The other disks have to be compared, and `doubts` has the reason at each one's index. */
  changesEnd: { session: aName, knownDisks: aList(aNumber), doubts: optional(aList(orNull(aComparisonReason))) },
  /** All disks were compared, and every difference is on its way. */
  disksCompared: { session: aName },
  /**
   * The replicas differ in `ranges` without an explanation; see dispute.ts. Without `ranges`, the dispute has ended.
   * With `epoch`, the standby first stores a position that includes that epoch.
   */
  disksDisputed: { session: aName, ranges: optional(aDisputedRanges), epoch: optional(aNumber) },
  /** The sender has durably stored a replica record with this serial; see provenance.ts. */
  recordStored: { session: aName, serial: aPrimarySerial },
  /** The standby has synced its disks up to the end of `epoch`, and has stored that position. */
  durable: { session: aName, epoch: aNumber },
  /** Follows the `frames` with the last writes of a VM that has stopped; see replication/engine/changes/final-writes.ts. */
  finalWrites: { session: aName, epoch: aNumber, frames: aNumber },
  /** Addresses or connections of a NIC; see replication/engine/network/hint-set.ts. `replaces` drops all earlier ones. */
  networkHints: {
    session: aName,
    nic: aName,
    replaces: aBoolean,
    added: aList(aName, HINTS_PER_MESSAGE_MAX),
    removed: aList(aName, HINTS_PER_MESSAGE_MAX),
  },
  /** The sender's CD images, and why it cannot store that of a claim; see replication/engine/cd/cd-exchange.ts. */
  cdStored: {
    images: aList(anObject({ id: aCdId, bytes: aNumber })),
    problem: optional(anObject({ claim: aName, message: aString })),
  },
  cdWanted: { id: aCdId, offset: aNumber },
  /** `data` is in base64. */
  cdPart: { id: aCdId, offset: aNumber, data: aStringOf(4 * Math.ceil(CD_PART_BYTES / 3)) },
  /** The quorum granted the hand-over: the standby owns the guest from `term` on, at `epoch`. */
  handOver: { session: aName, epoch: aNumber, term: aNumber },
  /**
   * The guest's QEMU has exited, and the standby of `session` may request a takeover immediately. A standby of a later
   * session ignores a message that was delayed by a partition.
   */
  guestDied: { epoch: aNumber, session: aName },
  guestShutDown: {},
});

/** For a primary that has not stored its generation yet. */
export function withoutGeneration({ tag, session, epoch, version }: Extract<Message, { tag: "inSync" }>): Message {
  return { tag, session, epoch, version };
}
