/** The lab in which causes are injected: a shop and its database, both FaultTolerant, on disks that can be slowed down. */
import { mkdirSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { monitoring } from "../../../src/api/monitoring.ts";
import { present } from "../../../src/lib/assert.ts";
import type { Cluster } from "../../lab/cluster.ts";
import { FaultyDisk } from "../../lab/faulty-disk.ts";
import { type GuestImage, guestPorts } from "../../lab/guests.ts";
import { type Lab, runCommand } from "../../lab/hosts.ts";
import { type PlacedGuest, placeGuest } from "../../lab/placement.ts";
import { type MonitoredGuest, runGuestAction, startPairs } from "./pairs.ts";
import type { LimitedGroup } from "./cpu-contention.ts";

export const USERS_PORT = guestPorts.orders + 1;
/**
 * Throughput of a healthy standby's volume. Its engine then allows the minimum backlog (8 MiB), so that a slower volume
 * delays the guest within seconds.
 */
export const STANDBY_MIB_PER_SECOND = 20;

const STANDBY_VOLUME_BYTES = 256 * 2 ** 20;

export type Shop = {
  readonly lab: Lab;
  readonly cluster: Cluster;
  readonly guests: readonly MonitoredGuest[];
  readonly shop: PlacedGuest;
  readonly ledger: PlacedGuest;
  readonly disks: Readonly<Record<"shop" | "shopStandby" | "ledger", FaultyDisk>>;
  /** The processes that run the shop. */
  readonly pids: { readonly qemu: number; readonly engine: number };
  /** Control groups for these processes. QEMU is in its group all the time. */
  readonly groups: Readonly<Record<"qemu" | "engine", LimitedGroup>>;
};

export async function openShop(lab: Lab, image: GuestImage, groups: Shop["groups"]): Promise<Shop> {
  const shopStandby = await mountStandbyVolume(lab, "shop");
  const options = { directDisk: true, memoryMiB: 192 };
  const shop = placeGuest(lab, { name: "shop", kind: "busybox", image, index: 0, options }, "a");
  const ledger = placeGuest(lab, { name: "ledger", kind: "busybox", image, index: 1, options }, "a");
  fillWithNoise(ledger);
  const disks = {
    shop: await FaultyDisk.insert(lab, "a", diskOf(shop)),
    ledger: await FaultyDisk.insert(lab, "a", diskOf(ledger)),
    shopStandby,
  };
  const guests = [monitor(shop, [{ protectedVm: ledger.name }]), monitor(ledger, undefined)];
  lab.fillBuffers("a");
  const cluster = await startPairs(lab, guests);
  await runGuestAction(lab, shop, "noise");
  await shopStandby.limitBandwidth(STANDBY_MIB_PER_SECOND);
  const side = present((await cluster.readGuest(shop.name)).sides.a, "the shop on host A");
  const pids = { qemu: present(side.qemu, "its QEMU").pid, engine: present(side.enginePid, "its engine") };
  groups.qemu.admit(pids.qemu);
  return { lab, cluster, guests, shop, ledger, disks, pids, groups };
}

function monitor(placed: PlacedGuest, dependsOn: readonly { protectedVm: string }[] | undefined): MonitoredGuest {
  const probes = [{ name: "orders", port: guestPorts.orders, tcp: { send: "order", expect: "ordered" } }];
  const { name } = placed;
  const spec = monitoring.parse({ probes, dependsOn });
  return { name, mode: "FaultTolerant", spec, volumes: { disk0: `${name}-data` }, placed };
}

const diskOf = (guest: PlacedGuest): string => present(guest.specs.a.disks[0], "a disk").path;

/** A resync skips zeros, and would finish before it has any effect. */
function fillWithNoise(guest: PlacedGuest): void {
  const mibCount = present(guest.specs.a.disks[0], "a disk").sizeBytes / 2 ** 20;
  runCommand(["dd", "if=/dev/urandom", `of=${diskOf(guest)}`, "bs=1M", `count=${mibCount}`, "iflag=fullblock"]);
}

/**
 * Puts a file system between the standby and its faulty disk. Writes then go to the page cache and syncs wait for the disk, as on a
 * real volume; the engine sizes its backlog by the time of its syncs.
 */
async function mountStandbyVolume(lab: Lab, guest: string): Promise<FaultyDisk> {
  const directory = join(lab.diskDirectory("b"), guest);
  const path = `${directory}.volume`;
  mkdirSync(directory);
  writeFileSync(path, "");
  truncateSync(path, STANDBY_VOLUME_BYTES);
  runCommand(["mkfs.ext4", "-q", "-b", "4096", "-O", "^has_journal", "-E", "lazy_itable_init=0", path]);
  const disk = await FaultyDisk.insert(lab, "b", path);
  runCommand(["mount", "-o", "loop", path, directory]);
  return disk;
}
