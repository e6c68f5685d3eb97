/** Doctor's list of what blocks a rollback to the previous release. docs/reference/data-formats.md has the reason for each. */
import { formatDisputeCommands } from "../../../api/remedies.ts";
import { isInDispute } from "../../core/content-text.ts";
import type { GuestFacts } from "./facts.ts";
import type { Finding, FindingGroup } from "./findings.ts";

/** The checks below are those for this release. A test fails when a later one has become the previous release. */
export const ROLLBACK_RELEASE = "0.4.0";

/** These are notes, because they harm nothing in this release. Empty if nothing blocks a rollback. */
export function checkRollback(guests: readonly GuestFacts[]): readonly FindingGroup[] {
  const findings = guests
    .filter(({ vm }) => isInDispute(vm))
    .map(({ vm: { metadata } }): Finding => {
      const { namespace = "default", name } = metadata;
      return {
        level: "note",
        check: "RollbackBlocked",
        message: `${namespace}/${name} has replicas that differ, and ${ROLLBACK_RELEASE} would overwrite the standby`,
        remedy: `decide before a rollback: ${formatDisputeCommands(metadata)}`,
      };
    });
  return findings.length === 0 ? [] : [{ subject: `Rollback to ${ROLLBACK_RELEASE}`, findings }];
}
