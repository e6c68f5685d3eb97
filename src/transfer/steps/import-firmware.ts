/** Carries an OVF's Secure Boot, TPM and firmware state over to the imported VM. */
import { encodePersistentFirmware, readFirmwareSettings, FIRMWARE_CLAIM_BYTES } from "../../api/firmware-settings.ts";
import { type Json, mergeJson, readObject, readPath } from "../../lib/json-merge.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import type { OvfExtra } from "../core/ovf-extras.ts";
import { STATE_CLAIM_LABEL } from "../../cluster/core/objects/persistent-state.ts";

export type ImportedFirmware = {
  /** Undefined if the template sets it. */
  readonly firmware: "bios" | "efi" | undefined;
  readonly extras: readonly OvfExtra[];
};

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
