/**
 * A sector of one replica changes without a write of the VM. Nothing shows which copy is right, so both must stay and the dispute
 * must be reported, through a restart too. Then the round chooses the good copy, as a person would, and both must have it.
 */
import { randomBytes } from "node:crypto";
import { closeSync, fsyncSync, openSync, readSync, writeSync } from "node:fs";
import { assert, present } from "../../src/lib/assert.ts";
import { type GuestView, hasProblem } from "../lab/cluster.ts";
import { otherHost, pairHosts, type PairHost } from "../lab/placement.ts";
import { type FaultContext, type InjectedFault, label, runInGuest, type SoakFault } from "./fault.ts";
import { plainFaults } from "./faults.ts";
import type { PlacedDisk } from "./faulty-disks.ts";
import { reboot } from "./resyncs.ts";

const TIMEOUT_MS = 120_000;
const [SECTOR_BYTES, GRANULE_BYTES, MIB] = [512, 2 ** 16, 2 ** 20];
/** The soak's clients write below these, and every disk has them. */
const QUIET_MIBS = [17, 18, 19, 20, 21, 22, 23];

type Sector = { readonly disk: PlacedDisk; readonly offset: number; readonly data: Buffer };
type Damage = Sector & { readonly context: FaultContext; readonly good: PairHost };

function hasData({ disk, offset, data }: Sector, host: PairHost): boolean {
  return readSector(disk.images[host], offset).equals(data);
}

function readSector(path: string, offset: number): Buffer {
  const [file, data] = [openSync(path, "r"), Buffer.alloc(SECTOR_BYTES)];
  readSync(file, data, 0, SECTOR_BYTES, offset);
  closeSync(file);
  return data;
}

function overwriteSector({ disk, offset }: Sector, host: PairHost): void {
  const file = openSync(disk.paths[host], "r+");
  writeSync(file, randomBytes(SECTOR_BYTES), 0, SECTOR_BYTES, offset);
  fsyncSync(file);
  closeSync(file);
}

const drawQuietMib = ({ random }: FaultContext): number =>
  MIB * present(QUIET_MIBS[random.below(QUIET_MIBS.length)], "a place");

/**
 * Has the VM write and flush a sector, and confirm that to a client. BusyBox's dd aligns only a buffer of at least a page. With a
 * smaller one it falls back to the page cache, which also writes the sector's seven neighbors.
 */
async function writeSector(context: FaultContext, { disk, offset }: Omit<Sector, "data">): Promise<Sector> {
  const text = randomBytes(16).toString("hex");
  const place = `of=/dev/${disk.device} seek=${offset} oflag=direct,seek_bytes`;
  const padded = `echo ${text} | dd conv=sync 2>/dev/null`;
  await runInGuest(context, `${padded} | dd bs=4096 iflag=fullblock ${place} conv=notrunc,fsync 2>/dev/null`);
  return { disk, offset, data: Buffer.concat([Buffer.from(`${text}\n`)], SECTOR_BYTES) };
}

async function commitSector(context: FaultContext, disk: PlacedDisk): Promise<Sector> {
  const offset = drawQuietMib(context) + GRANULE_BYTES * (1 + context.random.below(MIB / GRANULE_BYTES - 1));
  const sector = await writeSector(context, { disk, offset });
  const isOnBoth = (): boolean => pairHosts.every((host) => hasData(sector, host));
  await context.cluster.waitFor("both replicas have the confirmed sector", isOnBoth, TIMEOUT_MS);
  return sector;
}

/** A sector that the VM has had since its creation (faulty-disks.ts), so that no change record can explain a difference. */
function chooseOldSector(context: FaultContext, disk: PlacedDisk): Sector {
  const offset = drawQuietMib(context);
  return { disk, offset, data: readSector(disk.template, offset) };
}

/** Waits for a state of the VM. Fails as soon as the good copy is gone. */
async function waitWhileIntact(damage: Damage, what: string, isMet: (view: GuestView) => boolean): Promise<void> {
  const { context, disk, offset, good } = damage;
  await context.cluster.waitFor(
    what,
    (views) => {
      const isReached = views.some((view) => view.name === context.guest && isMet(view));
      assert(
        hasData(damage, good),
        `the only good copy of byte ${offset} of ${disk.id}, on ${label(good)}, is overwritten`,
      );
      return isReached;
    },
    TIMEOUT_MS,
  );
}

const listDisputing = ({ sides }: GuestView): readonly PairHost[] =>
  pairHosts.filter((host) => sides[host]?.report?.content?.isDisputed === true);

