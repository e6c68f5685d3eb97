/**
 * The state of one side of a pair, what can happen to it and what it wants done: the vocabulary of side.ts, primary.ts and
 * standby.ts.
 *
 * The machine has no clock. Time comes in as `timerFired` of a timer it started, so that the exhaustive model may let any
 * armed timer fire at any moment; liveness.ts, which has the clock, turns heartbeats into `linkUp` and `linkDown`.
 */
import { type Generation, type RecordConflict } from "./generation.ts";
import {
  type AvailabilityMode,
  type Holding,
  type MachineLayout,
  type Message,
  type RefusalCode,
  type SessionId,
  type SyncBasis,
} from "./messages.ts";
import { type QuorumOutcome, type QuorumRecord, type QuorumRequest } from "./quorum-record.ts";

/** The timers a side may have armed; each at most once. Lengths in timing.ts. */
export type TimerName =
  /** Ask the quorum again. */
  | "retry"
  /** Without a peer: look at the record again, it may have changed. */
  | "look"
  /** Standby: all links are gone; a living primary asks before this ends. */
  | "grace"
  /** An impaired primary that lost its standby waits, so that a healthy standby that is only cut off can ask first. */
  | "yield"
  /** Primary: an epoch waits too long for its acknowledgement. */
  | "ackOverdue"
  /** Primary: output has been held too long with no answer from the quorum. */
  | "heldTooLong"
  /** Owner without a guest: time for a standby that holds its memory to take over. */
  | "coldGrace";

/** Why the last link went, which decides how long a standby waits before it asks. */
export type LostBy = "closed" | "silent";

/** What a new engine found of its guest. */
export type FoundGuestState = "none" | "incoming" | "running";

/** A request that was put to the quorum and has no definite answer yet. */
export type Ask = {
  readonly request: QuorumRequest;
  /** The shell is carrying it now. */
  readonly underWay: boolean;
  /** An earlier attempt may have been carried out although no answer came. */
  readonly mayBeDelivered: boolean;
};

/**
 * The epochs of a session as the primary sees them; `first` is the one that made the standby's state complete. In a session of
 * HighAvailability an epoch is some writes of the guest, which have their answer when it is acknowledged.
 */
export type EpochProgress = { readonly first: number; readonly captured: number; readonly acked: number };

/** What the last session's standby is known to hold; of a session of HighAvailability that is the disks alone. */
export type LastReceived = Holding & { readonly mode: AvailabilityMode };

type InSession = { readonly session: SessionId; readonly link: string; readonly mode: AvailabilityMode };

/** `isResuming`: the link that carried the session is lost, and the standby was asked on this one how far it came. */
type WithClaim = InSession & { readonly epochs: EpochProgress; readonly isResuming: boolean };

export type PrimaryState =
  /** The quorum knows that nobody else may run: output passes. */
  | { readonly tag: "alone"; readonly last: LastReceived | null }
  /** First copy or resync, the guest running. `held`: still without the quorum's leave to run alone, output stays held. */
  | (InSession & { readonly tag: "syncing"; readonly held: boolean; readonly copied: boolean })
  /** Epochs run, the quorum has not said InSync yet. `asked`: it may have. */
  | (InSession & {
      readonly tag: "declaring";
      readonly held: boolean;
      readonly epochs: EpochProgress;
      readonly asked: boolean;
    })
  | (WithClaim & { readonly tag: "protected" })
  /** The standby is lost, the quorum asked for leave to run alone; output held. */
  | { readonly tag: "arbitrating"; readonly last: LastReceived | null; readonly paused: boolean }
  /** Planned switchover: the guest stands still at `epoch` (0 until captured). */
  | (WithClaim & {
      readonly tag: "handingOver";
      readonly finalEpoch: number;
      readonly asked: boolean;
      readonly lost: boolean;
    })
  /** Owner of the last term, its guest gone, the record InSync: a standby that holds the memory goes first. */
  | { readonly tag: "coldWaiting"; readonly asking: boolean }
  /** The peer has writes that these disks lack. The VM is paused until an override later than `overrideTerm` selects a replica. */
  | { readonly tag: "diverged"; readonly overrideTerm: number }
  /** Starting the guest from its own disks. */
  | { readonly tag: "booting" };

