/**
 * What the two engines of a guest tell one another, apart from bulk data (frames.ts has the bytes of both).
 *
 * The primary dials every replication link; on each it says `hello` first and the standby answers `welcome` or `refuse`.
 * One link carries the data (the one on which the primary sends `syncBegin`), all carry heartbeats.
 *
 *   primary                                     standby
 *     | hello {term, shape}              ------>  |   on every link
 *     | <------       welcome {holds} or refuse   |
 *     | syncBegin {session, basis}       ------>  |   on the data link; bulk pages and disk writes follow
 *     | epoch 1: pages, writes, device state, epochEnd ->|
 *     | <------                      ack {epoch}  |   it holds all of it
 *     |   (quorum grants declareInSync)           |
 *     | inSync {version}                 ------>  |   from here on the standby may ask to take over
 *     | epoch 2 ...                               |
 *     | resume {session}                 ------>  |   the data link is lost: on another one
 *     | <------                  resumed {epoch}  |   what it holds; what was sent after it is sent again
 *     | probeStandby {session}           ------>  |   the primary's QEMU is blocked
 *     | <------           standbyReady {session}  |
 *     | expectGuest, handOver {epoch} / guestDied / guestShutDown -> |
 */
import { aGeneration } from "./generation.ts";
import {
  aBoolean,
  aList,
  aName,
  anObject,
  aNumber,
  aText,
  aVariant,
  aWord,
  optional,
  orNull,
  type ParsedBy,
} from "../../lib/message-parsers.ts";

/** A frame format or a meaning changed: other numbers do not talk to one another. */
export const PROTOCOL_VERSION = 4;
/** The version of the first release, whose agents report none. */
export const FIRST_RELEASE_PROTOCOL = 4;

/** What a failure costs the guest: nothing at all, or a boot on the other node. */
export type AvailabilityMode = "FaultTolerant" | "HighAvailability";

/** One synchronisation of one standby; chosen by the primary, never used twice for a guest (term, then a count). */
export type SessionId = string;

/** The virtual CPUs of a replica; see cpu-layout.ts. */
export type CpuLayout = ParsedBy<typeof aCpu>;
const aCpu = anObject({
  count: aNumber,
  model: aName,
  features: aList(anObject({ name: aName, bits: aNumber })),
  tscKhz: aNumber,
  /** Whether QEMU was started with this frequency, and not with that of its host. */
  isTscConfigured: aBoolean,
  hasTscScaling: aBoolean,
});

/** What has to be equal on both sides for the standby to run what the primary ran. */
export type MachineLayout = ParsedBy<typeof aLayout>;
const aLayout = anObject({
  qemuVersion: aName,
  machine: aName,
  ramBlocks: aList(anObject({ name: aName, bytes: aNumber })),
  /** Null is a standby's disk that takes the size of the primary's. machine-layout.ts has the rules for the others. */
  disks: aList(anObject({ id: aName, bytes: orNull(aNumber) })),
  /** Device models of QEMU's and how many there are of each, in a fixed order: state of one that a side lacks cannot be loaded. */
  devices: aList(anObject({ model: aName, count: aNumber })),
  /** Peers of an older revision send none (revision.ts). */
  cpu: optional(aCpu),
});

/** A complete state that a living standby engine has: the basis of a delta. */
export type Holding = ParsedBy<typeof aHolding>;
const aHolding = anObject({ session: aName, epoch: aNumber });

export type RefusalCode = ParsedBy<typeof aRefusalCode>;
const aRefusalCode = aWord(
  "ProtocolVersion",
  "WrongGuest",
  "StaleTerm",
  "MachineMismatch",
  "RamMismatch",
  "DiskTooSmall",
  "NotStandby",
  "TakeoverPending",
  // The two values of PeerConflict (generation.ts).
  "Diverged",
  "PrimaryOutdated",
);

/** Where the copy starts from: `delta` is what changed since the epoch the standby holds. */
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
    /** Peers of an older revision send none (revision.ts). */
    generation: optional(aGeneration),
  },
  welcome: {
    version: aNumber,
    node: aName,
    term: aNumber,
    holds: orNull(aHolding),
    /** True when the disks belong to the epoch in `holds`, so that a delta suffices for them as well. */
    disksKnown: aBoolean,
  },
  refuse: { code: aRefusalCode, message: aText, term: aNumber },
  /** `waitedUs`: for how many microseconds the sender has had the echo. Only for a peer that knows of it (revision.ts). */
  heartbeat: { sequence: aNumber, echo: aNumber, waitedUs: optional(aNumber) },
  syncBegin: { session: aName, ram: aBasis, disks: aBasis },
  ack: { session: aName, epoch: aNumber },
  /** `generation` is sent only if the primary has stored it, so that the standby's is never ahead. */
  inSync: { session: aName, epoch: aNumber, version: aNumber, generation: optional(aGeneration) },
  /** The link that carried the session is lost; it is to go on over the one on which this comes. */
  resume: { session: aName },
  /** The standby holds `epoch` of it whole, and has thrown away what it had of later ones. */
  resumed: { session: aName, epoch: aNumber },
  /** The standby cannot follow any more (disk full, applying failed); the primary goes on alone. */
  stale: { session: aName, reason: aText },
  /**
   * The guest stands still, and goes on at the standby once the quorum has granted that: what clients send from now on is to
   * wait there. No claim to the guest; when it stays after all, the primary announces it again.
   */
  expectGuest: { session: aName },
  /** The primary's QEMU is blocked, and is killed if the standby replies. Neither message changes the state of a side. */
  probeStandby: { session: aName },
  /** Since the probe, each disk of the standby has completed a write and a sync, and its QEMU has responded. */
  standbyReady: { session: aName },
  /** The quorum granted the hand-over: the standby owns the guest from `term` on, at `epoch`. */
  handOver: { session: aName, epoch: aNumber, term: aNumber },
  /**
   * The guest's QEMU is gone, and the standby of `session` may ask for the guest at once. One that a cut link has kept back may come
   * to a standby of a later session, which it does not concern. Peers of before say no session (revision.ts).
   */
  guestDied: { epoch: aNumber, session: optional(aName) },
  guestShutDown: {},
});
