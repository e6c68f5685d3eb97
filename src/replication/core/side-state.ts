/**
 * States, events and effects of the state machine in side.ts, primary.ts and standby.ts. Traces store their tags and fields.
 *
 * The state machine has no clock. Time enters only as `timerFired`, so that the exhaustive model can fire any armed
 * timer at any moment. liveness.ts turns heartbeats into `linkUp` and `linkDown`.
 */
import type { Generation, RecordConflict } from "./generation.ts";
import type {
  AvailabilityMode,
  StandbyPosition,
  MachineLayout,
  Message,
  RefusalCode,
  SessionId,
  SyncBasis,
} from "./messages.ts";
import type { QuorumOutcome, QuorumRecord, QuorumRequest } from "./quorum-record.ts";
import type { Declaration } from "./replica-record.ts";

/** The timers a side may have armed; each at most once. Durations are in timing.ts. */
export type TimerName =
  /** Retry the quorum request. */
  | "retry"
  /** Without a peer: poll the record, which may have changed. */
  | "look"
  /** Standby: all links are down; a live primary contacts the quorum before this expires. */
  | "grace"
  /**
   * An impaired primary that lost its standby waits, so that a healthy but partitioned standby reaches the quorum first.
   */
  | "yield"
  /** Primary: an epoch's acknowledgement has timed out. */
  | "ackOverdue"
  /** Primary: in a switchover, the standby has not loaded the final state in time. */
  | "loadOverdue"
  /** Standby: the load check has failed, and may be repeated after this. */
  | "recheck"
  /** Primary: output has been buffered too long without a response from the quorum. */
  | "heldTooLong"
  /** Owner without a guest: time for a standby that holds its memory to take over. */
  | "coldGrace"
  /** Standby with only its disks: time for the owner to continue or boot the VM; see cold-start.ts. */
  | "bootGrace";

/** The cause of the last link's loss, which determines a standby's grace period. `unreachable`: see host-probe.ts. */
export type LinkLossCause = "closed" | "silent" | "unreachable";

/** The state in which a new engine found its guest. */
export type FoundGuestState = "none" | "incoming" | "running";

/**
 * Which replica starts a stopped VM; see cold-start.ts. `Claim`: this one, also as the standby. `Wait`: not this one, or not yet.
 * `Check`: neither, and the owner only checks its volumes.
 */
export type ColdStartRequest = "Claim" | "Wait" | "Check";

/** A quorum request without a definite response yet; the `ask` field of a side. */
export type PendingQuorumRequest = {
  readonly request: QuorumRequest;
  /** The shell is currently sending it or awaiting the response. */
  readonly inFlight: boolean;
  /** An earlier attempt may have been applied although no response arrived. */
  readonly mayBeDelivered: boolean;
};

/**
 * A session's epochs as the primary sees them; `first` completed the standby's state. In HighAvailability an epoch is a
 * batch of guest writes, which clients learn of only when it is acknowledged.
 */
export type EpochProgress = { readonly first: number; readonly captured: number; readonly acked: number };

/** The standby's known position in the last session. In HighAvailability it covers only the disks. */
export type LastReceived = StandbyPosition & { readonly mode: AvailabilityMode };

type InSession = { readonly session: SessionId; readonly link: string; readonly mode: AvailabilityMode };

/** `isResuming`: the data link was lost or given up, and the standby's position has been requested on this one. */
type InSyncSession = InSession & { readonly epochs: EpochProgress; readonly isResuming: boolean };

export type PrimaryState =
  /** The quorum forbids a takeover, so output is open. */
  | { readonly tag: "alone"; readonly last: LastReceived | null }
  /**
   * Initial copy or resync while the guest runs. `held`: there is no permission to run alone yet, so output stays buffered.
   */
  | (InSession & { readonly tag: "syncing"; readonly held: boolean; readonly copied: boolean })
  /**
   * Epochs are running, but InSync is not confirmed. `requested`: it may already be granted. In FaultTolerant it is requested
   * only after the standby's load check.
   */
  | (InSession & {
      readonly tag: "declaring";
      readonly held: boolean;
      readonly epochs: EpochProgress;
      readonly requested: boolean;
    })
  | (InSyncSession & { readonly tag: "protected" })
  /** The standby is lost, and permission to run alone is requested; output is buffered. */
  | { readonly tag: "arbitrating"; readonly last: LastReceived | null; readonly paused: boolean }
  /** Planned switchover: the guest is paused at `finalEpoch` (0 until captured). `requested`: the standby has loaded it. */
  | (InSyncSession & {
      readonly tag: "handingOver";
      readonly finalEpoch: number;
      readonly requested: boolean;
      readonly lost: boolean;
    })
  /**
   * The owner's guest is gone, and it has no permission to boot yet. While the record is InSync, a standby that has the memory gets
   * priority, and then the volumes are checked through a `qemu` that has not run.
   */
  | { readonly tag: "coldWaiting"; readonly requesting: boolean; readonly qemu?: "starting" | "ready" }
  /** The peer has writes that these disks lack. The VM is paused until an override later than `overrideTerm` selects a replica. */
  | { readonly tag: "diverged"; readonly overrideTerm: number }
  /** Starting the guest from its own disks. */
  | { readonly tag: "booting" };

