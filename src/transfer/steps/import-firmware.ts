/** Selects the firmware of an import, and carries an OVF's Secure Boot, TPM and firmware state over to the imported VM. */
import { encodePersistentFirmware, readFirmwareSettings, FIRMWARE_CLAIM_BYTES } from "../../api/firmware-settings.ts";
import { type Json, mergeJson, readObject, readPath } from "../../lib/json-merge.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import type { OvfExtra } from "../core/ovf-extras.ts";
import { STATE_CLAIM_LABEL } from "../../cluster/core/objects/persistent-state.ts";
import type { OvfMachine } from "../core/ovf.ts";
import type { DiskTraits } from "../core/disk-traits.ts";
import { parseChoice } from "./guest-hardware.ts";

export type ImportedFirmware = {
  /** Undefined if the template sets it. */
  readonly firmware: "bios" | "efi" | undefined;
  readonly extras: readonly OvfExtra[];
};

type FirmwareChoice = Pick<ImportedFirmware, "firmware"> & { readonly notes: readonly string[] };

const EFI_NOTE =
  "the firmware is UEFI, because the first disk has an EFI system partition and no boot loader for a BIOS";

/** `given` is the flag, and `domain` that of the template. Throws UsageWrong. */
export function chooseFirmware(
  given: string | undefined,
  domain: Json,
  machine: OvfMachine | undefined,
  disks: readonly (DiskTraits | undefined)[],
): FirmwareChoice {
  if (given !== undefined) {
    return { firmware: parseChoice("firmware", given, ["bios", "efi"] as const, "bios"), notes: [] };
  }
  if (Object.keys(readObject(domain, "firmware", "bootloader")).length > 0) {
    return { firmware: undefined, notes: [] };
  }
  if (machine?.isEfi === true) {
    return { firmware: "efi", notes: [] };
  }
  return disks[0]?.needsEfi === true && machine?.isBios !== true
    ? { firmware: "efi", notes: [EFI_NOTE] }
    : { firmware: "bios", notes: machine === undefined ? listBootOrderNotes(disks) : [] };
}

/** A shell's pattern sorts the files by name. This is no refusal, because scripts may set the boot order afterwards. */
function listBootOrderNotes(disks: readonly (DiskTraits | undefined)[]): readonly string[] {
  const index = disks.findIndex((disk) => disk?.mayBoot === true);
  return disks[0]?.mayBoot === false && index > 0
    ? [
        `the VM boots from the first disk, but that has no boot loader, and disk ${index + 1} has one: name the boot disk first`,
      ]
    : [];
}

/** Returns a merge patch for the template's `domain`, whose own settings override the OVF's. */
export function buildImportedFirmware({ firmware, extras }: ImportedFirmware, domain: Json): Json {
  const hasTpm = extras.includes("tpm") && readPath(domain, "devices", "tpm") === undefined;
  const settings = { isEfi: firmware === "efi", hasSecureBoot: extras.includes("secureBoot"), hasTpm };
  if (firmware === "efi" && !extras.some((extra) => ["tpm", "secureBoot", "firmwareState"].includes(extra))) {
    return { firmware: { bootloader: { bios: null, efi: { secureBoot: false } } } };
  }
  const dropsEfi = firmware === "bios" && readFirmwareSettings(domain).isEfi;
  return { ...encodePersistentFirmware(settings), ...(dropsEfi ? { firmware: { bootloader: null } } : {}) };
}

export const asFirmwareClaim = (claim: KubeObject, instance: string): KubeObject & Json => ({
  ...claim,
  metadata: { ...claim.metadata, labels: { [STATE_CLAIM_LABEL]: instance } },
  spec: { ...readObject(claim, "spec"), resources: { requests: { storage: String(FIRMWARE_CLAIM_BYTES) } } },
});

/**
 * Splits a ProtectedVM with a template into a stopped VirtualMachine and a ProtectedVM that adopts it. Firmware state is stored
 * under the name of its instance, and only that of a VirtualMachine is known in advance.
 */
export function splitOffVirtualMachine(vm: KubeObject & Json): readonly KubeObject[] {
  const { name, namespace } = vm.metadata;
  const machine = {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name, namespace },
    spec: { ...readObject(vm, "spec", "virtualMachineTemplate", "spec"), runStrategy: "Halted" },
  };
  const spec = mergeJson(readObject(vm, "spec"), { virtualMachineTemplate: null, virtualMachineRef: { name } });
  const protection = { ...vm, spec };
  return [machine, protection];
}
