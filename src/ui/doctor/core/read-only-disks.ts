/**
 * Doctor's warnings about CDs and read-only disks. A disk with pinned content that the other side has imported needs none.
 */
import type { GuestBlocker } from "../../../api/guest-blockers.ts";
import { applyKubevirtDefaults } from "../../../api/kubevirt-defaults.ts";
import { readObjects, readText } from "../../../lib/json-merge.ts";
import { valueOr } from "../../../lib/known.ts";
import { parseNotes } from "../../../cluster/core/objects/guest-notes.ts";
import { isContentPinned, listFetchedDisks } from "../../../cluster/core/objects/fetched-disks.ts";
import { findGuestSpec, type GuestFacts } from "./facts.ts";

const REFETCH =
  "check that its URL is reachable from the VM's namespace; then, while that replica is the standby, delete its DataVolume " +
  "of this disk and its VirtualMachineInstance, and the disk is fetched again";

const PIN =
  "ensure that the content at its URL never changes, or give the source a checksum (http) or an @sha256: digest (registry)";

const listBlankDisks = ({ pair }: GuestFacts): readonly string[] =>
  (pair.tag === "known" ? parseNotes(pair.value)?.blank : undefined) ?? [];

/** Returns the template's blockers that apply to this guest. */
export function evaluateReadOnlyDisks(guest: GuestFacts, blockers: readonly GuestBlocker[]): readonly GuestBlocker[] {
  const { vm, virtualMachine, pair } = guest;
  const spec = applyKubevirtDefaults(findGuestSpec(guest) ?? {});
  const vmSpec = vm.spec?.virtualMachineTemplate?.spec ?? valueOr(virtualMachine, undefined)?.spec;
  const fetched = listFetchedDisks({ spec, dataVolumeTemplates: readObjects(vmSpec, "dataVolumeTemplates") });
  const names = readObjects(spec, "domain", "devices", "disks").map((disk) => readText(disk, "name") ?? "");
  const blank = listBlankDisks(guest);
  const isHidden = pair.tag === "unknown" && vm.status?.guest !== undefined;
  return blockers.flatMap((blocker) => {
    const name = names.find((_, index) => blocker.field.endsWith(`.disks[${index}]`)) ?? "";
    const source = fetched.get(name);
    if (blocker.code !== "DiskIsNotCopied") {
      return [blocker];
    }
    if (source === undefined) {
      return blank.includes(name) ? [blocker] : [];
    }
    if (isHidden) {
      const message = `disk ${name} is empty on the second replica unless it could be fetched there, which its GuestPair records`;
      const remedy = pair.isDenied === true ? "retry as a user with permission to read it" : pair.why;
      return [{ ...blocker, message, remedy }];
    }
    if (blank.includes(name)) {
      const message = `disk ${name} was not fetched for the second replica, where the VM reads zeros from it`;
      return [{ ...blocker, message, remedy: REFETCH }];
    }
    const message = `each replica fetches disk ${name} for itself, so they differ if the content at its address changes`;
    return isContentPinned(source) ? [] : [{ ...blocker, message, remedy: PIN }];
  });
}
