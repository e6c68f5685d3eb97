/** Protection of a VirtualMachine that runs, without a restart, as it stands in GuestPairs and ProtectedVMs. */
import { z } from "zod";
import { counter, measure, oneOf, shortName, struct, text, wholeNumber } from "./fields.ts";

/** QEMU's own default for the pause of a live migration. */
export const MAX_PAUSE_MS_DEFAULT = 300;
/** The longest description of a running machine (running-machine.ts), in characters. */
export const RUNNING_MACHINE_TEXT_MAX = 32_768;

export const maxPauseMs = wholeNumber(10, 60_000)
  .default(MAX_PAUSE_MS_DEFAULT)
  .describe(
    "The guest is stopped for the switch once the rest of its memory can be sent in this many milliseconds. A guest " +
      "that changes much memory needs more.",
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
  reason: oneOf([
    "CalledOff",
    "SourceNotFound",
    "OwnedElsewhere",
    "MigrationBlocked",
    "MachineDiffers",
    "MemoryTooBusy",
    "DisksTooBusy",
    "TargetLost",
    "Interrupted",
  ])
    .optional()
    .describe("Why the guest stayed in its ordinary instance."),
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
