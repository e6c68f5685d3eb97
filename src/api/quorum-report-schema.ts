/** The report on the quorum in the operator's Lease; see cluster/core/objects/quorum-report.ts. */
import { z } from "zod";
import { parseJsonObject } from "../lib/json-merge.ts";

const quorumMember = z.object({
  component: z.string(),
  node: z.string().optional(),
  isReady: z.boolean(),
  /** The kind of a quorum server's store, without its address. */
  store: z.string().optional(),
});

const quorumReport = z.object({
  /** The annotation outlasts the operator that wrote it, so it counts only for this holder of the Lease. */
  holder: z.string(),
  members: z.array(quorumMember),
  pairStore: z.object({ reason: z.string(), message: z.string() }).optional(),
});

export type QuorumMember = z.output<typeof quorumMember>;
export type QuorumReport = z.output<typeof quorumReport>;

export function parseQuorumReport(text: string | undefined, holder: string | undefined): QuorumReport | undefined {
  const report = quorumReport.safeParse(parseJsonObject(text)).data;
  return report?.holder === holder ? report : undefined;
}
