/** A Linux guest with two virtio and two SCSI disks, which turns the write cache of the first of each off. */
import { expect } from "@jest/globals";
import { chmodSync, copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { queryGuest } from "../lab/guest-commands.ts";
import { addShell } from "../lab/guest-shell.ts";
import type { GuestRequest } from "../lab/placement.ts";
import { provideWindowsImage } from "../lab/windows-guest.ts";
import { type Scenario, waitTimeoutMs } from "./guest-scenario.ts";

export type CacheHardware = Required<Pick<GuestRequest, "image" | "disksCount" | "options">>;
type Vm = Pick<Scenario, "lab" | "guest">;

const SETTINGS = "/sys/block/vd?/cache_type /sys/class/scsi_disk/*/cache_type";

export async function withCacheHardware(body: (hardware: CacheHardware) => Promise<void>): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-shell-"));
  try {
    const { kernel, initrd } = addShell(await provideWindowsImage(() => undefined), directory);
    // A launcher pod mounts only the kernel's directory, and its QEMU is not root.
    const image = { kernel: join(directory, "vmlinuz"), initrd };
    copyFileSync(kernel, image.kernel);
    chmodSync(directory, 0o755);
    await body({ image, disksCount: 4, options: { memoryMiB: 256, buses: ["virtio", "virtio", "scsi", "scsi"] } });
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** The guest asks its disks again, so it sees the settings that QEMU has now. */
export async function expectCachesRetained({ lab, guest }: Vm): Promise<void> {
  const rescan = "for disk in /sys/class/scsi_disk/*; do echo 1 >$disk/device/rescan; done";
  expect(await queryGuest(lab, guest, `${rescan}; echo $(cut -c7- ${SETTINGS})`, waitTimeoutMs)).toBe(
    "through back through back",
  );
}

export async function turnCachesOff(vm: Vm): Promise<void> {
  const script = `set -- ${SETTINGS}; echo write through >$1; echo write through >$3; echo done`;
  await queryGuest(vm.lab, vm.guest, script, waitTimeoutMs);
  await expectCachesRetained(vm);
}
