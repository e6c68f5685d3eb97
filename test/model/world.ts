/**
 * Global state (world) of the exhaustive model: two hosts, their links, the quorum's record and the requests in flight.
 * Only the world itself is mutable, and it is copied for each transition, so equal parts are shared and encoded once.
 *
 * A guest is its output history (`past`): one letter per output, with a different letter for each incarnation (boot or
 * takeover). The externally visible history is such a string too. The output commit rule then reads: the visible
 * history is a prefix of the history of any guest that runs later.
 *
 * Each output confirms a write that the guest has flushed. A power loss leaves a standby only the history that it has synced.
 */
import type { Generation } from "../../src/replication/core/generation.ts";
import type { AvailabilityMode, Message } from "../../src/replication/core/messages.ts";
import type { QuorumDecision, QuorumRecord, QuorumRequest } from "../../src/replication/core/quorum-record.ts";
import type { Declaration } from "../../src/replication/core/replica-record.ts";
import type { ColdStartRequest, Side } from "../../src/replication/core/side-state.ts";

export type HostIndex = 0 | 1;
export const NODES = ["a", "b"] as const;
export const HOSTS: readonly HostIndex[] = [0, 1];

export function other(host: HostIndex): HostIndex {
  return host === 0 ? 1 : 0;
}

/** The memory of a standby's QEMU: complete at an epoch, or (null) not runnable. */
export type Content = { readonly session: string; readonly epoch: number; readonly past: string } | null;

/** One QEMU process. */
export type Guest = {
  /** `loaded`: a standby's QEMU has the final state of a switchover, and is paused. */
  readonly mode: "incoming" | "loaded" | "prelaunch" | "running" | "paused";
  /** The output letter of this incarnation. */
  readonly life: string;
  readonly past: string;
  /** `lapsed`: the lease has expired, so output is blocked until it is renewed. */
  readonly gate: "open" | "held" | "closed" | "leased" | "lapsed";
  /** Length of the prefix of `past` that was released or discarded. */
  readonly consumed: number;
  /** HighAvailability with durable commits: length of the acknowledged prefix, while it waits for the lease. */
  readonly acknowledged?: number | undefined;
  readonly holds: Content;
  /** This QEMU cannot load the primary's state. A load check shows that, unless it is `undetected`. */
  readonly unloadable?: "detected" | "undetected";
};

/** The primary's end of a session. */
export type Replication = {
  readonly session: string;
  readonly link: string;
  readonly mode: AvailabilityMode;
  readonly phase: "copying" | "copied" | "epochs";
  /** HighAvailability: the guest's memory is being copied as well. */
  readonly copiesMemory: boolean;
  /** Length of the guest's history at the last capture. */
  readonly capturedLength: number;
  readonly next: number;
  readonly first: number;
  /** Captured but unreleased epochs, with the history's length at each. */
  readonly marks: readonly { readonly epoch: number; readonly length: number }[];
  readonly isFinalRequested: boolean;
  readonly stopped: boolean;
  /** The history that the standby actually last committed in this session. */
  readonly heldPast: string | null;
};

export type Engine = {
  readonly side: Side;
  readonly opens: "dial" | "listen" | null;
  readonly replication: Replication | null;
  /** The acknowledged epoch since which this engine has tracked all writes. */
  readonly base: { readonly session: string; readonly epoch: number; readonly mode: AvailabilityMode } | null;
  readonly reception: { readonly session: string; readonly staged: Content } | null;
  /** Acknowledgements that wait for a sync. */
  readonly delayed?: readonly { readonly link: string; readonly message: Message }[] | undefined;
  readonly starting: "primary" | "standby" | null;
  readonly activating: boolean;
  /** A load into a scratch QEMU (`check`) or into the standby's own (`load`) is under way in this session. */
  readonly loading: { readonly kind: "check" | "load"; readonly session: string } | null;
  /** QEMU has exited and the engine has not detected it. */
  readonly isDeathUndetected: boolean;
};

