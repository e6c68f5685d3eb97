/**
 * Stable VM identity. A VM's id is the uid of its first ProtectedVM; its names, MAC addresses and firmware UUID derive
 * from it. A restore from a backup assigns new uids, so the GuestPair stores the id, with the namespace and name of its ProtectedVM.
 *
 * The GuestPair decides, because tenants cannot write it, and because a manifest may come from Git without an id or be a copy.
 */
import { guestNameOf, hasSideSuffix, sideSuffix } from "../../../api/guest-names.ts";
import type { GuestPair } from "../../../api/guest-pair.ts";
import type { ObjectMeta } from "../../../api/object-meta.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import type { ClusterObject } from "./cluster-objects.ts";
import { parseNotes } from "./guest-notes.ts";

/** On a ProtectedVM: `NAMESPACE/NAME/ID`. It shows that the object was restored when its GuestPair has not arrived yet. */
export const ID_ANNOTATION = "twinrun.dev/id";

/** On a ProtectedVM: what a restore needs of its GuestPair; see operator/core/restore/replica-summary.ts. */
export const SUMMARY_ANNOTATION = "twinrun.dev/replicas";

export const encodeId = ({ namespace = "", name }: ObjectMeta, id: string): string => `${namespace}/${name}/${id}`;

/** Undefined in a manifest that was copied under another name: that is a new VM. */
export function readAnnotatedId({ name, annotations }: ObjectMeta): string | undefined {
  const [, annotatedName, id] = annotations?.[ID_ANNOTATION]?.split("/") ?? [];
  return annotatedName === name ? id : undefined;
}

/** The guest name of a VM that this very object creates. */
export const newGuestName = ({ name, uid = "" }: ObjectMeta): string => guestNameOf(name, uid);

/** True if the operator created `object` for a ProtectedVM with this namespace and name. */
export const isCreatedFor = (object: Pick<ClusterObject, "metadata">, { namespace = "", name }: ObjectMeta): boolean =>
  object.metadata.annotations?.[vmiAnnotations.protectedVm] === `${namespace}/${name}`;

/** The GuestPair belongs to an earlier ProtectedVM of this name, and the present one has not resumed it yet. */
export const awaitsResume = (pair: GuestPair, vm: ObjectMeta): boolean =>
  isCreatedFor(pair, vm) && pair.metadata.name !== newGuestName(vm) && parseNotes(pair)?.resumedBy !== vm.uid;

/** `pairs` are those that were created for the ProtectedVM's namespace and name. Undefined if the choice is ambiguous. */
export function choosePair<Pair extends GuestPair>(pairs: readonly Pair[], vm: ObjectMeta): Pair | undefined {
  return pairs.find((pair) => !awaitsResume(pair, vm)) ?? (pairs.length === 1 ? pairs[0] : undefined);
}

/** Undefined if the GuestPair is from a release that stored no id, and no candidate matches its names. */
export function findVmId(pair: GuestPair | undefined, vm: ObjectMeta): string | undefined {
  if (pair === undefined || pair.metadata.name === newGuestName(vm)) {
    return vm.uid;
  }
  const { guest, sides, recovery } = pair.spec;
  const matches = (id = ""): boolean =>
    guestNameOf(vm.name, id) === guest && sides.some(({ node, vmi }) => hasSideSuffix(vmi.name, sideSuffix(id, node)));
  return parseNotes(pair)?.id ?? [recovery?.guest.uid, readAnnotatedId(vm)].find(matches);
}

/** The vault knows an adopted VM by the uid that its VirtualMachine had before the first restore. */
export function findRestoredSeries(pair: GuestPair | undefined, vm: ObjectMeta): string | undefined {
  if (pair === undefined) {
    return undefined;
  }
  const { series, virtualMachineUid } = parseNotes(pair) ?? {};
  return series ?? (awaitsResume(pair, vm) ? (virtualMachineUid ?? pair.spec.recovery?.guest.uid) : undefined);
}
