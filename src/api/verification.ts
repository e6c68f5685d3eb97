/** The result of verifying a standby against its primary, in the status of GuestPairs and ProtectedVMs. */
import { z } from "zod";
import { counter, measurement, struct, text, time } from "./fields.ts";

const asked = text(253)
  .optional()
  .describe(
    "The value of the annotation twinrun.dev/verify that asked for the comparison; absent if the schedule did.",
  );

export const verification = struct({
  percent: measurement()
    .max(100)
    .optional()
    .describe("The progress of the comparison under way, in percent; absent while there is none."),
  isRequired: z
    .boolean()
    .optional()
    .describe(
      "True while the standby may be stale, as after an upgrade from 0.3.0. Switchovers wait for its comparison.",
    ),
  last: struct({
    at: time().describe("When the comparison ended."),
    epoch: counter().describe("The newest checkpoint that was compared."),
    comparedBytes: counter().describe(
      "How many bytes of memory and disks were compared; of the disks alone if the standby has no memory of the VM.",
    ),
    differingBytes: counter().describe("How many bytes differed at the standby."),
    leftBytes: counter().describe(
      "How many of these bytes still differ. Memory is copied again, but disk data is not.",
    ),
    unknownBytes: counter().describe("How many bytes could not be compared, because the VM wrote there all the time."),
    isLoadChecked: z
      .boolean()
      .optional()
      .describe(
        "True if the standby's QEMU was shown to load the VM's device state. A HighAvailability standby has none.",
      ),
    asked,
  })
    .optional()
    .describe("The last comparison that was completed."),
  refusal: struct({
    at: time().describe("When the comparison was refused or aborted."),
    message: text(1_024).describe("Why, with the fix."),
    asked,
  })
    .optional()
    .describe("The last comparison that was refused or not completed, if that was later than the last completed one."),
});

export type VerificationStatus = z.output<typeof verification>;
