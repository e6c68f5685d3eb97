/** The firmware state of an attached QEMU: its files, and whether they can be replicated. */
import type { GuestMemory } from "../../../platform/memory/guest-memory.ts";
import { PageRuns } from "../../../platform/memory/page-runs.ts";
import { findFirmwareFiles, type FirmwareFiles } from "../../../platform/qemu/firmware-files.ts";
import type { Machine, MachineDisk } from "../../../platform/qemu/machine.ts";
import type { FoundGuest } from "../../core/assignment.ts";

export type GuestFirmware = {
  readonly files: FirmwareFiles;
  readonly swtpmPid: number | undefined;
  readonly blockers: readonly string[];
  /** A limit of a VM that is protected nevertheless. */
  readonly warning: string | undefined;
};

const NO_VARIABLES = "the UEFI variables are not replicated to the standby's file: give the pflash drive format=raw";
const NO_SWTPM =
  "the TPM's state was not found: it needs a running swtpm with TPM 2.0 and an unencrypted state directory; " +
  "on a plain host, set qemu.tpmDirectory";
const NO_PROXY = "the shim cannot checkpoint this TPM: restart the VM on a QEMU build with modules";

const findFlash = ({ disks }: Machine): MachineDisk | undefined =>
  disks.findLast(({ isFirmware, isReadOnly }) => isFirmware && !isReadOnly);

/** Undefined for a VM that has neither UEFI variables nor a TPM. */
export function findGuestFirmware(found: FoundGuest, machine: Machine, hasProxy: boolean): GuestFirmware | undefined {
  const hasTpm = machine.devices.some(({ model }) => model.startsWith("tpm-"));
  const hasFlash = findFlash(machine) !== undefined;
  if (!hasTpm && !hasFlash) {
    return undefined;
  }
  const { swtpmPid, tpm, variables } = findFirmwareFiles(found);
  const warning = hasFlash && variables === undefined ? NO_VARIABLES : undefined;
  // Secrets are sealed to the Secure Boot keys, so a TPM is useless without the variables.
  const blocker = tpm === undefined ? NO_SWTPM : hasProxy ? warning : NO_PROXY;
  const blockers = hasTpm && blocker !== undefined ? [blocker] : [];
  return { files: { tpm, variables: hasFlash ? variables : undefined }, swtpmPid, blockers, warning };
}

/** Prepares a waiting QEMU for a boot. It has read its file only at its start, and overwrites it with this memory when it runs. */
export function loadVariables(memory: GuestMemory, machine: Machine, variables: Uint8Array): void {
  const block = memory.blocks.find(({ name }) => `/machine/${name}` === findFlash(machine)?.qdev);
  if (block?.bytes !== variables.length) {
    throw new Error(`QEMU has no flash for ${variables.length} bytes of UEFI variables`);
  }
  const runs = new PageRuns(1);
  runs.add(block.firstPage, block.pageCount);
  memory.write(runs, Buffer.from(variables));
}
