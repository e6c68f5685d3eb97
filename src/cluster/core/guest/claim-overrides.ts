/** The existing claims that overrides of `spec.hardware` attach as disks or CDs; see pair/claim-holder.ts. */
import type { HardwareSpec } from "../../../api/hardware-spec.ts";
import { readHardware, type VmHardware } from "../objects/vm-hardware.ts";
import type { PairView } from "./pair-view.ts";
import type { Observed } from "./plan-types.ts";
import { buildResizedSpec } from "./resized-spec.ts";

export type AttachedClaim = { readonly disk: string; readonly claim: string; readonly isCdrom: boolean };

export const listAttachedClaims = ({ disks = [] }: HardwareSpec = {}): readonly AttachedClaim[] =>
  disks.flatMap(({ name, claimName, cdrom = false, state }) =>
    claimName === undefined || state === "Absent" ? [] : [{ disk: name, claim: claimName, isCdrom: cdrom }],
  );

/** The disk as the VM has it with these overrides. */
export const findResizedDisk = (
  observed: Observed,
  overrides: HardwareSpec | undefined,
  disk: string,
): VmHardware["disks"][number] | undefined =>
  readHardware(buildResizedSpec(observed, overrides)).disks.find(({ name }) => name === disk);

/** The claims that the overrides `to` attach, and that the VM lacks with the overrides `from`. */
export const listAddedClaims = (
  observed: Observed,
  from: HardwareSpec | undefined,
  to: HardwareSpec | undefined,
): readonly AttachedClaim[] =>
  listAttachedClaims(to).filter(
    ({ disk, claim }) =>
      findResizedDisk(observed, from, disk)?.claim !== claim && findResizedDisk(observed, to, disk)?.claim === claim,
  );

/** The claims of `overrides` with which the VM has not run, so that only the holder has their data. */
export const listUncopiedClaims = (
  observed: Observed,
  { notes: { resize } }: PairView,
  overrides: HardwareSpec | undefined,
): readonly AttachedClaim[] => listAddedClaims(observed, resize?.previous ?? resize?.applied, overrides);
