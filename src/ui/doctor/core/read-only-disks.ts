/**
 * Doctor's warnings about CDs and read-only disks. A disk with pinned content that the other side has imported needs none.
 */
import { type GuestObstacle } from "../../../api/guest-obstacles.ts";
import { completeInstance } from "../../../api/kubevirt-defaults.ts";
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
export function judgeReadOnlyDisks(guest: GuestFacts, obstacles: readonly GuestObstacle[]): readonly GuestObstacle[] {
  const { vm, virtualMachine, pair } = guest;
  const spec = completeInstance(findGuestSpec(guest) ?? {});
  const machine = vm.spec?.virtualMachineTemplate?.spec ?? valueOr(virtualMachine, undefined)?.spec;
  const fetched = listFetchedDisks({ spec, dataVolumeTemplates: readObjects(machine, "dataVolumeTemplates") });
  const names = readObjects(spec, "domain", "devices", "disks").map((disk) => readText(disk, "name") ?? "");
  const blank = listBlankDisks(guest);
  const isHidden = pair.tag === "unknown" && vm.status?.guest !== undefined;
  return obstacles.flatMap((obstacle) => {
    const name = names.find((_, index) => obstacle.field.endsWith(`.disks[${index}]`)) ?? "";
    const source = fetched.get(name);
    if (obstacle.code !== "DiskIsNotCopied" || source === undefined) {
      return [obstacle];
    }
    if (isHidden) {
      const message = `disk ${name} is empty on the second replica unless it could be fetched there, which its GuestPair records`;
      return [{ ...obstacle, message, remedy: "retry as a user with permission to read it" }];
    }
    if (blank.includes(name)) {
      const message = `disk ${name} was not fetched for the second replica, where the VM reads zeros from it`;
      return [{ ...obstacle, message, remedy: REFETCH }];
    }
    const message = `each replica fetches disk ${name} for itself, so they differ if the content at its address changes`;
    return isContentPinned(source) ? [] : [{ ...obstacle, message, remedy: PIN }];
  });
}
