/**
 * Live protection spec, and the IPC protocol between an agent and its migrator.
 *
 * The guest of an ordinary VMI (the source) migrates into a QEMU that was started as a standby on the other node (the
 * target). Each agent runs a migrator in place of the guest's engine:
 *
 *   agent    -> configure      always the first message
 *   migrator -> targetWanted   the target needs a new QEMU that waits for state; response: targetFound
 *   agent    -> callOff        cancel the migration, unless the quorum has already given the guest to the target
 *   agent    -> force          a manual override makes this side the owner
 *   migrator -> report         on every change; a report with an outcome is the last message
 *   migrator -> beat           a heartbeat every second; a hung migrator is killed
 *
 * A migrator exits when its channel closes. The next one finds the state that it left, but never resumes a copy.
 */
import type { MigrationAbortReason } from "../../lib/migration-abort-reasons.ts";
import type { Endpoint, TlsFiles } from "../../lib/endpoint.ts";
import type { Override } from "./quorum-record.ts";

/** One attempt to protect a running guest; `order` in the migrator's configuration. */
export type MigrationSpec = {
  /** Unique id of the attempt. */
  readonly attempt: string;
  readonly role: "source" | "target";
  /** The VirtualMachineInstance that runs the guest. */
  readonly instance: { readonly namespace: string; readonly name: string };
  /** The guest is stopped only when the rest of its memory can be sent in this time. */
  readonly maxPauseMs: number;
  /** Cancels the migration on the source. The target cancels only once no source can be sending it the guest. */
  readonly isCalledOff: boolean;
  /** True if this side has reported `Moved` for the attempt. Unlike the run directory, this survives a node reboot. */
  readonly hasMoved: boolean;
};

export type MigrationAbort = { readonly reason: MigrationAbortReason; readonly message: string };

/** `Moved` (completed) and `Stayed` (aborted) are terminal for an attempt. */
export type MigrationPhase = "Waiting" | "Disks" | "Memory" | "Switch" | "Moved" | "Stayed";

/** A migrator's full status. Each report replaces the previous one. */
export type MigrationReport = {
  readonly attempt: string;
  readonly phase: MigrationPhase;
  /** Set with `Stayed`. */
  readonly reason?: MigrationAbortReason | undefined;
  /** The reason for waiting or aborting, with the fix. */
  readonly message?: string | undefined;
  /** Source only: the running machine's description (api/running-machine.ts). */
  readonly machine?: string | undefined;
  /** Source only: progress of the disk and memory copy, 0 to 100. */
  readonly percent?: number | undefined;
  readonly leftBytes?: number | undefined;
  /** Absent while it is unknown. */
  readonly secondsLeft?: number | undefined;
  /** With `Moved`: the guest's downtime; absent unless both its start and end were observed. */
  readonly pauseMs?: number | undefined;
  /** With `MemoryTooBusy`: the downtime that QEMU expects for sending the remaining memory. */
  readonly neededPauseMs?: number | undefined;
  /** The latest manual override of the owner. */
  readonly override?: Override | undefined;
};

export const hasOutcome = ({ phase }: Pick<MigrationReport, "phase">): boolean =>
  phase === "Moved" || phase === "Stayed";

/** Identity of a QEMU process in a pod. */
export type MigrationQemu = { readonly pid: number; readonly startTime: string };

export type MigratorConfig = {
  readonly order: MigrationSpec;
  readonly guest: string;
  readonly node: string;
  readonly peerNode: string;
  readonly port: number;
  readonly links: readonly { readonly localHost: string; readonly peerHost: string }[];
  /** The disks to copy, by QEMU device. An ephemeral disk (`isOfPod`) may be resized on the target. */
  readonly disks: readonly { readonly device: string; readonly isOfPod: boolean }[];
  /** Bandwidth limit of the copy; undefined: unlimited. */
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
  /** `asked`: the spec cancels it. `replaced`: the spec was removed, so the source has its outcome. */
  | { readonly tag: "callOff"; readonly why: "asked" | "replaced" | "agentStops" }
  | { readonly tag: "force"; readonly override: Override };

export type FromMigrator =
  | { readonly tag: "targetWanted" }
  | { readonly tag: "beat" }
  | { readonly tag: "report"; readonly report: MigrationReport };
