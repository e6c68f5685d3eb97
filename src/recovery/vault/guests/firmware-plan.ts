/** Selects this host's UEFI firmware and TPM emulator for a point's firmware state. */
import { existsSync, statSync } from "node:fs";
import { copyFile } from "node:fs/promises";
import { delimiter, join } from "node:path";
import type { FirmwareImage } from "../../../lib/firmware-image.ts";
import type { VaultConfig } from "../../api/vault-config.ts";
import type { MachinePlan } from "../machine/machine-arguments.ts";
import { prepareRunTpm } from "../machine/run-tpm.ts";
import { VaultRefusal } from "./vault-refusal.ts";

/** `path` is the image's overlay. */
type StoredFirmware = FirmwareImage & { readonly path: string };

const inDirectory = (
  directory: string,
  code: string,
  secureBootCode: string,
  variables: string,
): NonNullable<VaultConfig["firmware"]> => ({
  code: join(directory, code),
  secureBootCode: join(directory, secureBootCode),
  variables: join(directory, variables),
});

const DISTRIBUTION_FIRMWARE = [
  inDirectory("/usr/share/OVMF", "OVMF_CODE_4M.fd", "OVMF_CODE_4M.secboot.fd", "OVMF_VARS_4M.fd"),
  inDirectory("/usr/share/OVMF", "OVMF_CODE.fd", "OVMF_CODE.secboot.fd", "OVMF_VARS.fd"),
  inDirectory("/usr/share/edk2/ovmf", "OVMF_CODE.fd", "OVMF_CODE.secboot.fd", "OVMF_VARS.fd"),
  inDirectory("/usr/share/edk2/x64", "OVMF_CODE.4m.fd", "OVMF_CODE.secboot.4m.fd", "OVMF_VARS.4m.fd"),
];

/** Points of earlier releases have no variables. Their machine gets a copy of the template, unless it has run before. */
export async function planUefi(
  config: VaultConfig,
  overlayDirectory: string,
  stored: StoredFirmware | undefined,
): Promise<MachinePlan["firmware"]> {
  if (stored?.variables !== undefined) {
    const image = { variablesBytes: stored.variables.length, needsSmm: stored.needsSmm };
    return { code: findFirmware(config, image).code, variables: stored.path, image };
  }
  const found = findFirmware(config, { needsSmm: false });
  const variables = join(overlayDirectory, "variables.fd");
  if (!existsSync(variables)) {
    await copyFile(found.variables, variables);
  }
  return { code: found.code, variables };
}

/** A build of the firmware works only with a variable store of its own size. */
function findFirmware(
  { firmware }: VaultConfig,
  { needsSmm, variablesBytes }: { readonly needsSmm: boolean; readonly variablesBytes?: number },
): { readonly code: string; readonly variables: string } {
  const found = [...(firmware === undefined ? [] : [firmware]), ...DISTRIBUTION_FIRMWARE]
    .map(({ code, secureBootCode = "", variables }) => ({ code: needsSmm ? secureBootCode : code, variables }))
    .filter(({ code, variables }) => existsSync(code) && existsSync(variables))
    .find(({ variables }) => variablesBytes === undefined || statSync(variables).size === variablesBytes);
  if (found === undefined) {
    const kind = `${needsSmm ? " with Secure Boot" : ""}${variablesBytes === undefined ? "" : ` for a variable store of ${variablesBytes} bytes`}`;
    const message = `the VM needs UEFI firmware${kind}, and none was found on this host: install ovmf (Debian) or edk2-ovmf (Fedora), or set firmware in the vault's configuration`;
    throw new VaultRefusal("NotFound", message);
  }
  return found;
}

export async function planTpm(
  overlayDirectory: string,
  stored: StoredFirmware | undefined,
  uid: number | undefined,
): Promise<MachinePlan["tpm"]> {
  if (stored?.tpm === undefined) {
    return undefined;
  }
  // Checked before the launch, whose failure a boot test would blame on the point.
  if (!(process.env["PATH"] ?? "/usr/bin").split(delimiter).some((path) => existsSync(join(path, "swtpm")))) {
    throw new VaultRefusal("NotFound", "the VM has a TPM, and swtpm was not found on this host: install it");
  }
  return prepareRunTpm(overlayDirectory, stored.tpm, { isCrb: stored.isCrb, uid });
}
