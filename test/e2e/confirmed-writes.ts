/** The check of a VM that has booted after a fault: it responds, and its disk has every write that a client saw confirmed. */
import { expect } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { findMissingInImage } from "../lab/clients/synced-disk.ts";
import { queryGuest } from "../lab/guest-commands.ts";
import type { ManifestOptions } from "./guest-manifests.ts";
import type { Platform } from "./platform.ts";
import { diskOf } from "./side-files.ts";
import { faultMsMax, log } from "./witness.ts";

export type ConfirmedWrites = { readonly firstConnection: number; readonly counts: readonly number[] };

export async function expectBootedWith(
  platform: Platform,
  vm: Pick<ManifestOptions, "name" | "address">,
  node: string,
  { firstConnection, counts }: ConfirmedWrites,
): Promise<void> {
  expect(await queryGuest(platform.lab, vm, "devices", 0.75 * faultMsMax)).toContain("vda");
  const { status } = await platform.waitForProtectedVm(vm.name, (each) => each.status?.primary?.node === node);
  const disk = diskOf(present(status?.guest, "the VM's ID"), node);
  for (const [index, count] of counts.entries()) {
    expect(count).toBeGreaterThan(0);
    expect(findMissingInImage([disk], firstConnection + index, count)).toBeUndefined();
  }
  log(`${vm.name} has booted on ${node} with ${counts.join(" + ")} confirmed writes`);
}
