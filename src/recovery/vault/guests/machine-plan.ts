/** Launch plan for a guest on this host, from its description, the vault's configuration and the installed firmware. */
import { accessSync, constants } from "node:fs";
import { join } from "node:path";
import type { RecoveredGuestConfig, BootCheck, VaultConfig } from "../../api/vault-config.ts";
import { assertMachine, type MachinePlan } from "../machine/machine-arguments.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { prepareSandbox, chooseSandboxUid } from "../machine/qemu-sandbox.ts";
import { assertOwnBacking } from "../store/overlay-files.ts";
import { storeOf } from "./guest-directory.ts";
import { isFirmwareDisk } from "../../../lib/firmware-image.ts";
import { readStoredFirmware } from "./point-firmware.ts";
import { planTpm, planUefi } from "./firmware-plan.ts";

export type PlannedMachine = Omit<MachinePlan, "network" | "consoleLog">;

export type MachinePlanOptions = {
  readonly guest: VaultGuest;
  readonly config: VaultConfig;
  readonly point: number;
  readonly disks: MachinePlan["disks"];
  /** The directory of the overlays, which also gets the UEFI variables. */
  readonly overlayDirectory: string;
  /** The directory for the machine's sockets. */
  readonly directory: string;
};

/** An entry for `NAME@UID` replaces the one for the name. */
export function configOf({ sites }: VaultConfig, guest: VaultGuest): RecoveredGuestConfig | undefined {
  const { record, name, sameNameGuests } = guest;
  const guests = sites[record.site]?.guests ?? {};
  const named = guests[name];
  // `isWatched: false` for a guest that is gone must not hide its successor.
  const isSuccessor =
    sameNameGuests.length > 0 &&
    (!guest.hasSuccessor || sameNameGuests.every(({ lastSeenAtMs }) => lastSeenAtMs <= guest.lastSeenAtMs));
  return (
    guests[`${name}@${record.guest.uid}`] ??
    (named !== undefined && isSuccessor ? { ...named, isWatched: true } : named)
  );
}

/** Capped by the configuration, because a compromised site could announce an RPO that is never missed. */
export const effectiveRpoSeconds = ({ sites }: VaultConfig, { record }: VaultGuest): number =>
  Math.min(record.objectiveSeconds, (sites[record.site]?.objectiveMax ?? Infinity) / 1_000);

export const bootCriteriaOf = (config: VaultConfig, guest: VaultGuest): BootCheck | undefined =>
  configOf(config, guest)?.proof ?? config.tests.proof;

/** QEMU's working directory: the layers of an encrypted store refer to each other without a path. */
export const workDirectoryOf = ({ directory }: VaultGuest): string => join(storeOf(directory), "layers");

export async function planMachine({
  guest,
  config,
  point,
  disks,
  overlayDirectory,
  directory,
}: MachinePlanOptions): Promise<PlannedMachine> {
  const machine = guest.machineAt(point);
  assertMachine(
    machine,
    disks.map(({ id }) => id),
  );
  const { kernel, initrd, append } = configOf(config, guest) ?? {};
  const overlays = disks.map(({ path }) => path);
  await Promise.all(overlays.map((path) => assertOwnBacking(storeOf(guest.directory), path)));
  const overlay = disks.find(({ id }) => isFirmwareDisk(id));
  const stored = overlay && { ...overlay, ...(await guest.store.use((store) => readStoredFirmware(store, point))) };
  const firmware = machine.firmware === "UEFI" ? await planUefi(config, overlayDirectory, stored) : undefined;
  const sandbox = await prepareSandbox(
    config,
    overlayDirectory,
    firmware === undefined ? overlays : [...overlays, firmware.variables],
  );
  return {
    name: guest.name,
    machine,
    disks,
    directory,
    keyFile: guest.keyFile,
    accelerator: config.accelerator ?? (hasKvm() ? "kvm" : "tcg"),
    firmware,
    sandbox,
    tpm: await planTpm(overlayDirectory, stored, sandbox && chooseSandboxUid(config.sandbox)),
    ...(kernel === undefined ? {} : { boot: { kernel, initrd, append } }),
  };
}

function hasKvm(): boolean {
  try {
    accessSync("/dev/kvm", constants.R_OK | constants.W_OK);
    return true;
  } catch {
    return false;
  }
}
