/**
 * The list of a VM's disks that are on claims: those of its template or VirtualMachine, and those that `spec.hardware` attaches or
 * adds. The chart's policies/vm-deletion.yaml protects the same claims.
 */
import type { HardwareSpec } from "../../../api/hardware-spec.ts";
import { parsePin } from "../../../api/pinned-machine.ts";
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import type { ClusterObject } from "../objects/cluster-objects.ts";
import { parseNotes, readHeldClaims } from "../objects/guest-notes.ts";
import type { PairLike } from "../objects/pair-summary.ts";
import { readItemName } from "../objects/vm-hardware.ts";
import type { ProtectedVmView } from "../objects/vm-views.ts";
import { claimNameOf, listClaimVolumes, listWritableVolumes, readGuestSource } from "./guest-source.ts";
import { buildResizedSpec } from "./resized-spec.ts";
import type { VmSpec } from "../../../api/kube-types.ts";
import { asText } from "../../../lib/json-merge.ts";

export type VmDisk = {
  readonly name: string;
  /** The claim that the spec names. A replica may have one of its own instead; see side-volumes.ts. */
  readonly claim: string;
  readonly isWritable: boolean;
  /** True if the claim is created from `dataVolumeTemplates`. */
  readonly isGenerated: boolean;
  /** True if the VM has not run with this claim yet: it is new in `spec.hardware`, or in an edit that waits for a restart. */
  readonly isNew: boolean;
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
  const listWith = (hardware: HardwareSpec | undefined, isNew: boolean): readonly VmDisk[] =>
    listSpecDisks(buildResizedSpec(owner, hardware)).map((disk) => ({ ...disk, isNew }));
  const { applied, previous = applied } = (pair && parseNotes(pair)?.resize) ?? {};
  const all = [...listWith(previous, false), ...listWith(applied, true), ...listWith(spec.hardware, true)];
  const running = listRunningDisks(pair, buildResizedSpec(owner, previous));
  const disks = [
    ...all.map((disk) => (running?.some(isSameDisk(disk)) === false ? { ...disk, isNew: true } : disk)),
    ...(running ?? []).map((disk) => ({ ...disk, isNew: false })),
  ];
  return disks.filter((disk) => disk === disks.find(isSameDisk(disk)));
}

/** Only KubeVirt creates claims under the names in `dataVolumeTemplates`. The replicas of a template have names of their own. */
export const namesRealClaim = (protectedVm: VmObjects["protectedVm"], { isGenerated }: VmDisk): boolean =>
  !isGenerated || protectedVm.spec?.virtualMachineTemplate === undefined;

/** True if the replica that used this claim has moved. The spec still names it, but nothing shows what it contains by now. */
export function hasLeftClaim(pair: PairLike | undefined, { name, claim, isNew }: VmDisk): boolean {
  const [notes, sides] = [pair && parseNotes(pair), pair?.spec?.sides ?? []];
  const isUsed = sides.some(
    ({ node, vmi }) => node === notes?.origin || readHeldClaims(notes, vmi.name)?.get(name) === claim,
  );
  return notes !== undefined && !isNew && !isUsed;
}

type SpecDisk = Omit<VmDisk, "isNew">;

const isSameDisk =
  ({ name, claim }: SpecDisk) =>
  (other: SpecDisk): boolean =>
    other.name === name && other.claim === claim;

/** The disks with which the VM was started, whatever its spec names by now. Undefined for a VM that is stopped. */
function listRunningDisks(pair: PairLike | undefined, vmSpec: VmSpec): readonly SpecDisk[] | undefined {
  const { template, hasRun } = parsePin(pair?.metadata.annotations);
  return template !== undefined && hasRun === true ? listSpecDisks({ ...vmSpec, template }) : undefined;
}

export function listSpecDisks(vmSpec: VmSpec | undefined): readonly SpecDisk[] {
  const source = readGuestSource(vmSpec, undefined);
  const writable = listWritableVolumes(source);
  const generated = source.dataVolumeTemplates.map((each) => asText(each.metadata?.name));
  return listClaimVolumes(source).map((volume) => ({
    name: readItemName(volume),
    claim: claimNameOf(volume) ?? "",
    isWritable: writable.includes(volume),
    isGenerated: generated.includes(claimNameOf(volume)),
  }));
}