export type StandbyState =
  /** Listening, or (`ready` false) starting QEMU. `holds`: the position that a previous engine left in it. */
  | {
      readonly tag: "waiting";
      readonly ready: boolean;
      readonly holds: StandbyPosition | null;
      /** Its volumes hold the end of a clean stop in this term. */
      readonly stoppedTerm?: number;
      readonly durableSince?: Declaration;
      /** The copy that was interrupted last. */
      readonly interrupted?: { readonly session: SessionId };
    }
  | { readonly tag: "receiving"; readonly session: SessionId; readonly link: string; readonly term: number }
  /**
   * Complete at `epoch`, so it may take over. `link` is null if the stream was lost. `expectsGuest`: the primary has
   * paused the guest for a hand-over.
   */
  | {
      readonly tag: "holding";
      readonly session: SessionId;
      readonly link: string | null;
      readonly term: number;
      readonly epoch: number;
      readonly expectsGuest: boolean;
    }
  /** The primary seems lost; reading the record (`ask` null) or requesting the takeover. */
  | { readonly tag: "asking"; readonly session: SessionId; readonly term: number; readonly epoch: number }
  | { readonly tag: "activating"; readonly term: number; readonly epoch: number; readonly session: SessionId }
  /** Stopping: it can no longer take over, and saves QEMU's position for the next engine. */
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
  /** True if this node creates the record when there is none. */
  readonly createsRecord: boolean;
  /** The desired mode; a running session may still be in the other mode. */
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
  /** Standby: why its QEMU failed the load check. The primary is refused meanwhile. */
  readonly loadProblem?: string | undefined;
  /** Standby: its QEMU was given the final state of a switchover. It can run that state, but never receive another. */
  readonly hasLoaded?: boolean | undefined;
  readonly coldStart?: ColdStartRequest | undefined;
  /** Owner: its volumes are Empty or Inconsistent (replica-record.ts), or behind the peer's. It does not boot them. */
  readonly isUnbootable?: boolean | undefined;
  readonly ask: PendingQuorumRequest | null;
  /** Links with a connection, in the order they came up. */
  readonly links: readonly string[];
  /** Timers that are armed, sorted. */
  readonly timers: readonly TimerName[];
  /** The layout of this side's QEMU; null until there is a QEMU. */
  readonly shape: MachineLayout | null;
  /** The highest epoch captured or received: epochs of a guest never decrease. */
  readonly epoch: number;
  /** Sessions started by this engine. */
  readonly sessionCount: number;
  /** This node has a fault that the peer may not have, such as a failed disk or uplink. */
  readonly isImpaired: boolean;
  readonly state: SideState;
};

