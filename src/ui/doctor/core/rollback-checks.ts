/** Doctor's list of what blocks a rollback to the previous release. docs/reference/data-formats.md has the reason for each. */
import { parsePin } from "../../../api/pinned-machine.ts";
import { formatResizeCommand, formatUnprotectCommand } from "../../../api/remedies.ts";
import { hasShutdownRequest } from "../../../api/site-shutdown.ts";
import { isOperationActive } from "../../../api/snapshot-request.ts";
import { parseNotes } from "../../../cluster/core/objects/guest-notes.ts";
import { isAdopted } from "../../../cluster/core/objects/vm-views.ts";
import { valueOr } from "../../../lib/known.ts";
import type { GuestFacts } from "./facts.ts";
import type { Finding, FindingGroup } from "./findings.ts";

/** The checks below are those for this release. A test fails when a later one has become the previous release. */
export const ROLLBACK_RELEASE = "0.3.0";

type Blocker = { readonly message: string; readonly remedy: string };

/** These are notes, because they harm nothing in this release. Empty if nothing blocks a rollback. */
export function checkRollback(guests: readonly GuestFacts[]): readonly FindingGroup[] {
  const findings = guests.flatMap((guest) => {
    const { namespace = "default", name } = guest.vm.metadata;
    return [findLeftVolumes, findAttachedClaims, findFailedEdit, findRestoreToClaim, findSiteShutdown]
      .flatMap((find) => find(guest) ?? [])
      .map(({ message, remedy }): Finding => ({
        level: "note",
        check: "RollbackBlocked",
        message: `${namespace}/${name} ${message}`,
        remedy: `before a rollback, ${remedy}`,
      }));
  });
  return findings.length === 0 ? [] : [{ subject: `Rollback to ${ROLLBACK_RELEASE}`, findings }];
}

function findLeftVolumes({ vm }: GuestFacts): Blocker | undefined {
  return isAdopted(vm) && vm.status?.originNode === ""
    ? {
        message: `has left its VirtualMachine's volumes, and ${ROLLBACK_RELEASE} cannot end its protection with the current disks`,
        remedy: `give the VirtualMachine those disks: ${formatUnprotectCommand(vm.metadata, "--restart")}`,
      }
    : undefined;
}

/** A disk that the spec has detached stays in the VM until its restart. */
function findAttachedClaims({ vm, pair }: GuestFacts): Blocker | undefined {
  const found = valueOr(pair, undefined);
  const applied = found && parseNotes(found)?.resize?.applied;
  const disks = [vm.spec?.hardware, applied]
    .flatMap((hardware) => hardware?.disks ?? [])
    .filter(({ claimName, state }) => claimName !== undefined && state !== "Absent");
  const names = [...new Set(disks.map(({ name }) => name))].join(",");
  return names === ""
    ? undefined
    : {
        message: `has attached claims or CDs, which ${ROLLBACK_RELEASE} does not know`,
        remedy: `detach them: ${formatResizeCommand(vm.metadata, `--remove-disk ${names} --restart now`)}`,
      };
}

/** The status does not tell a failed edit from a failed resize, so it counts only for users who cannot read the GuestPair. */
function findFailedEdit({ vm, pair }: GuestFacts): Blocker | undefined {
  const hasFailed =
    pair.tag === "known"
      ? parsePin(pair.value.metadata.annotations).fallback?.failure !== undefined
      : vm.spec?.virtualMachineTemplate !== undefined && vm.status?.hardware?.phase === "RolledBack";
  return hasFailed
    ? {
        message: `has an edit that failed, which ${ROLLBACK_RELEASE} would give to new replicas`,
        remedy: "correct or revert the edit",
      }
    : undefined;
}

function findRestoreToClaim({ vm }: GuestFacts): Blocker | undefined {
  const request = vm.status?.snapshots?.request;
  return request?.action === "Copy" && isOperationActive(request)
    ? { message: `is restoring a disk into a claim, which ${ROLLBACK_RELEASE} ignores`, remedy: "wait until that ends" }
    : undefined;
}

function findSiteShutdown({ vm }: GuestFacts): Blocker | undefined {
  return hasShutdownRequest(vm)
    ? {
        message: `is stopped until its servers reboot, and ${ROLLBACK_RELEASE} would start it`,
        remedy: "end the shutdown: kubectl twinrun start --all --all-namespaces",
      }
    : undefined;
}
