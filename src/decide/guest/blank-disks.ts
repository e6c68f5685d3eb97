/**
 * What is said of a guest with a CD or read-only disk that is empty on a side (fetch-notes.ts). It keeps its standby, which is better
 * than none, but a takeover would change what it reads there: so it is not called protected, and a person is asked to act.
 */
import { listFetchedDisks } from "../cluster/fetched-disks.ts";
import { sideName } from "../cluster/guest-names.ts";
import { findAnySource } from "./guest-source.ts";
import { type PairView } from "./pair-view.ts";
import { type Observed } from "./plan-vocabulary.ts";

/** Names the empty disks and their nodes; undefined if there is none. */
export function sayBlankDisks({ notes: { blank = [] }, sides }: PairView): string | undefined {
  const nodes = sides.filter(({ isOrigin }) => !isOrigin).map(({ node }) => node);
  return blank.length === 0 ? undefined : `on ${nodes.join(" or ")} the guest reads zeros from ${blank.join(", ")}`;
}

export function adviseBlankDisks(observed: Observed, { notes: { blank = [] }, sides }: PairView): string {
  const choice = findAnySource(observed);
  const fetched = choice.tag === "found" ? [...listFetchedDisks(choice.source).keys()] : [];
  if (blank.every((disk) => fetched.includes(disk))) {
    const volumes = sides
      .filter(({ isOrigin }) => !isOrigin)
      .flatMap(({ mark, vmiName }) => blank.map((disk) => `${vmiName.namespace}/${sideName(disk, mark)}`));
    return (
      `to have it fetched again, see that its address answers there, and delete DataVolume ${volumes.join(", ")} and the ` +
      "VirtualMachineInstance of its side while that side is the standby"
    );
  }
  const change = "remove it from spec.domain.devices.disks and spec.volumes, or give it as a containerDisk";
  return observed.protectedVm.spec.virtualMachineTemplate === undefined
    ? `delete the ProtectedVM, which leaves the VirtualMachine running; ${change}; then protect it again`
    : `export the guest's disks, because deleting the ProtectedVM deletes the guest; in a new ProtectedVM ${change}`;
}