export type StandbyState =
  /** Listening, or (`ready` false) until QEMU waits for its state. `holds`: what an engine before this one has left in it. */
  | { readonly tag: "waiting"; readonly ready: boolean; readonly holds: Holding | null }
  | { readonly tag: "receiving"; readonly session: SessionId; readonly link: string; readonly term: number }
  /**
   * Complete at `epoch`: may take over. `link` null: the stream is gone, the state is not. `expectsGuest`: the primary's stands still
   * for a hand-over.
   */
  | {
      readonly tag: "holding";
      readonly session: SessionId;
      readonly link: string | null;
      readonly term: number;
      readonly epoch: number;
      readonly expectsGuest: boolean;
    }
  /** The primary seems lost; reading the record (`ask` null) or asking for the guest. */
  | { readonly tag: "asking"; readonly session: SessionId; readonly term: number; readonly epoch: number }
  | { readonly tag: "activating"; readonly term: number; readonly epoch: number; readonly session: SessionId }
  /** Asked to stop: without a claim any more, and the next engine is told what QEMU holds. */
  | { readonly tag: "leaving" };

export type SideState =
  | { readonly tag: "starting"; readonly found: FoundGuestState }
  | ({ readonly role: "primary" } & PrimaryState)
  | ({ readonly role: "standby" } & StandbyState)
  | { readonly tag: "ended"; readonly reason: ExitReason };

/** See EngineExitReason in assignment.ts. */
export type ExitReason = "fenced" | "restart" | "ended" | "stopped" | "released" | "failed";

export type Side = {
  readonly guest: string;
  readonly node: string;
  readonly peer: string;
  /** Whether this node creates the record when there is none. */
  readonly createsRecord: boolean;
  /** The mode that is asked for now; a running session may still be in the other mode. */
  readonly mode: AvailabilityMode;
  /** Different for every engine process; part of request ids. */
  readonly nonce: string;
  /** The newest record this side has seen. */
  readonly record: QuorumRecord | null;
  /** Undefined until the VM has run on these disks or was copied to them. The shell stores each change with the disks. */
  readonly generation?: Generation | undefined;
  /** Set while the quorum's record is behind `generation`; see generation-conflict.ts. */
  readonly recordConflict?: RecordConflict | undefined;
  /** Because of that conflict this side listens and refuses its peer. The side that dials never refuses, or both could pause. */
  readonly isRefusing?: boolean | undefined;
  readonly ask: Ask | null;
  /** Links with a connection, in the order they came up. */
  readonly links: readonly string[];
  /** Timers that are armed, sorted. */
  readonly timers: readonly TimerName[];
  /** The layout of this side's QEMU; null until there is a QEMU. */
  readonly shape: MachineLayout | null;
  /** The highest epoch captured or received: epochs of a guest never go back. */
  readonly epoch: number;
  /** Sessions begun by this engine. */
  readonly sessionCount: number;
  /** Something of this node is broken that the other one may have whole: a disk, the way to the clients. */
  readonly isImpaired: boolean;
  readonly state: SideState;
};

