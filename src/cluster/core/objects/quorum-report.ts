/**
 * The state of the quorum, for users who may not list Twinrun's pods. The leading operator writes it with each renewal of its Lease,
 * which they may read. So it is as recent as the Lease, and has nothing secret.
 */
import { isTrue } from "../../../api/conditions.ts";
import type { QuorumMember } from "../../../api/quorum-report-schema.ts";
import { isTerminating } from "./cluster-objects.ts";
import type { PodView } from "./pod-views.ts";
import { componentOf } from "./workloads.ts";

export const QUORUM_REPORT_ANNOTATION = "twinrun.dev/quorum";
export const QUORUM_COMPONENTS = ["etcd", "quorum", "pair-store"];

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
