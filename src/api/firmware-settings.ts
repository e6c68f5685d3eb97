/** Reads and writes the Secure Boot and TPM settings in the `domain` of a VirtualMachineInstance. */
import { isJson, type Json } from "../lib/json-merge.ts";
import type { InstanceDomain } from "./kube-types.ts";

/** The size of a claim for restored firmware state. That needs 1 MiB, but XFS needs 300. */
export const FIRMWARE_CLAIM_BYTES = 512 * 2 ** 20;

export type FirmwareSettings = { readonly isEfi: boolean; readonly hasSecureBoot: boolean; readonly hasTpm: boolean };

/** KubeVirt enables Secure Boot unless `efi` disables it. */
export function readFirmwareSettings(domain: InstanceDomain): FirmwareSettings {
  const [efi, tpm] = [domain.firmware?.bootloader?.efi, domain.devices?.tpm];
  const hasTpm = isJson(tpm) && tpm.enabled !== false;
  return {
    isEfi: isJson(efi),
    hasSecureBoot: isJson(efi) && efi.secureBoot !== false,
    hasTpm,
  };
}

/** A merge patch for the domain. */
export const encodePersistentFirmware = ({ isEfi, hasSecureBoot, hasTpm }: FirmwareSettings): Json => ({
  ...(isEfi ? { firmware: { bootloader: { bios: null, efi: { secureBoot: hasSecureBoot, persistent: true } } } } : {}),
  ...(isEfi && hasSecureBoot ? { features: { smm: { enabled: true } } } : {}),
  ...(hasTpm ? { devices: { tpm: { persistent: true } } } : {}),
});