export type SideEvent =
  /** The first event. With "running" the guest is attached and its output is buffered. */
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
  /** The QEMU of `startGuest` is attached and stopped, with output buffered. `holds`: saved by an earlier `keepHolding`. */
  | {
      readonly tag: "guestReady";
      readonly shape: MachineLayout;
      readonly holds: StandbyPosition | null;
      /** The volumes hold the end of a clean stop in this term. */
      readonly stoppedTerm?: number | undefined;
      /** The volumes have every commit that clients have seen under this declaration. */
      readonly durableSince?: Declaration | undefined;
    }
  /** Precedes `guestReady`. `isLost`: no disk has any of the VM's data. */
  /** Instead of a QEMU: a restore or a failback is about to write to the volumes, which needs the permission to boot. */
  | { readonly tag: "restorePending" }
  | { readonly tag: "volumesChecked"; readonly isUnbootable: boolean; readonly isLost: boolean }
  | { readonly tag: "guestFailed" }
  /** QEMU has exited, or the guest cannot continue because its disk or the engine's attachment failed. */
  | { readonly tag: "guestDied" }
  /** The guest shut itself down. */
  | { readonly tag: "guestShutDown" }
  | { readonly tag: "linkUp"; readonly link: string }
  | { readonly tag: "linkDown"; readonly link: string; readonly by: LinkLossCause }
  /** Primary: move the session to this link. Ignored unless the session is in sync and can move without a resync. */
  | { readonly tag: "linkPreferred"; readonly link: string }
  | { readonly tag: "received"; readonly link: string; readonly message: Message }
  /** Primary: the copy of `beginSync` or `copyMemory` has caught up; what is left goes with the first epoch. */
  | { readonly tag: "copied"; readonly session: SessionId }
  /** Primary: the guest was paused, the epoch copied and its output marked; the transfer has started. */
  | { readonly tag: "captured"; readonly session: SessionId; readonly epoch: number; readonly final: boolean }
  /** Primary: this session can no longer complete an epoch, so a new one is needed. */
  | { readonly tag: "sessionFailed"; readonly session: SessionId }
  /** Standby: every frame of the epoch has been received. */
  | { readonly tag: "epochHeld"; readonly session: SessionId; readonly epoch: number }
  /** Standby: the received data cannot be applied. */
  | { readonly tag: "applyFailed"; readonly session: SessionId; readonly reason: string }
  /** Standby: the result of `checkLoad`. */
  | { readonly tag: "loadChecked"; readonly session: SessionId; readonly problem: string | null }
  /** Standby: `loadState` has succeeded. */
  | { readonly tag: "stateLoaded"; readonly session: SessionId }
  /** Standby: the position is saved for the next engine, unless a disk failed its last writes. */
  | { readonly tag: "holdingKept" }
  | { readonly tag: "activated" }
  | { readonly tag: "activateFailed" }
  | { readonly tag: "healthChanged"; readonly isImpaired: boolean }
  /** A disk of the standby was expanded. */
  | { readonly tag: "layoutChanged"; readonly shape: MachineLayout }
  | { readonly tag: "switchoverAsked" }
  /** Replaces the previous request. Without one, the owner starts the VM. */
  | { readonly tag: "coldStartAsked"; readonly request?: ColdStartRequest | undefined }
  /** Requests a mode change. Sent only while the quorum is reachable, because the change may end the session. */
  | { readonly tag: "modeAsked"; readonly mode: AvailabilityMode }
  /**
   * Requests the removal of protection. Repeated after every event while the quorum is reachable, because only a side
   * with open output can exit on it, and a protected side must first drop its standby.
   */
  | { readonly tag: "releaseAsked" }
  /** Ignored by a standby that may become the owner. It is repeated once that side is a standby again, or protected. */
  | { readonly tag: "stopAsked" }
  /** Cancels a hand-over that takes too long. Ignored once the quorum request is sent. */
  | { readonly tag: "stayAsked" }
  /** A person allows the primary to overwrite this replica, which an override has retired. Ignored by any other replica. */
  | { readonly tag: "volumesReleased" }
  | { readonly tag: "timerFired"; readonly timer: TimerName };

/**
 * An action that the shell runs, in order, before it delivers the next event. The state machine never blocks: slow
 * actions complete with an event.
 */
