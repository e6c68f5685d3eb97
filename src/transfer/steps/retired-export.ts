/** Selects retired volumes for an export, and checks that nothing used them while they were read. */
import { applyKubevirtDefaults } from "../../api/kubevirt-defaults.ts";
import type { RetiredVolume } from "../../api/retired-volumes.ts";
import {
  findRetired,
  formatUnknownRetired,
  listRetired,
  listRetiredWith,
} from "../../cluster/core/objects/retired-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { STATE_VOLUME } from "../../cluster/core/objects/persistent-state.ts";
import { CliFailure, usageError } from "../../lib/cli-failure.ts";
import { FIRMWARE_DISK } from "../../lib/firmware-image.ts";
import { type Json, readObject, readObjects, readText } from "../../lib/json-merge.ts";
import { byBootOrder, type GuestDisk } from "./export-plan.ts";

/** One volume, or for an OVA all that were retired with it: disks in boot order, then the firmware state. */
export function chooseRetiredVolumes(
  vm: ProtectedVmView,
  machine: Json,
  claim: string,
  isOva: boolean,
): readonly RetiredVolume[] {
  const volume = findRetired(vm, claim);
  if (volume === undefined) {
    throw usageError(formatUnknownRetired(vm, claim));
  }
  if (!isOva && volume.disk === STATE_VOLUME) {
    throw usageError(`${claim} has the firmware state, not a disk: export an OVA, which includes it`);
  }
  return isOva ? orderForOva(listRetiredWith(vm, volume), machine) : [volume];
}

function orderForOva(volumes: readonly RetiredVolume[], machine: Json): readonly RetiredVolume[] {
  const instance = applyKubevirtDefaults(readObject(machine, "template", "spec"));
  const attached = readObjects(instance, "domain", "devices", "disks").toSorted(byBootOrder);
  const indexOf = ({ disk }: RetiredVolume): number => attached.findIndex((each) => readText(each, "name") === disk);
  const rank = (volume: RetiredVolume): number => (indexOf(volume) < 0 ? attached.length : indexOf(volume));
  const disks = volumes
    .filter((volume) => volume.disk !== STATE_VOLUME && attached[indexOf(volume)]?.["cdrom"] === undefined)
    .toSorted((one, other) => rank(one) - rank(other));
  if (disks.length === 0) {
    throw new CliFailure("Refused", "an OVA needs a disk, and none is retired with this volume");
  }
  return [...disks, ...volumes.filter(({ disk }) => disk === STATE_VOLUME)];
}

/** Parts of such a volume can still be salvaged, so its export is not refused. */
export const listContentWarnings = (volumes: readonly RetiredVolume[]): readonly string[] =>
  volumes
    .filter(({ content }) => content?.state !== "Consistent")
    .map(
      ({ claim, content }) => `the content of ${claim} is ${content?.state ?? "Unknown"}: its image may be unusable`,
    );

export const toGuestDisk = ({ disk, namespace, claim }: RetiredVolume): GuestDisk => ({
  disk: disk === STATE_VOLUME ? FIRMWARE_DISK : disk,
  namespace,
  claim,
});

/** Throws Refused if a volume was released, attached or selected as the owner's, even if it is retired again. */
export function assertStillRetired(now: ProtectedVmView, volumes: readonly RetiredVolume[]): void {
  const changed = volumes.find(
    ({ uid, since }) => !listRetired(now).some((each) => each.uid === uid && each.since === since),
  );
  if (changed !== undefined) {
    throw new CliFailure("Refused", `${changed.claim} was released or used again while it was read`);
  }
}