function waitForDispute(damage: Damage, primary: PairHost): Promise<void> {
  return waitWhileIntact(
    damage,
    `both replicas report the dispute, and the VM is protected on ${label(primary)}`,
    (view) =>
      view.isProtected &&
      view.primary === primary &&
      listDisputing(view).length === pairHosts.length &&
      hasProblem(view.sides[primary], { type: "DisksHealthy", reason: "DisksDiffer" }),
  );
}

async function interrupt(
  { cluster, guest }: FaultContext,
  inject: () => Promise<InjectedFault>,
  whileAlone?: () => Promise<void>,
): Promise<void> {
  await cluster.waitUntilRedundant(TIMEOUT_MS);
  const { atMs, heal } = await inject();
  const isAlone = (): boolean => cluster.listTransitions(guest, atMs).some(({ to }) => to === "alone");
  await cluster.waitFor(`${guest} runs alone`, isAlone, TIMEOUT_MS);
  await whileAlone?.();
  await heal?.();
}

const rebootStandby = (context: FaultContext): Promise<InjectedFault> => reboot(context, otherHost(context.primary));
const standbyRestarts = [rebootStandby, plainFaults.powerOffStandby.inject, plainFaults.killStandbyEngine.inject];

/** A full resync keeps the primary's disks, so the good replica has to be the primary first. */
async function chooseGoodCopy(damage: Damage): Promise<void> {
  const { context, good } = damage;
  if (good !== context.primary) {
    await plainFaults.switchOver.inject(context);
    await waitForDispute(damage, good);
  }
  await plainFaults.askFullResync.inject(context);
  await waitWhileIntact(
    damage,
    "the dispute has ended, and both replicas have the good copy",
    (view) => view.isProtected && listDisputing(view).length === 0 && hasData(damage, otherHost(good)),
  );
}

function damageOn(
  role: "primary" | "standby",
  kind: "image" | "device",
  foundBy: "verification" | "resync",
): SoakFault {
  const hostOf = (primary: PairHost): PairHost => (role === "primary" ? primary : otherHost(primary));
  const inject = async (context: FaultContext): Promise<InjectedFault> => {
    const { cluster, disks, guest, primary, random } = context;
    const disk = present(disks.find(guest, kind), `a disk of the kind ${kind}`);
    const sector = foundBy === "verification" ? await commitSector(context, disk) : chooseOldSector(context, disk);
    const damage = { ...sector, context, good: otherHost(hostOf(primary)) };
    const atMs = Date.now();
    overwriteSector(sector, hostOf(primary));
    if (foundBy === "verification") {
      cluster.reassign(guest, { checkpoint: {}, verify: `soak-${atMs}` });
    } else {
      await interrupt(context, () => rebootStandby(context));
    }
    await waitForDispute(damage, primary);
    const restart = present(standbyRestarts[random.below(standbyRestarts.length)], "a restart");
    // The VM's writes beside the disputed sector have to reach the standby, whether or not it is there at that moment.
    const beside = { disk, offset: sector.offset + SECTOR_BYTES * (1 + random.below(100)) };
    let written: Sector | undefined;
    await interrupt(
      context,
      () => restart(context),
      async () => {
        written = await writeSector(context, beside);
      },
    );
    await waitForDispute(damage, primary);
    assert(hasData(present(written, "a write"), otherHost(primary)), "the standby lacks a write beside the dispute");
    assert(!hasData(sector, hostOf(primary)), "the damaged copy is overwritten, although nobody has chosen the other");
    await chooseGoodCopy(damage);
    return { atMs };
  };
  const volume = kind === "device" ? "Block volume" : "image";
  return {
    weight: 1,
    disk: kind,
    duringCopy: false,
    describe: (primary) => `silent damage to the ${role}'s ${volume} on ${label(hostOf(primary))}, before a ${foundBy}`,
    inject,
  };
}

/** After a reboot, only a Block volume is compared. */
export const damageFaults: Readonly<Record<string, SoakFault>> = {
  damagePrimaryImage: damageOn("primary", "image", "verification"),
  damageStandbyImage: damageOn("standby", "image", "verification"),
  damagePrimaryDevice: damageOn("primary", "device", "verification"),
  damageStandbyDevice: damageOn("standby", "device", "verification"),
  damagePrimaryDeviceBeforeResync: damageOn("primary", "device", "resync"),
  damageStandbyDeviceBeforeResync: damageOn("standby", "device", "resync"),
};
