/**
 * The list of a VM's disks that are on claims: those of its template or VirtualMachine, and those that `spec.hardware` attaches or
 * adds. The chart's policies/vm-deletion.yaml protects the same claims.
 */
import type { HardwareSpec } from "../../../api/hardware-spec.ts";
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import { readText } from "../../../lib/json-merge.ts";
import type { ClusterObject } from "../objects/cluster-objects.ts";
import { parseNotes } from "../objects/guest-notes.ts";
import type { PairLike } from "../objects/pair-summary.ts";
import { readItemName } from "../objects/vm-hardware.ts";
import type { ProtectedVmView } from "../objects/vm-views.ts";
import { listAttachedClaims } from "./claim-overrides.ts";
import { claimNameOf, listClaimVolumes, listWritableVolumes, readGuestSource } from "./guest-source.ts";
import { buildResizedSpec } from "./resized-spec.ts";

export type VmDisk = {
  readonly name: string;
  /** The claim that the spec names. A replica may have one of its own instead; see side-volumes.ts. */
  readonly claim: string;
  readonly isWritable: boolean;
  /** True if the claim is created from `dataVolumeTemplates`. */
  readonly isGenerated: boolean;
  /**
   * - `used`: the VM has run with it, or has had it from the start.
   * - `attached`: an existing claim, whose data no other replica has until the VM has run with it.
   * - `added`: a new, empty disk, with which the VM has not run yet.
   */
  readonly stage: "used" | "attached" | "added";
};

type VmObjects = {
  readonly protectedVm: Pick<ProtectedVmView, "metadata" | "spec">;
  readonly pair: PairLike | undefined;
  readonly findVirtualMachine: (name: { namespace: string; name: string }) => ClusterObject | undefined;
};

/** A disk is listed from the request to attach it until the VM has run without it. */
export function listVmDisks({ protectedVm, pair, findVirtualMachine }: VmObjects): readonly VmDisk[] {
  const { metadata, spec = {} } = protectedVm;
  const name = virtualMachineNameOf(protectedVm);
  const virtualMachine =
    name === undefined ? undefined : findVirtualMachine({ namespace: metadata.namespace ?? "", name });
  const owner = { protectedVm: { metadata, spec: virtualMachine === undefined ? spec : {} }, virtualMachine };
  const listWith = (overrides: HardwareSpec | undefined, isUsed: boolean): readonly VmDisk[] => {
    const attached = listAttachedClaims(overrides).map(({ claim }) => claim);
    return listSpecDisks(buildResizedSpec(owner, overrides)).map((disk) => ({
      ...disk,
      stage: isUsed ? "used" : attached.includes(disk.claim) ? "attached" : "added",
    }));
  };
  const { applied, previous = applied } = (pair && parseNotes(pair)?.resize) ?? {};
  const all = [...listWith(previous, true), ...listWith(applied, false), ...listWith(spec.hardware, false)];
  return all.filter((disk) => disk === all.find((each) => each.name === disk.name && each.claim === disk.claim));
}

/** `vmSpec` is that of a VirtualMachine, or of a template of one. */
export function listSpecDisks(vmSpec: unknown): readonly Omit<VmDisk, "stage">[] {
  const source = readGuestSource(vmSpec, undefined);
  const writable = listWritableVolumes(source);
  const generated = source.dataVolumeTemplates.map((each) => readText(each, "metadata", "name"));
  return listClaimVolumes(source).map((volume) => ({
    name: readItemName(volume),
    claim: claimNameOf(volume) ?? "",
    isWritable: writable.includes(volume),
    isGenerated: generated.includes(claimNameOf(volume)),
  }));
}
