/** Schemas for live protection (protecting a running VirtualMachine without a restart) in GuestPairs and ProtectedVMs. */
import { z } from "zod";
import { MIGRATION_ABORT_REASONS } from "../lib/migration-abort-reasons.ts";
import { counter, measurement, oneOf, shortName, struct, text, time, integerInRange } from "./fields.ts";
import { RUNNING_MACHINE_TEXT_MAX } from "./running-machine.ts";

/** QEMU's own default for the pause of a live migration. */
export const MAX_PAUSE_MS_DEFAULT = 300;
export const MAX_PAUSE_MS_MAX = 60_000;

const maxPauseMs = integerInRange(10, MAX_PAUSE_MS_MAX)
  .default(MAX_PAUSE_MS_DEFAULT)
  .describe(
    "The maximum time in milliseconds for sending the remaining memory while the VM is paused for the " +
      "switch. A VM with a high dirty rate needs more.",
  );

const attempt = text(63);

export const pairLiveProtection = struct({
  attempt: attempt.describe("Any change of this value starts a new migration attempt."),
  sourceNode: shortName().describe("The replica whose VirtualMachineInstance runs the VM without Twinrun's hook."),
  maxPauseMs,
  calledOff: z
    .boolean("true or false")
    .optional()
    .describe("Cancels the migration, unless the quorum has already made the target the owner."),
}).describe(
  "Present while the VM migrates from an unprotected VMI to the other replica. No engine runs on a replica until that " +
    "replica reports Moved, or this field is gone.",
);

export const sideLiveProtection = struct({
  attempt: attempt.describe("The attempt that the report is about."),
  phase: oneOf(["Waiting", "Disks", "Memory", "Switch", "Moved", "Stayed"]).describe(
    "The phase of the migration. It ends with Moved or Stayed.",
  ),
  reason: oneOf(MIGRATION_ABORT_REASONS).optional().describe("Why the VM stayed in its original VMI."),
  message: text(1_024).optional().describe("What the migration is waiting for, or why it failed."),
  machine: text(RUNNING_MACHINE_TEXT_MAX)
    .optional()
    .describe("The CPU and devices of the running VM. The target VMI is created to match."),
  percent: measurement()
    .max(100)
    .optional()
    .describe("How much of disks and memory the other replica has, in percent."),
  leftBytes: counter().optional().describe("How many bytes of disks and memory are still to be copied."),
  secondsLeft: counter().optional().describe("The estimated time remaining; absent while that is unknown."),
  pauseMs: counter().optional().describe("How long the VM was paused for the switch, in milliseconds."),
  neededPauseMs: counter()
    .optional()
    .describe("The pause, in milliseconds, in which the memory of a VM that is too busy could have been sent."),
}).describe("The migration of the VM from an unprotected VMI, as this replica sees it.");

export type SideLiveProtection = z.output<typeof sideLiveProtection>;

export const liveProtection = struct({
  maxPauseMs,
  switchBack: z
    .boolean("true or false")
    .optional()
    .describe(
      "Switches the VM back to its original node once that replica is in sync, with a second short pause. The status of " +
        "the VirtualMachine and virtctl's consoles then refer to the running VM, and not to its standby.",
    ),
}).describe("Settings for protecting a running VirtualMachine without a restart, by migrating it to the second node.");

/** Reasons for which the operator refuses or aborts a migration. */
const REFUSAL_REASONS = [
  /** The guest's address or its connections belong to its pod. */
  "PodNetwork",
  /** The VMI differs from its VirtualMachine's template. */
  "InstanceDiffers",
  /** The guest is paused. */
  "GuestPaused",
  /** No second node supports the running VM's CPU model and machine type. */
  "NoTargetNode",
  /** The second node would start an earlier QEMU than the one that runs the guest. */
  "LauncherOlder",
  /** The VMI on the second node does not start. */
  "TargetNotStarted",
  /** The node that runs the guest cannot host a side of it. */
  "SourceNodeUnfit",
  /** The second node would have an empty disk in place of a read-only one. */
  "DiskNotCopied",
  /** An agent is of a release that cannot migrate guests. */
  "AgentOutdated",
] as const;

/** docs/troubleshooting/conditions.md says what to do about each; a test compares them. */
export const LIVE_PROTECTION_REASONS = [...MIGRATION_ABORT_REASONS, ...REFUSAL_REASONS] as const;

export const liveProtectionStatus = struct({
  phase: oneOf(["Preparing", "Disks", "Memory", "Switch", "Moved", "Refused"]).describe(
    "Preparing: the second node is being prepared. Disks, Memory: these are copied while the VM runs. Switch: the VM " +
      "is paused and changes nodes. Moved: it runs under Twinrun. Refused: it runs as before, unprotected.",
  ),
  sourceNode: shortName().optional().describe("The node on which the VM ran when the migration began."),
  targetNode: shortName().optional().describe("The node to which the VM migrates."),
  attempt: counter().optional().describe("The number of the attempt, from 1; absent before the first one."),
  percent: measurement().max(100).optional().describe("How much of disks and memory the second node has, in percent."),
  leftBytes: counter().optional().describe("How many bytes of disks and memory are still to be copied."),
  secondsLeft: counter().optional().describe("The estimated time remaining; absent while that is unknown."),
  pauseMs: counter()
    .optional()
    .describe("With Moved: how long the VM was paused, in milliseconds; absent if it could not be measured."),
  neededPauseMs: counter()
    .optional()
    .describe("With MemoryTooBusy: a value of spec.liveProtection.maxPauseMs with which the VM could have moved."),
  reason: oneOf(LIVE_PROTECTION_REASONS)
    .optional()
    .describe("With Refused: why the VM cannot be protected without a restart."),
  message: text(2_048).optional().describe("What the migration is waiting for, or why it failed."),
  since: time().optional().describe("When this phase began."),
  instanceUid: text(63).optional().describe("The UID of the source VirtualMachineInstance."),
  generation: counter()
    .optional()
    .describe("With Refused: the metadata.generation that was refused. After a change of the spec it is tried again."),
}).describe("The status of live protection; absent if the VM was started under protection.");

export type LiveProtectionStatus = z.output<typeof liveProtectionStatus>;
