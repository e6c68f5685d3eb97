/** Protection of a VirtualMachine that runs, without a restart, as it stands in GuestPairs and ProtectedVMs. */
import { z } from "zod";
import { STAY_REASONS } from "../lib/stay-reasons.ts";
import { counter, measure, oneOf, shortName, struct, text, time, wholeNumber } from "./fields.ts";
import { RUNNING_MACHINE_TEXT_MAX } from "./running-machine.ts";

/** QEMU's own default for the pause of a live migration. */
export const MAX_PAUSE_MS_DEFAULT = 300;
export const MAX_PAUSE_MS_MAX = 60_000;

const maxPauseMs = wholeNumber(10, MAX_PAUSE_MS_MAX)
  .default(MAX_PAUSE_MS_DEFAULT)
  .describe(
    "The longest time in milliseconds that sending the rest of the memory may take while the guest stands still for the " +
      "switch. A guest that changes much memory needs more.",
  );

const attempt = text(63);

export const pairLiveProtection = struct({
  attempt: attempt.describe("Whenever this text changes, the migration is tried anew."),
  sourceNode: shortName().describe("The side whose VirtualMachineInstance runs the guest without Twinrun's hook."),
  maxPauseMs,
  calledOff: z
    .boolean("true or false")
    .optional()
    .describe("Whether the guest is to stay where it is, unless the quorum has given it to the other side already."),
}).describe(
  "Present while the guest migrates from an ordinary instance to the other side. No engine runs on a side until that " +
    "side reports Moved, or this field is gone.",
);

export const sideLiveProtection = struct({
  attempt: attempt.describe("The attempt that the report is about."),
  phase: oneOf(["Waiting", "Disks", "Memory", "Switch", "Moved", "Stayed"]).describe(
    "How far the migration is. It ends with Moved or Stayed.",
  ),
  reason: oneOf(STAY_REASONS).optional().describe("Why the guest stayed in its ordinary instance."),
  message: text(1_024).optional().describe("What is waited for, or why the guest stayed."),
  machine: text(RUNNING_MACHINE_TEXT_MAX)
    .optional()
    .describe("The processor and the devices of the machine as it runs. The other side's instance is made to match."),
  percent: measure().max(100).optional().describe("How much of disks and memory the other side has, in percent."),
  leftBytes: counter().optional().describe("How many bytes of disks and memory are still to be copied."),
  secondsLeft: counter().optional().describe("How long the rest will take; absent while that is unknown."),
  pauseMs: counter().optional().describe("How long the guest stood still in the switch, in milliseconds."),
  neededPauseMs: counter()
    .optional()
    .describe("The pause, in milliseconds, in which the memory of a guest that is too busy could have been sent."),
}).describe("The migration of the guest from an ordinary instance, as this side sees it.");

export type SideLiveProtection = z.output<typeof sideLiveProtection>;

export const liveProtection = struct({ maxPauseMs }).describe(
  "How a VirtualMachine that runs is brought under protection without a restart: it migrates to the second node.",
);

/** Why the operator does not begin a migration, or gives it up. */
const REFUSAL_REASONS = [
  /** The guest's address or its connections belong to its pod. */
  "PodNetwork",
  /** The instance is not what its VirtualMachine describes. */
  "InstanceDiffers",
  /** The guest is paused. */
  "GuestPaused",
  /** No second node can be the machine that runs. */
  "NoTargetNode",
  /** The second node would start an earlier QEMU than the one that runs the guest. */
  "LauncherOlder",
  /** The instance on the second node does not start. */
  "TargetNotStarted",
  /** The node that runs the guest cannot have a side of it. */
  "SourceNodeUnfit",
  /** The second node would have an empty disk in place of a read-only one. */
  "DiskNotCopied",
  /** An agent is of a release that cannot migrate guests. */
  "AgentOutdated",
] as const;

/** docs/troubleshooting/conditions.md says what to do about each; a test compares them. */
export const LIVE_PROTECTION_REASONS = [...STAY_REASONS, ...REFUSAL_REASONS] as const;
export type LiveProtectionReason = (typeof LIVE_PROTECTION_REASONS)[number];

export const liveProtectionStatus = struct({
  phase: oneOf(["Preparing", "Disks", "Memory", "Switch", "Moved", "Refused"]).describe(
    "Preparing: the second node is made ready. Disks, Memory: these are copied while the guest runs. Switch: the guest " +
      "stands still and changes its node. Moved: it runs under Twinrun. Refused: it runs as before, unprotected.",
  ),
  sourceNode: shortName().optional().describe("The node on which the guest ran when the migration began."),
  targetNode: shortName().optional().describe("The node to which the guest migrates."),
  attempt: counter().optional().describe("The number of the attempt, from 1; absent before the first one."),
  percent: measure().max(100).optional().describe("How much of disks and memory the second node has, in percent."),
  leftBytes: counter().optional().describe("How many bytes of disks and memory are still to be copied."),
  secondsLeft: counter().optional().describe("How long the rest will take; absent while that is unknown."),
  pauseMs: counter()
    .optional()
    .describe("With Moved: how long the guest stood still, in milliseconds; absent if it could not be measured."),
  neededPauseMs: counter()
    .optional()
    .describe("With MemoryTooBusy: a value of spec.liveProtection.maxPauseMs with which the guest could have moved."),
  reason: oneOf(LIVE_PROTECTION_REASONS)
    .optional()
    .describe("With Refused: why the guest cannot be protected without a restart."),
  message: text(2_048).optional().describe("What is waited for, or why the guest stayed."),
  since: time().optional().describe("When this phase began."),
  instanceUid: text(63).optional().describe("The uid of the VirtualMachineInstance that this is about."),
  generation: counter()
    .optional()
    .describe("With Refused: the metadata.generation that was refused. After a change of the spec it is tried again."),
}).describe("The protection of a VirtualMachine that ran already; absent if the guest was started under protection.");

export type LiveProtectionStatus = z.output<typeof liveProtectionStatus>;