export type Effect =
  | { readonly tag: "readRecord" }
  /** Always completes with `quorumAnswered`. */
  | { readonly tag: "askQuorum"; readonly request: QuorumRequest }
  /** Starts or restarts a timer. */
  | { readonly tag: "startTimer"; readonly timer: TimerName }
  | { readonly tag: "stopTimer"; readonly timer: TimerName }
  /** Dial the peer on every link (primary) or listen (standby); links of the other kind are closed. */
  | { readonly tag: "openLinks"; readonly as: "dial" | "listen" }
  /** Closes one connection; completes with linkDown. */
  | { readonly tag: "closeLink"; readonly link: string }
  | { readonly tag: "send"; readonly link: string; readonly message: Message }
  /**
   * Start a QEMU, killing any running one: from its disks and stopped (`primary`), or waiting for state (`standby`).
   * One that has been waiting since its start is reused.
   */
  | { readonly tag: "startGuest"; readonly as: "primary" | "standby" }
  | { readonly tag: "killGuest" }
  | { readonly tag: "pauseGuest" }
  | { readonly tag: "resumeGuest" }
  /** Release all buffered output in order, and stop buffering. */
  | { readonly tag: "openOutput" }
  /** Buffer the guest's output from now on. */
  | { readonly tag: "holdOutput" }
  /** Pass output only while the lease from the standby's heartbeats is valid; see output-gate.ts. */
  | { readonly tag: "leaseOutput" }
  | { readonly tag: "releaseOutput"; readonly throughEpoch: number }
  /** Discard the buffered output and block all further output. */
  | { readonly tag: "discardOutput" }
  /**
   * Announce the guest's addresses to switches. A standby does so before it requests a takeover, so that client traffic
   * queues at its taps. A primary does so whenever it stays the owner, in case the standby did.
   */
  | { readonly tag: "announceGuest" }
  /** Copy memory and disks on `link`; completes with `copied`. */
  | {
      readonly tag: "beginSync";
      readonly session: SessionId;
      readonly link: string;
      readonly ram: SyncBasis;
      readonly disks: SyncBasis;
    }
  /** HighAvailability: also copy the running guest's memory while write replication continues; completes with `copied`. */
  | { readonly tag: "copyMemory"; readonly session: SessionId }
  /**
   * Capture epochs from `first` on, each reported by `captured`. Output is buffered from the first epoch's pause, or
   * immediately after `copyMemory`. In HighAvailability an epoch is the guest's writes since the previous one, and a
   * client learns of a write only after its epoch's `releaseOutput` or the end of the session.
   */
  | { readonly tag: "startEpochs"; readonly session: SessionId; readonly first: number }
  /** Capture one more epoch immediately and leave the guest stopped; completes with `captured` and `final`. */
  | { readonly tag: "captureFinal" }
  /** Resend everything from epoch `from` on `link`, and continue there. */
  | { readonly tag: "resumeStream"; readonly session: SessionId; readonly link: string; readonly from: number }
  /** End the session. Everything after `acked` is considered missing on the standby. */
  | { readonly tag: "endSession"; readonly session: SessionId; readonly acked: number }
  /** Standby: prepare for the frames of this session. */
  | { readonly tag: "beginReceiving"; readonly session: SessionId; readonly ram: SyncBasis; readonly disks: SyncBasis }
  /** Standby: apply the fully received epoch. */
  | { readonly tag: "commitEpoch"; readonly epoch: number }
  /** Standby: discard incomplete epochs. */
  | { readonly tag: "discardStaged" }
  /**
   * Standby, before exit: record for the next engine that QEMU and disks are at this epoch. Always completes with
   * `holdingKept`.
   */
  | ({ readonly tag: "keepHolding" } & StandbyPosition)
  /** Standby: load the newest device state into a scratch copy of QEMU; completes with `loadChecked`. */
  | { readonly tag: "checkLoad"; readonly session: SessionId }
  /** Standby: load the held epoch into QEMU, and leave the guest paused; completes with `stateLoaded` or `applyFailed`. */
  | { readonly tag: "loadState"; readonly session: SessionId }
  /** Resume the guest from `epoch`, or boot it if the session has no memory; output is buffered until `activated`. */
  | { readonly tag: "activate"; readonly epoch: number; readonly term: number }
  /** Show a refusal to the user. */
  | { readonly tag: "reportRefusal"; readonly code: RefusalCode; readonly message: string }
  | { readonly tag: "exit"; readonly reason: ExitReason; readonly message: string };

export type EffectOf<Tag extends Effect["tag"]> = {
  readonly [Each in Tag]: Extract<Effect, { readonly tag: Each }>;
}[Tag];

/**
 * A shell's handler for each effect. The shells are the engine, the simulator (test/sim) and the model (test/model); a
 * missing handler is a compile error. `Context`: additional handler arguments.
 */
export type EffectHandlers<Context extends readonly unknown[] = []> = {
  readonly [Tag in Effect["tag"]]: (effect: EffectOf<Tag>, ...context: Context) => void;
};

export function runEffect<Tag extends Effect["tag"], Context extends readonly unknown[]>(
  handlers: EffectHandlers<Context>,
  effect: EffectOf<Tag>,
  ...context: Context
): void {
  handlers[effect.tag](effect, ...context);
}

export type Step = { readonly side: Side; readonly effects: readonly Effect[] };
export type PrimarySide = Side & { readonly state: { readonly role: "primary" } & PrimaryState };
export type StandbySide = Side & { readonly state: { readonly role: "standby" } & StandbyState };