export type Host = {
  readonly engine: Engine | null;
  readonly guest: Guest | null;
  /** The guest shut itself down, so nothing is restarted. */
  readonly isShutDown: boolean;
  readonly generation?: Generation | undefined;
  /** The disks hold the end of the clean stop from which the exploration starts. */
  readonly isCleanStop?: boolean;
  /** The history on a standby's storage, in a world that tracks it; null until a copy is synced. */
  readonly synced?: string | null | undefined;
  readonly durableSince?: Declaration | undefined;
  /** Given to each of its engines. */
  readonly coldStart?: ColdStartRequest | undefined;
  /** An externally visible history that exists only on these disks. */
  readonly unshared?: string | undefined;
  /** The state of the volumes, in a world that tracks it; absent while they are Consistent. */
  readonly content?: "Empty" | "Inconsistent" | undefined;
  /** Cached encoding; see fingerprint.ts. */
  text: string;
};

export type EpochFrames = {
  readonly tag: "epochFrames";
  readonly session: string;
  readonly epoch: number;
  readonly past: string;
};
export type Item = Message | EpochFrames;

/** One replication link. An end is up as long as its engine has not detected that the connection is gone. */
export type Link = {
  readonly name: string;
  readonly up: readonly [boolean, boolean];
  readonly closing: readonly [boolean, boolean];
  /** Items in flight to each host. */
  readonly queues: readonly [readonly Item[], readonly Item[]];
  /** Cached encoding; see fingerprint.ts. */
  text: string;
};

export type Call =
  | {
      readonly tag: "read";
      readonly host: HostIndex;
      /** Every value of the record since the read started; any of them may be returned. */
      readonly records: readonly (QuorumRecord | null)[];
      /** The side started another read meanwhile, so it gets two responses. */
      readonly twice: boolean;
    }
  | {
      readonly tag: "ask";
      readonly host: HostIndex;
      readonly request: QuorumRequest;
      readonly decision: QuorumDecision | null;
    }
  /** A duplicate request, or one whose sender timed out or died. It may still be applied. */
  | { readonly tag: "stray"; readonly request: QuorumRequest };

export type Budget = {
  readonly faults: number;
  readonly outputs: number;
  readonly epochs: number;
  readonly switchovers: number;
  /** The number of release requests; a protected side needs two. */
  readonly releases: number;
  /** The number of mode changes. */
  readonly modes: number;
};

export type World = {
  /** The mode in the current assignments. */
  mode: AvailabilityMode;
  record: QuorumRecord | null;
  /** Set where the quorum's store may be replaced once: by an empty one (null), or by a backup. */
  storeLoss?: { readonly replacement: QuorumRecord | null; readonly hasHappened: boolean };
  /** Set where a fault depends on the state of the volumes. Elsewhere it would only multiply the worlds. */
  tracksContent?: boolean;
  /** The setting, in a world that tracks what is synced. */
  durableCommits?: boolean | undefined;
  hosts: [Host, Host];
  links: readonly Link[];
  calls: readonly Call[];
  /** The longest externally visible history. */
  released: string;
  incarnationsCount: number;
  coldBoots: number;
  budget: Budget;
};

export function createWorld(linksCount: number, budget: Budget, mode: AvailabilityMode = "FaultTolerant"): World {
  const host: Host = { engine: null, guest: null, isShutDown: false, text: "" };
  const names = ["l", "m", "n"].slice(0, linksCount);
  return {
    mode,
    record: null,
    hosts: [host, host],
    links: names.map((name) => emptyLink(name)),
    calls: [],
    released: "",
    incarnationsCount: 0,
    coldBoots: 0,
    budget,
  };
}

export function emptyLink(name: string): Link {
  return { name, up: [false, false], closing: [false, false], queues: [[], []], text: "" };
}

export function copyWorld(world: World): World {
  return { ...world, hosts: [world.hosts[0], world.hosts[1]] };
}

/** A pair with one element replaced. */
export function withElement<T>(pair: readonly [T, T], index: HostIndex, value: T): [T, T] {
  return index === 0 ? [value, pair[1]] : [pair[0], value];
}
