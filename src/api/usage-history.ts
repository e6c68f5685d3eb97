/**
 * UsageHistory: a day of resource usage of the ProtectedVM with the same name.
 *
 * It is a separate object because a ProtectedVM's status is written every ten seconds and sent to every watcher.
 */
import type { z } from "zod";
import { ageColumn, type CustomResource } from "./custom-resource.ts";
import { atomicList, counter, measurement, struct, text, time } from "./fields.ts";

/** A day has 288 intervals. The rest is for the shorter ones after a boot or a failover. */
export const USAGE_SAMPLES_MAX = 360;

const sample = struct({
  at: time().describe("The end of the interval."),
  seconds: counter().describe("The length of the interval."),
  cpuPercent: measurement().optional().describe("The average load of all vCPUs, from 0 to 100."),
  memoryMiB: counter()
    .optional()
    .describe("The memory in use, without reclaimable caches. Absent unless the VM's balloon driver reports it."),
  iops: measurement().optional().describe("Disk requests per second."),
  packets: measurement().optional().describe("Network packets sent per second."),
  p50Ms: measurement().optional().describe("The median added latency, averaged over the interval."),
  p99Ms: measurement().optional().describe("The highest sampled 99th percentile of the added latency."),
});

export type UsageSample = z.output<typeof sample>;

export const usageHistoryResource: CustomResource = {
  kind: "UsageHistory",
  plural: "usagehistories",
  shortNames: ["vmusage"],
  categories: ["twinrun-metrics"],
  scope: "Namespaced",
  description: "A day of resource usage of the ProtectedVM with the same name. The operator writes it.",
  spec: struct({ protectedVmUid: text(253).describe("The UID of the ProtectedVM.") }).describe("The measured VM."),
  status: struct({
    samples: atomicList(sample, { max: USAGE_SAMPLES_MAX })
      .optional()
      .describe("Intervals of up to five minutes, the oldest first. Time that was not measured has none."),
  }).describe("The recorded usage."),
  columns: [ageColumn],
};
