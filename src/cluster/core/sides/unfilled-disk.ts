/**
 * Disks that a user adds to the spec of a protected VM, or makes writable. Only the origin has the user's claim, or fills a
 * DataVolume from its source. The other side may have an empty volume, which would overwrite that data if the VM booted there.
 */
import { readPath, readText } from "../../../lib/json-merge.ts";
import { claimNameOf, listWritableVolumes } from "../guest/guest-source.ts";
import { type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import { buildResizedSpec } from "../guest/resized-spec.ts";
import { readHardware, readItemName } from "../objects/vm-hardware.ts";
import type { GuestContext } from "../pair/pair-spec.ts";

/** Explains why `side` lacks the initial data of `disk`; undefined once the VM has run with that disk. */
export function findUnfilledDisk(
  { observed, source }: Pick<GuestContext, "observed" | "source">,
  view: PairView,
  side: PairSide,
  disk: string,
): string | undefined {
  const [peer, recorded] = [peerOf(view, side), Object.values(view.notes.claims ?? {})];
  if (!peer.isOrigin || recorded.length === 0 || recorded.some((claims) => Object.hasOwn(claims, disk))) {
    return undefined;
  }
  const volume = listWritableVolumes(source).find((each) => readItemName(each) === disk);
  const claim = volume && claimNameOf(volume);
  const template = source.dataVolumeTemplates.find((each) => readText(each, "metadata", "name") === claim);
  // A disk that only `spec.hardware` adds is empty on both sides.
  const mayHaveData =
    claim !== undefined &&
    readPath(template, "spec", "source", "blank") === undefined &&
    readHardware(buildResizedSpec(observed)).disks.some(({ name }) => name === disk);
  return mayHaveData
    ? `disk ${disk} is new or was read-only, and its data is on ${peer.node}; switch over to that node first`
    : undefined;
}
