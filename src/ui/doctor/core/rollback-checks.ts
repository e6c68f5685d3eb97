/** Doctor's list of what blocks a rollback to the previous release. docs/reference/data-formats.md has the reason for each. */
import { formatDisputeCommands } from "../../../api/remedies.ts";
import { isInDispute } from "../../core/content-text.ts";
import type { GuestFacts } from "./facts.ts";
import type { Finding, FindingGroup } from "./findings.ts";

/** The checks below are those for this release. A test fails when a later one has become the previous release. */
export const ROLLBACK_RELEASE = "0.4.0";
const NAMES_MAX = 5;

/** These are notes, because they harm nothing in this release. Empty if nothing blocks a rollback. */
export function checkRollback(guests: readonly GuestFacts[]): readonly FindingGroup[] {
  const disputes = guests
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
  const findings = [...disputes, ...checkCdDrives(guests)];
  return findings.length === 0 ? [] : [{ subject: `Rollback to ${ROLLBACK_RELEASE}`, findings }];
}

/** One note for all, because every VM of a new installation has the drive. */
function checkCdDrives(guests: readonly GuestFacts[]): readonly Finding[] {
  const names = guests
    .filter(({ vm }) => vm.status?.hardware?.cdDrive !== undefined)
    .map(({ vm: { metadata } }) => `${metadata.namespace ?? "default"}/${metadata.name}`);
  const listed =
    names.length > NAMES_MAX ? [...names.slice(0, NAMES_MAX), `and ${names.length - NAMES_MAX} more`] : names;
  const message = `${ROLLBACK_RELEASE} would give no CD drive to a new standby of ${listed.join(", ")}`;
  const remedy = "only before a rollback: set spec.hardware.cdDrive.state to Absent, and restart each VM";
  return names.length === 0 ? [] : [{ level: "note", check: "RollbackBlocked", message, remedy }];
}
