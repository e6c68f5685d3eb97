/**
 * Live protection as an agent sees it: the guest of an ordinary instance (the source) migrates into a QEMU that was started as a
 * standby on the other node (the target). Each agent runs a migrator in place of the guest's engine, and speaks with it over Node's
 * IPC channel:
 *
 *   agent    -> configure      the first message, always
 *   migrator -> targetWanted   the target needs a new QEMU that waits for state; answered by targetFound
 *   agent    -> callOff        the guest is to stay where it is, unless the quorum has given it to the target already
 *   agent    -> force          a person makes this side the owner
 *   migrator -> report         whenever there is news; a report with an outcome is the last message
 *   migrator -> beat           every second: one that is silent for long hangs, and is killed
 *
 * A migrator ends with its channel. The next one finds what it left, and never goes on with a copy.
 */
import { type StayReason } from "../../lib/stay-reasons.ts";
import { type Endpoint, type TlsFiles } from "../../lib/endpoint.ts";
import { type Override } from "./quorum-record.ts";

/** One attempt to protect a guest while it runs. */
export type MigrationOrder = {
  /** Another value is another attempt. */
  readonly attempt: string;
  /** Which of the two sides this node is. */
  readonly role: "source" | "target";
  /** The VirtualMachineInstance that runs the guest. */
  readonly instance: { readonly namespace: string; readonly name: string };
  /** The guest is stopped only when the rest of its memory can be sent in this time. */
  readonly maxPauseMs: number;
  /** Whether the source is to give up. The target does only once no source can be sending it the guest. */
  readonly isCalledOff: boolean;
  /** Whether this side has reported `Moved` for the attempt. That outlasts a boot of the node, which the run directory does not. */
  readonly hasMoved: boolean;
};

export type Stay = { readonly reason: StayReason; readonly message: string };

/** `Moved` and `Stayed` are outcomes: nothing follows them in the same attempt. */
export type MigrationPhase = "Waiting" | "Disks" | "Memory" | "Switch" | "Moved" | "Stayed";

/** What a migrator knows now. The newest report replaces the one before. */
export type MigrationReport = {
  readonly attempt: string;
  readonly phase: MigrationPhase;
  /** Set with `Stayed`. */
  readonly reason?: StayReason | undefined;
  /** What is waited for, or why the guest stayed, with the remedy. */
  readonly message?: string | undefined;
  /** Of the source: the machine as it runs (api/running-machine.ts). */
  readonly machine?: string | undefined;
  /** Of the source: how much of disks and memory the target has, 0 to 100. */
  readonly percent?: number | undefined;
  readonly leftBytes?: number | undefined;
  /** Absent while it is unknown. */
  readonly secondsLeft?: number | undefined;
  /** With `Moved`: how long the guest stood still; absent if nobody saw both ends of that. */
  readonly pauseMs?: number | undefined;
  /** With `MemoryTooBusy`: the pause in which QEMU expects to send the rest. */
  readonly neededPauseMs?: number | undefined;
  /** The last time that a person decided who owns the guest. */
  readonly override?: Override | undefined;
};

export const hasOutcome = ({ phase }: Pick<MigrationReport, "phase">): boolean =>
  phase === "Moved" || phase === "Stayed";

/** A QEMU in a pod, as agents name one. */
export type MigrationQemu = { readonly pid: number; readonly startTime: string };

export type MigratorConfig = {
  readonly order: MigrationOrder;
  readonly guest: string;
  readonly node: string;
  readonly peerNode: string;
  readonly port: number;
  readonly links: readonly { readonly localHost: string; readonly peerHost: string }[];
  /** The disks that are copied, by their devices in QEMU. A disk that is of the pod may be resized at the target. */
  readonly disks: readonly { readonly device: string; readonly isOfPod: boolean }[];
  /** The most that the copy may take of the link; undefined: as much as it carries. */
  readonly bytesPerSecond?: number | undefined;
  /** The guest's run directory. */
  readonly runDirectory: string;
  readonly quorum: readonly Endpoint[];
  readonly quorums?: { readonly preferred: readonly Endpoint[]; readonly alternate: readonly Endpoint[] } | undefined;
  readonly tls: TlsFiles;
  /** The source's QEMU, or the one that the target was given before; null if there is none. */
  readonly qemu: MigrationQemu | null;
};

export type ToMigrator =
  | { readonly tag: "configure"; readonly config: MigratorConfig }
  | { readonly tag: "targetFound"; readonly qemu: MigrationQemu }
  /** `asked`: the order says so. `replaced`: the order is gone, so the source has its outcome. */
  | { readonly tag: "callOff"; readonly why: "asked" | "replaced" | "agentStops" }
  | { readonly tag: "force"; readonly override: Override };

export type FromMigrator =
  | { readonly tag: "targetWanted" }
  | { readonly tag: "beat" }
  | { readonly tag: "report"; readonly report: MigrationReport };