export type SideEvent =
  /** First event, once: what the engine found. With "running" the guest is attached and its output is held. */
  | {
      readonly tag: "started";
      readonly found: FoundGuestState;
      readonly shape: MachineLayout | null;
      readonly generation?: Generation | undefined;
    }
  /** The shell repeats a read during which the generation changed: the result could look outdated. */
  | { readonly tag: "recordRead"; readonly record: QuorumRecord | null }
  /** The quorum could not be read. */
  | { readonly tag: "recordUnread" }
  | { readonly tag: "quorumAnswered"; readonly requestId: string; readonly outcome: QuorumOutcome }
  /** The QEMU of `startGuest` is attached: stopped, output held. `holds`: as `keepHolding` of an earlier engine left it. */
  | { readonly tag: "guestReady"; readonly shape: MachineLayout; readonly holds: Holding | null }
  | { readonly tag: "guestFailed" }
  /** QEMU is gone, or its guest cannot go on (its disk or our engine's hold on it failed). */
  | { readonly tag: "guestDied" }
  /** The guest switched itself off. */
  | { readonly tag: "guestShutDown" }
  | { readonly tag: "linkUp"; readonly link: string }
  | { readonly tag: "linkDown"; readonly link: string; readonly by: LostBy }
  | { readonly tag: "received"; readonly link: string; readonly message: Message }
  /** Primary: the copy of `beginSync` or `copyMemory` has caught up; what is left goes with the first epoch. */
  | { readonly tag: "copied"; readonly session: SessionId }
  /** Primary: the guest was stopped, everything of the epoch copied out, its output marked; shipping has begun. */
  | { readonly tag: "captured"; readonly session: SessionId; readonly epoch: number; readonly final: boolean }
  /** Primary: what was sent of this session can never become a whole epoch; only another one can go on. */
  | { readonly tag: "sessionFailed"; readonly session: SessionId }
  /** Standby: every frame of the epoch is here. */
  | { readonly tag: "epochHeld"; readonly session: SessionId; readonly epoch: number }
  /** Standby: what was received cannot be applied. */
  | { readonly tag: "applyFailed"; readonly session: SessionId; readonly reason: string }
  /** Standby: the next engine will know, unless a disk does not take its last writes. */
  | { readonly tag: "holdingKept" }
  | { readonly tag: "activated" }
  | { readonly tag: "activateFailed" }
  | { readonly tag: "healthChanged"; readonly isImpaired: boolean }
  | { readonly tag: "switchoverAsked" }
  /** This event is sent while the quorum can be reached, because a session may have to end for the change of mode. */
  | { readonly tag: "modeAsked"; readonly mode: AvailabilityMode }
  /**
   * The guest is to run on here without a pair, for good. Said again after every event while it is wanted and the quorum can be
   * reached: only who may let its output go unheld ends by it, and a protected side has to give its standby up first.
   */
  | { readonly tag: "releaseAsked" }
  /** Without effect on a standby that may be given the guest. It is sent again when that side is a standby anew, or protected. */
  | { readonly tag: "stopAsked" }
  /** A hand-over under way takes too long: the guest is to stay here. Without effect once the quorum was asked for it. */
  | { readonly tag: "stayAsked" }
  | { readonly tag: "timerFired"; readonly timer: TimerName };

/**
 * What the shell has to do, in this order, before it gives the machine the next event. None of them waits inside the machine:
 * what takes time answers with an event.
 */
