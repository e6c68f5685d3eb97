/** Detects OVF features beyond CPUs, memory, disks and NICs that the guest OS may depend on. */
import type { OvfElement } from "./ovf-element.ts";
import { FIRMWARE_DISK } from "../../lib/firmware-image.ts";

export type OvfExtra =
  | "tpm"
  | "secureBoot"
  /** An export of Twinrun with UEFI variables or TPM state. They follow the disks, as a firmware image (lib/firmware-image.ts). */
  | "firmwareState"
  /** A CD drive with an image of the package in it, which often has the settings of an appliance. */
  | "cdImage"
  /** Properties that the user is asked for when the appliance is deployed, such as its address and passwords. */
  | "properties"
  | "macAddresses";

const ETHERNET = "10";
const CD_DRIVES = ["15", "16"];

/** `items` is the hardware of `machine` in the chosen configuration. Properties may also be in the enclosing vApp. */
export function listExtras(
  envelope: OvfElement,
  machine: OvfElement,
  items: readonly OvfElement[],
): readonly OvfExtra[] {
  const hasItem = (types: readonly string[], field: string, pattern: RegExp): boolean =>
    items.some(
      (item) => types.includes(item.readText("ResourceType") ?? "") && pattern.test(item.readText(field) ?? ""),
    );
  const has: Readonly<Record<OvfExtra, boolean>> = {
    tpm: items.some((item) => item.readText("ResourceSubType") === "vmware.vtpm") || hasVirtualBoxTpm(machine),
    secureBoot: [...machine.listAll("Config"), ...machine.listAll("ExtraConfig")].some(enablesSecureBoot),
    firmwareState: envelope.listAll("File").some((file) => file.attribute("id") === FIRMWARE_DISK),
    cdImage: hasItem(CD_DRIVES, "HostResource", /\/(file|disk)\//),
    properties: envelope.listAll("Property").some((property) => isTrue(property.attribute("userConfigurable"))),
    macAddresses: hasItem([ETHERNET], "Address", /^[0-9a-f]{2}([:-]?[0-9a-f]{2}){5}$/i),
  };
  return (Object.keys(has) as OvfExtra[]).filter((extra) => has[extra]);
}

const isTrue = (value: string | undefined): boolean => /^(true|1)$/i.test(value ?? "");

/** vSphere writes the first key; tools that copy a .vmx file write the second. */
const enablesSecureBoot = (config: OvfElement): boolean =>
  ["bootOptions.efiSecureBootEnabled", "uefi.secureBoot.enabled"].includes(config.attribute("key") ?? "") &&
  isTrue(config.attribute("value"));

const hasVirtualBoxTpm = (machine: OvfElement): boolean =>
  machine.listAll("TrustedPlatformModule").some((tpm) => (tpm.attribute("type") ?? "None") !== "None");
