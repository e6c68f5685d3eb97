/**
 * The state of the quorum, for users who may not list Twinrun's pods. The leading operator writes it with each renewal of its Lease,
 * which they may read. So it is as recent as the Lease, and has nothing secret.
 */
import { z } from "zod";
import { isTrue } from "../../../api/conditions.ts";
import { parseJsonObject } from "../../../lib/json-merge.ts";
import { isTerminating } from "./cluster-objects.ts";
import type { PodView } from "./pod-views.ts";
import { componentOf } from "./workloads.ts";

export const QUORUM_REPORT_ANNOTATION = "twinrun.dev/quorum";
export const QUORUM_COMPONENTS = ["etcd", "quorum", "pair-store"];

const quorumMember = z.object({
  component: z.string(),
  node: z.string().optional(),
  isReady: z.boolean(),
  /** The kind of a quorum server's store, without its address. */
  store: z.string().optional(),
});

const quorumReport = z.object({
  /** An operator of an earlier release leaves the annotation in place, so it counts only for this holder of the Lease. */
  holder: z.string(),
  members: z.array(quorumMember),
  pairStore: z.object({ reason: z.string(), message: z.string() }).optional(),
});

export type QuorumMember = z.output<typeof quorumMember>;
export type QuorumReport = z.output<typeof quorumReport>;

export const listQuorumMembers = (pods: readonly PodView[]): QuorumMember[] =>
  pods
    .map((pod) => ({
      component: componentOf(pod) ?? "",
      node: pod.spec?.nodeName,
      isReady: isTrue(pod.status?.conditions, "Ready") && !isTerminating(pod),
      store: pod.spec?.containers
        ?.flatMap(({ args = [] }) => args)
        .flatMap((arg) => /^--store=([a-z]+)/.exec(arg)?.[1] ?? [])[0],
    }))
    .filter(({ component }) => QUORUM_COMPONENTS.includes(component));

export function parseQuorumReport(text: string | undefined, holder: string | undefined): QuorumReport | undefined {
  const report = quorumReport.safeParse(parseJsonObject(text)).data;
  return report?.holder === holder ? report : undefined;
}
