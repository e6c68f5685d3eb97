/** The record of a VM's last failover, and the pause that it caused. */
import type { z } from "zod";
import { counter, struct, text, time } from "./fields.ts";

/** The two consecutive parts of the pause. */
export const failoverTimes = {
  detectionMs: counter()
    .optional()
    .describe(
      "The time from the last contact with the primary until the failover began, in milliseconds; absent if it was not measured.",
    ),
  durationMs: counter()
    .optional()
    .describe(
      "How long the VM was paused after the failover began, in milliseconds; absent if it was not measured. " +
        "Add detectionMs for the whole pause.",
    ),
};

export const lastFailoverStatus = struct({
  cause: text(1_024).describe("What had failed, as seen by the replica that took over."),
  at: time().describe("When the VM resumed."),
  ...failoverTimes,
  epoch: counter().describe("The checkpoint from which the VM resumed."),
});

type FailoverTimes = Pick<z.output<typeof lastFailoverStatus>, keyof typeof failoverTimes>;

/** Formats the whole pause. Releases up to 0.3.0 did not measure the detection, so their number is only a lower bound. */
export function formatFailoverPause({ detectionMs, durationMs }: FailoverTimes = {}): string | undefined {
  if (durationMs === undefined) {
    return undefined;
  }
  return detectionMs === undefined ? `over ${durationMs} ms` : `${detectionMs + durationMs} ms`;
}
