/** Source template of a guest's VMIs, from the ProtectedVM or from an adopted VirtualMachine. */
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
  // The hook and the engine also validate the domain that KubeVirt generates.
  const obstacles = listTemplateObstacles({ metadata: { annotations }, spec }, observed.settings.hookMode);
  const obstacle = ofPreset ?? sayRefusal(obstacles) ?? findNetworkRefusal(observed, spec);
  return obstacle === undefined
    ? choice
    : { tag: "stalled", reason: "NotProtectable", message: `the VM cannot be protected: ${obstacle}` };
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
    const message = `there is no VirtualMachine ${name} in the namespace; create it, or reference another one in a new ProtectedVM`;
    return { tag: "stalled", reason: "VirtualMachineNotFound", message };
  }
  if (isOtherMachine(observed)) {
    return { tag: "stalled", reason: "VirtualMachineReplaced", message: sayOtherMachine(observed) };
  }
  const earlier = rivals.find((rival) => isEarlier(rival.metadata, protectedVm.metadata));
  if (earlier !== undefined) {
    const message = `${name} is already protected by ProtectedVM ${earlier.metadata.name}; delete one of the two`;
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

/** Lists the PVC-backed volumes, of which each side has its own copy. */
export const listClaimVolumes = ({ spec }: GuestSource): readonly Json[] =>
  readObjects(spec, "volumes").filter(isVolumeOnClaim);

/** Writable images that KubeVirt creates in the pod, on each side. */
const POD_IMAGES = ["containerDisk", "emptyDisk"];
/**
 * Volumes for which KubeVirt generates an ISO image in each pod. The images contain the VMI's name and the pod's
 * tokens, so they are replicated, however they are attached, to keep their content stable. Downward metrics are
 * read-only and stay per side.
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

/** Lists the replicated disks. PVC-backed CD-ROMs and read-only disks are excluded; see fetched-disks.ts. */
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

/** Lists the writable PVC-backed volumes. */
export function listWrittenVolumes(source: GuestSource): readonly Json[] {
  const copied = new Set(listCopiedDisks(source).map(({ name }) => name));
  return listClaimVolumes(source).filter((volume) => copied.has(readText(volume, "name") ?? ""));
}
