/**
 * Collision avoidance for the names of a replica's objects, which consist of a shortened name and a short suffix
 * (api/guest-names.ts). A name changes only if it would collide, so existing objects retain theirs.
 */
import { listCollidingNames, sideName, sideSuffix } from "../../../api/guest-names.ts";
import { GUEST_LABEL } from "../../../api/vmi-contract.ts";
import { readItemName } from "../objects/vm-hardware.ts";
import { claimNameOf, type GuestSource, listClaimVolumes } from "./guest-source.ts";
import type { Observed } from "./plan-types.ts";
import type { GuestIdentity } from "./replica-template.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";
import type { VmSpec } from "../../../api/kube-types.ts";
import { asObjects } from "../../../lib/json-merge.ts";

/**
 * Lists the disks whose shortened name is that of an older disk. They are recorded in the notes, because the claim has to retain its
 * name when the older disk is removed.
 */
export function listHashedDisks(
  { protectedVm: { spec }, virtualMachine }: Observed<"protectedVm" | "virtualMachine">,
  { hashedDisks = [], retired = [], resize }: GuestNotes,
): GuestNotes["hashedDisks"] {
  const vmSpec: VmSpec | undefined = virtualMachine?.spec ?? spec.virtualMachineTemplate?.spec;
  const declared = asObjects(vmSpec?.template?.spec?.volumes)
    .filter((volume) => claimNameOf(volume) !== undefined)
    .map(readItemName);
  // The record of a volume that was found without its disk has only the shortened name.
  const detached = retired.map(({ disk }) => disk).filter((disk) => sideName(disk, "") !== `${disk}-`);
  const [applied = [], requested = []] = [resize?.applied, spec.hardware].map((each) =>
    each?.disks?.map(({ name }) => name),
  );
  const byAge = [...declared, ...applied, ...detached, ...requested].filter((disk) => !hashedDisks.includes(disk));
  const all = [...hashedDisks, ...listCollidingNames(byAge)];
  return all.length === 0 ? undefined : all;
}

type NamedGuest = { readonly observed: Observed; readonly source: GuestSource; readonly identity: GuestIdentity };

/** True if another VM has a VMI or a volume that would have this VM's name. A suffix has only 24 bits. */
export function isSuffixTaken({ observed, source, identity }: NamedGuest, suffix: string): boolean {
  const nameOf = (name: string) => ({ namespace: identity.namespace, name: sideName(name, suffix) });
  const volumes = listClaimVolumes(source).map(readItemName).map(nameOf);
  const objects = [
    observed.findVmi(nameOf(identity.name)),
    ...volumes.map((name) => observed.findDataVolume(name) ?? observed.findClaim(name)),
  ];
  return objects.some((object) => (object?.metadata.labels?.[GUEST_LABEL] ?? identity.guest) !== identity.guest);
}

/** The suffix of a replica of a new pair. */
export function chooseFirstSuffix(guest: NamedGuest, node: string): string {
  for (let attempt = 0; ; attempt += 1) {
    const suffix = sideSuffix(guest.identity.uid, attempt === 0 ? node : `${node}/${attempt}`);
    if (!isSuffixTaken(guest, suffix)) {
      return suffix;
    }
  }
}
