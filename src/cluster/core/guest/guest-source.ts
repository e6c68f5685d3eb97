/** Where a guest's VirtualMachineInstances are made from: the template of the ProtectedVM, or that of a VirtualMachine. */
import { type StalledReason } from "../../../api/conditions.ts";
import { findPresetObstacle } from "../../../api/guest-obstacles.ts";
import { completeInstance } from "../../../api/kubevirt-defaults.ts";
import { isWrittenDisk } from "../../../api/written-disk.ts";
import { present } from "../../../lib/assert.ts";
import { isJson, type Json, mergeJson, readObject, readObjects, readPath, readText } from "../../../lib/json-merge.ts";
import { type VirtualMachine } from "../objects/cluster-objects.ts";
import { listTemplateObstacles, sayRefusal } from "../objects/template-obstacles.ts";
import { isOtherMachine, sayOtherMachine } from "./other-machine.ts";
import { type Observed } from "./plan-types.ts";
import { findNetworkRefusal } from "./guest-networks.ts";

export type GuestSource = {
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  /** The spec of the VirtualMachineInstance, with what KubeVirt adds to it. */
  readonly spec: Json;
  readonly dataVolumeTemplates: readonly Json[];
  /** The VirtualMachine that is adopted. */
  readonly virtualMachine: VirtualMachine | undefined;
};

export type SourceChoice =
  | { readonly tag: "found"; readonly source: GuestSource }
  | { readonly tag: "stalled"; readonly reason: StalledReason; readonly message: string };

export function findSource(observed: Observed): SourceChoice {
  const choice = findAnySource(observed);
  if (choice.tag === "stalled") {
    return choice;
  }
  const { spec, annotations, virtualMachine } = choice.source;
  // Only a guest that is not protected yet is refused for this; a guest that was protected by an earlier version stays protected.
  const preset = observed.pair === undefined ? findPresetObstacle(virtualMachine?.spec ?? {}) : undefined;
  const ofPreset = preset === undefined ? undefined : `${preset.message}; ${preset.remedy}`;
  // The hook and the engine check again what KubeVirt makes of the template.
  const obstacles = listTemplateObstacles({ metadata: { annotations }, spec }, observed.settings.hookMode);
  const obstacle = ofPreset ?? sayRefusal(obstacles) ?? findNetworkRefusal(observed, spec);
  return obstacle === undefined
    ? choice
    : { tag: "stalled", reason: "NotProtectable", message: `the guest cannot be protected: ${obstacle}` };
}

/** Finds the source even if it cannot be protected, which is enough to end a protection. */
export function findAnySource(observed: Observed): SourceChoice {
  const { virtualMachineTemplate: template, virtualMachineRef: ref } = observed.protectedVm.spec;
  return template === undefined ? findVirtualMachine(observed, ref?.name ?? "") : found(template.spec, undefined);
}

const found = (spec: unknown, virtualMachine: VirtualMachine | undefined): SourceChoice => ({
  tag: "found",
  source: readGuestSource(spec, virtualMachine),
});

/** `spec` is that of the VirtualMachine, or of the ProtectedVM's template of one. */
export const readGuestSource = (spec: unknown, virtualMachine: VirtualMachine | undefined): GuestSource => ({
  labels: readTexts(spec, "template", "metadata", "labels"),
  annotations: readTexts(spec, "template", "metadata", "annotations"),
  spec: fixVolumes(completeInstance(readObject(spec, "template", "spec"))),
  dataVolumeTemplates: readObjects(spec, "dataVolumeTemplates"),
  virtualMachine,
});

/** KubeVirt plugs a hotpluggable volume in after the start. A standby's QEMU needs all of its disks from the start. */
function fixVolumes(spec: Json): Json {
  const volumes = readObjects(spec, "volumes").map((volume) => {
    const kind = ["persistentVolumeClaim", "dataVolume"].find(
      (each) => readPath(volume, each, "hotpluggable") === true,
    );
    return kind === undefined ? volume : mergeJson(volume, { [kind]: { hotpluggable: null } });
  });
  return volumes.length === 0 ? spec : { ...spec, volumes };
}