export type Effect =
  | { readonly tag: "readRecord" }
  /** Answered by `quorumAnswered`, always. */
  | { readonly tag: "askQuorum"; readonly request: QuorumRequest }
  /** Arms a timer, anew when it was armed. */
  | { readonly tag: "startTimer"; readonly timer: TimerName }
  | { readonly tag: "stopTimer"; readonly timer: TimerName }
  /** Dial the peer on every link (primary) or listen (standby); links of the other kind are closed. */
  | { readonly tag: "openLinks"; readonly as: "dial" | "listen" }
  /** Ends one connection; answered by linkDown. */
  | { readonly tag: "closeLink"; readonly link: string }
  | { readonly tag: "send"; readonly link: string; readonly message: Message }
  /**
   * Start a QEMU, killing one that runs: from its disks, stopped (`primary`), or waiting for state (`standby`). One that has waited
   * ever since it was started will do.
   */
  | { readonly tag: "startGuest"; readonly as: "primary" | "standby" }
  | { readonly tag: "killGuest" }
  | { readonly tag: "pauseGuest" }
  | { readonly tag: "resumeGuest" }
  /** Let everything held leave, in order, and everything later pass. */
  | { readonly tag: "openOutput" }
  /** Hold what the guest sends from now on. */
  | { readonly tag: "holdOutput" }
  /** Let output pass for as long as the standby is certain to have been heard from, and not a moment longer; see output-gate.ts. */
  | { readonly tag: "leaseOutput" }
  | { readonly tag: "releaseOutput"; readonly throughEpoch: number }
  /** Throw away what is held; nothing leaves any more. */
  | { readonly tag: "discardOutput" }
  /**
   * Tell switches that the guest's addresses are here. A standby does it before it asks for the guest, so that what clients send
   * meanwhile waits at its taps; a primary whenever it stays the owner, in case the standby did.
   */
  | { readonly tag: "announceGuest" }
  /** Copy memory and disks on `link`, answered by `copied`. */
  | {
      readonly tag: "beginSync";
      readonly session: SessionId;
      readonly link: string;
      readonly ram: SyncBasis;
      readonly disks: SyncBasis;
    }
  /** HighAvailability: copy the guest's memory too while it runs and its writes go on as before, answered by `copied`. */
  | { readonly tag: "copyMemory"; readonly session: SessionId }
  /**
   * Take epochs from `first` on, each answered by `captured`. Output is held from the stop of the first one on, or at once where
   * `copyMemory` came before. In a session of HighAvailability an epoch is what the guest wrote since the one before; no write of
   * the guest is answered before `releaseOutput` of its epoch, or the end of the session.
   */
  | { readonly tag: "startEpochs"; readonly session: SessionId; readonly first: number }
  /** Take one more epoch at once, answered by `captured` with `final`, and leave the guest stopped. */
  | { readonly tag: "captureFinal" }
  /** Send everything from epoch `from` on again, on `link`, and what comes then. */
  | { readonly tag: "resumeStream"; readonly session: SessionId; readonly link: string; readonly from: number }
  /** The session is over: no more epochs; what was not acknowledged through `acked` counts as lacking at the standby. */
  | { readonly tag: "endSession"; readonly session: SessionId; readonly acked: number }
  /** Standby: prepare for the frames of this session. */
  | { readonly tag: "beginReceiving"; readonly session: SessionId; readonly ram: SyncBasis; readonly disks: SyncBasis }
  /** Standby: apply the epoch, which is here whole. */
  | { readonly tag: "commitEpoch"; readonly epoch: number }
  /** Standby: throw away what has arrived of epochs that are not whole. */
  | { readonly tag: "discardStaged" }
  /** Standby, as its last act: tell the next engine that QEMU and disks hold this epoch. Answered by `holdingKept`, always. */
  | ({ readonly tag: "keepHolding" } & Holding)
  /** Let the guest run from `epoch`, or boot it from the disks of a session without memory; output held until `activated`. */
  | { readonly tag: "activate"; readonly epoch: number; readonly term: number }
  /** A refusal that a person has to know of. */
  | { readonly tag: "reportRefusal"; readonly code: RefusalCode; readonly message: string }
  | { readonly tag: "exit"; readonly reason: ExitReason; readonly message: string };

export type EffectOf<Tag extends Effect["tag"]> = {
  readonly [Each in Tag]: Extract<Effect, { readonly tag: Each }>;
}[Tag];

/**
 * How a shell carries out each effect. There are three of them: the engine, the simulator (test/sim) and the model (test/model); none
 * compiles while it lacks one. `Context`: what else the functions are given.
 */
export type Performers<Context extends readonly unknown[] = []> = {
  readonly [Tag in Effect["tag"]]: (effect: EffectOf<Tag>, ...context: Context) => void;
};

export function perform<Tag extends Effect["tag"], Context extends readonly unknown[]>(
  performers: Performers<Context>,
  effect: EffectOf<Tag>,
  ...context: Context
): void {
  performers[effect.tag](effect, ...context);
}

export type Step = { readonly side: Side; readonly effects: readonly Effect[] };
export type PrimarySide = Side & { readonly state: { readonly role: "primary" } & PrimaryState };
export type StandbySide = Side & { readonly state: { readonly role: "standby" } & StandbyState };
