/** The names of a new side's objects. A side takes over any volume that has its name, and the first resync overwrites it. */
import { distinctSideName, hasSideSuffix, parseSideSuffix, sideSuffix } from "../../../api/guest-names.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { listClaimVolumes } from "../../../cluster/core/guest/guest-source.ts";
import { readItemName } from "../../../cluster/core/objects/vm-hardware.ts";
import { STATE_VOLUME } from "../../../cluster/core/objects/persistent-state.ts";
import { findRetiredNote, findStoredVolume, listManagedVolumes } from "../../../cluster/core/sides/stored-volumes.ts";
import { mayDestroy } from "./volume-disposal.ts";
import { isSuffixTaken } from "../../../cluster/core/guest/claim-names.ts";

/**
 * Returns a suffix that no volume has that must stay. A previous standby that the primary continues is used again, because
 * its node may have no space for a second one. A detached disk does not count: no side writes to it before it is attached again.
 */
export function chooseSideSuffix(context: GuestContext, view: PairView, node: string): string {
  const { observed, source, identity } = context;
  const [{ hashedNames }] = view.sides;
  const disks = [...listClaimVolumes(source).map(readItemName), STATE_VOLUME];
  const namespaces = [identity.namespace, observed.settings.guestsNamespace];
  const isFree = (suffix: string): boolean => {
    // A user may have removed the label from a volume, in order to keep it.
    const named = namespaces.flatMap((namespace) =>
      disks.flatMap(
        (disk) =>
          findStoredVolume(observed, { namespace, name: distinctSideName(disk, { suffix, hashedNames }) }) ?? [],
      ),
    );
    const managed = listManagedVolumes(observed).filter(({ name }) => hasSideSuffix(name, suffix));
    return (
      !view.sides.some((side) => side.suffix === suffix) &&
      !isSuffixTaken(context, suffix) &&
      [...named, ...managed].every(
        (volume) => findRetiredNote(view, volume)?.reason === "Detached" || mayDestroy(context, view, volume),
      ) &&
      !(view.notes.retired ?? []).some(({ reason, replica }) => reason === "Diverged" && hasSideSuffix(replica, suffix))
    );
  };
  const earlier = (view.notes.retired ?? []).filter((note) => note.node === node);
  const reusable = earlier.flatMap(({ replica }) => parseSideSuffix(replica) ?? []).find(isFree);
  // A node remembers the generation of a released replica under that replica's name, and would report a conflict.
  const seed = node + (observed.previous?.volumeRelease?.id ?? "");
  for (let attempt = 0; ; attempt += 1) {
    const suffix = reusable ?? sideSuffix(identity.uid, attempt === 0 ? seed : `${seed}/${attempt}`);
    if (isFree(suffix)) {
      return suffix;
    }
  }
}