function readTexts(value: unknown, ...path: readonly string[]): Readonly<Record<string, string>> {
  const entries = Object.entries(readObject(value, ...path));
  return Object.fromEntries(entries.filter((entry): entry is [string, string] => typeof entry[1] === "string"));
}

function findVirtualMachine(observed: Observed, name: string): SourceChoice {
  const { virtualMachine, rivals, protectedVm } = observed;
  if (virtualMachine === undefined) {
    const message = `there is no VirtualMachine ${name} in the namespace; make it, or name another in a new ProtectedVM`;
    return { tag: "stalled", reason: "VirtualMachineNotFound", message };
  }
  if (isOtherMachine(observed)) {
    return { tag: "stalled", reason: "VirtualMachineReplaced", message: sayOtherMachine(observed) };
  }
  const earlier = rivals.find((rival) => isEarlier(rival.metadata, protectedVm.metadata));
  if (earlier !== undefined) {
    const message = `${name} is protected by ProtectedVM ${earlier.metadata.name} already; delete one of the two`;
    return { tag: "stalled", reason: "VirtualMachineTaken", message };
  }
  return found(virtualMachine.spec, virtualMachine);
}

type Age = { readonly uid?: string | undefined; readonly creationTimestamp?: string | undefined };

function isEarlier(one: Age, other: Age): boolean {
  const [first, second] = [one.creationTimestamp ?? "", other.creationTimestamp ?? ""];
  return first === second ? (one.uid ?? "") < (other.uid ?? "") : first < second;
}

const isVolumeOnClaim = (volume: Json): boolean =>
  isJson(volume["persistentVolumeClaim"]) || isJson(volume["dataVolume"]);

/** Volumes with a claim behind them: each side has its own. */
export const listClaimVolumes = ({ spec }: GuestSource): readonly Json[] =>
  readObjects(spec, "volumes").filter(isVolumeOnClaim);

/** Writable images that KubeVirt makes in the pod, on each side. */
const POD_IMAGES = ["containerDisk", "emptyDisk"];
/**
 * What KubeVirt makes an ISO image of in the pod, on each side one of its own: names of the VirtualMachineInstance and tokens of
 * its pod are in it. The guest is to find what it had, however it is attached. (Metrics are each side's own; it only reads them.)
 */
const POD_SETTINGS = [
  "cloudInitNoCloud",
  "cloudInitConfigDrive",
  "sysprep",
  "configMap",
  "secret",
  "downwardAPI",
  "serviceAccount",
];

/** Undefined for a volume that has no claim. */
export const claimNameOf = (volume: Json): string | undefined =>
  readText(volume, "persistentVolumeClaim", "claimName") ?? readText(volume, "dataVolume", "name");

type CopiedDisk = { readonly name: string; readonly isOfPod: boolean };

/** The disks that are copied. A CD or read-only disk on a claim is not; see fetched-disks.ts. */
export function listCopiedDisks({ spec }: GuestSource): readonly CopiedDisk[] {
  const volumes = readObjects(spec, "volumes");
  return readObjects(spec, "domain", "devices", "disks").flatMap((disk) => {
    const name = present(readText(disk, "name"), "a disk has a name");
    const volume = volumes.find((each) => readText(each, "name") === name) ?? {};
    const isWritten = isWrittenDisk(disk);
    const isOf = (kinds: readonly string[]): boolean => kinds.some((kind) => isJson(volume[kind]));
    const isOfPod = isOf(POD_SETTINGS) || (isWritten && isOf(POD_IMAGES));
    return isOfPod || (isWritten && isVolumeOnClaim(volume)) ? [{ name, isOfPod }] : [];
  });
}

/** Volumes with a claim behind them that the guest may write to. */
export function listWrittenVolumes(source: GuestSource): readonly Json[] {
  const copied = new Set(listCopiedDisks(source).map(({ name }) => name));
  return listClaimVolumes(source).filter((volume) => copied.has(readText(volume, "name") ?? ""));
}
