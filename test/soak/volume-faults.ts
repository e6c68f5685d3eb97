/**
 * Volumes and hosts that come back refilled, reverted, cloned or renamed.
 *
 * A standby with an outdated copy of its own data must become protected by itself. One with somebody else's data must refuse to
 * overwrite it. An owner with an outdated volume must not boot. After a refusal, the replica gets its own volume back.
 */
import { hash } from "node:crypto";
import { readFileSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import type { HostStorage, StorageSnapshot } from "../lab/host-storage.ts";
import { otherHost, type PairHost } from "../lab/placement.ts";
import { type FaultContext, type InjectedFault, label, sleepRandom, type SoakFault } from "./fault.ts";
import { plainFaults } from "./faults.ts";
import { foreignDeviceOf, type PlacedDisk } from "./faulty-disks.ts";
import { powerOffBoth, type Restart } from "./restarts.ts";
import { reboot } from "./resyncs.ts";

const TIMEOUT_MS = 120_000;
/** On each connection. They span several granules. */
const WRITES_AFTER_SNAPSHOT = 16;
/** Long enough for a boot or a resync to begin in spite of the refusal. */
const REFUSAL_MS = 2_000;

type Kind = "image" | "device";
type Role = "primary" | "standby";
type Target = {
  readonly context: FaultContext;
  readonly host: PairHost;
  readonly storage: HostStorage;
  readonly disk: PlacedDisk;
};

/** `prepare` runs while the VM is protected, and returns the change that is made while the host is off. */
type Change = { readonly text: string; readonly prepare: (target: Target) => Promise<() => Promise<void>> };

const volumeOf = ({ disk, host }: Target): string =>
  disk.kind === "device" ? disk.paths[host] : dirname(disk.paths[host]);

async function takeOutdatedSnapshot({ cluster, clients }: FaultContext, host: PairHost): Promise<StorageSnapshot> {
  const snapshot = await cluster.lab.storageOf(host).snapshot();
  await clients.waitForProgress(TIMEOUT_MS, WRITES_AFTER_SNAPSHOT);
  return snapshot;
}

const refilled: Change = {
  text: "filled from the VM's image again",
  prepare:
    async ({ storage, disk, host }) =>
    () =>
      storage.refill(disk.paths[host], disk.template),
};

const renamed: Change = {
  text: "exchanged for another disk",
  prepare:
    async ({ context, storage, disk, host }) =>
    () =>
      storage.swap(disk.paths[host], foreignDeviceOf(context.cluster.lab, host)),
};

const fromSnapshot = (text: string, source: "volume" | "host" | "peer"): Change => ({
  text,
  prepare: async (target) => {
    const { context, storage, host } = target;
    const snapshot = await takeOutdatedSnapshot(context, source === "peer" ? otherHost(host) : host);
    return () => revertOnce(storage, snapshot, source === "host" ? undefined : [volumeOf(target)]);
  },
});
const reverted = fromSnapshot("reverted to a snapshot", "volume");
const revertedWithHost = fromSnapshot("and all else reverted to a snapshot", "host");
const cloned = fromSnapshot("cloned from a snapshot of its peer's", "peer");

/** Deletes the snapshot afterwards, because a long soak takes hundreds. */
async function revertOnce(
  storage: HostStorage,
  snapshot: StorageSnapshot,
  paths: readonly string[] | undefined,
): Promise<void> {
  await storage.revert(snapshot, paths);
  rmSync(snapshot.directory, { recursive: true });
}

function targetOf(context: FaultContext, host: PairHost, kind: Kind): Target {
  const disk = present(context.disks.find(context.guest, kind), `a disk of the kind ${kind}`);
  return { context, host, storage: context.cluster.lab.storageOf(host), disk };
}

/** Expects that the replica reports its changed volume after `powerOn`, and leaves it alone. Then undoes the change. */
async function expectRefusal(
  target: Target,
  change: () => Promise<void>,
  powerOn: InjectedFault["heal"],
): Promise<void> {
  const { context, host, storage, disk } = target;
  const { cluster, guest } = context;
  const own = await storage.snapshot();
  await change();
  const readHash = (): string => hash("sha1", readFileSync(disk.images[host]));
  const [before, sinceMs] = [readHash(), Date.now()];
  await powerOn?.();
  const isUsed = (): boolean => {
    cluster.readTransitions();
    return cluster.transitions[host].all.some(
      (step) => step.guest === guest && step.atMs >= sinceMs && ["alone", "receiving"].includes(step.to),
    );
  };
  await cluster.waitFor(
    `${label(host)} reports that ${disk.id} of ${guest} does not have its data`,
    (views) =>
      isUsed() || views.some(({ name, sides }) => name === guest && sides[host]?.report?.content?.state === "Empty"),
    TIMEOUT_MS,
  );
  await sleep(REFUSAL_MS);
  assert(!isUsed() && readHash() === before, `${label(host)} uses ${disk.id} of ${guest}, which it had to refuse`);
  await cluster.powerOff(host);
  await revertOnce(storage, own, [volumeOf(target), foreignDeviceOf(cluster.lab, host)]);
}

async function waitUntilAlone({ cluster }: FaultContext, host: PairHost): Promise<void> {
  await cluster.waitFor(
    `every VM runs alone on ${host}`,
    (views) => views.every(({ sides }) => sides[host]?.report?.state === "alone"),
    TIMEOUT_MS,
  );
}

const describeChange = (kind: Kind, { text }: Change): string =>
  `returns with its ${kind === "device" ? "Block" : "file system"} volume ${text}`;

/** The host of `role` is shut down or loses power, and returns as the standby. */
function onStandby(role: Role, kind: Kind, change: Change, outcome: "protected" | "refused" = "protected"): SoakFault {
  const hostOf = (primary: PairHost): PairHost => (role === "primary" ? primary : otherHost(primary));
  const inject = async (context: FaultContext): Promise<InjectedFault> => {
    const { cluster, disks, primary, random } = context;
    const host = hostOf(primary);
    const target = targetOf(context, host, kind);
    const apply = await change.prepare(target);
    await cluster.waitUntilRedundant(TIMEOUT_MS);
    const atMs = Date.now();
    await (random.chance(0.5) ? reboot(context, host) : cluster.powerOff(host));
    await waitUntilAlone(context, otherHost(host));
    const heal = (): Promise<void> => disks.powerOn(cluster, host);
    await (outcome === "refused" ? expectRefusal(target, apply, heal) : apply());
    return { atMs, heal };
  };
  return {
    weight: 1,
    disk: kind,
    duringCopy: false,
    durationMs: [20, 500],
    describe: (primary) => `${label(hostOf(primary))}, the ${role}'s host, ${describeChange(kind, change)}`,
    inject,
  };
}

/** The standby's host loses power again during its resync, which a rate limit prolongs as a large disk would. */
async function renameDuringResync(context: FaultContext): Promise<InjectedFault> {
  const { cluster, disks, guest, primary, random } = context;
  const host = otherHost(primary);
  const target = targetOf(context, host, "device");
  const apply = await renamed.prepare(target);
  const atMs = await cluster.powerOff(host);
  await waitUntilAlone(context, primary);
  cluster.reassign(guest, { checkpoint: { resyncMiBPerSecond: 1 } });
  const heal = (): Promise<void> => disks.powerOn(cluster, host);
  await heal();
  const isReceiving = (): boolean => cluster.listTransitions(guest, atMs).some(({ to }) => to === "receiving");
  await cluster.waitFor(`the resync of ${guest} has begun`, isReceiving, TIMEOUT_MS);
  await sleepRandom(random, [300, 5_000]);
  await cluster.powerOff(host);
  await waitUntilAlone(context, primary);
  cluster.reassign(guest, { checkpoint: {} });
  await expectRefusal(target, apply, heal);
  return { atMs, heal };
}

export const interruptedResyncFaults: Readonly<Record<string, SoakFault>> = {
  renameStandbyDeviceDuringResync: {
    weight: 1,
    disk: "device",
    duringCopy: false,
    durationMs: [20, 500],
    describe: (primary) =>
      `${label(otherHost(primary))}, the standby's host, loses power in a resync, and ${describeChange("device", renamed)}`,
    inject: renameDuringResync,
  },
};

/** Both hosts lose power, and the owner's volume is changed. */
function onOwner(name: string, kind: Kind, change: Change): Restart {
  const inject = async (context: FaultContext): Promise<InjectedFault> => {
    const { cluster, disks, primary } = context;
    const target = targetOf(context, primary, kind);
    const apply = await change.prepare(target);
    // A resync makes the node store a replica record that is newer than the snapshot.
    const { atMs } = await plainFaults.killStandbyEngine.inject(context);
    await sleep(REFUSAL_MS);
    await cluster.waitUntilRedundant(TIMEOUT_MS);
    const { heal } = await powerOffBoth(context, false, primary);
    await expectRefusal(target, apply, heal);
    return { atMs, heal: () => disks.powerOn(cluster, primary) };
  };
  return {
    weight: 1,
    disk: kind,
    durableCommits: false, // The standby would otherwise boot the VM while the owner refuses.
    faults: ["powerOffPrimary", "powerOffStandby", name],
    describe: (primary) => `power off of both hosts, and ${label(primary)}, the owner, ${describeChange(kind, change)}`,
    inject,
    bootsOn: (primary) => primary,
  };
}

export const volumeFaults: Readonly<Record<string, SoakFault>> = {
  refillStandbyDevice: onStandby("standby", "device", refilled),
  refillPrimaryImage: onStandby("primary", "image", refilled),
  revertStandbyDevice: onStandby("standby", "device", reverted),
  revertStandbyImage: onStandby("standby", "image", reverted),
  revertPrimaryImage: onStandby("primary", "image", reverted),
  revertStandbyHost: onStandby("standby", "image", revertedWithHost),
  revertPrimaryHost: onStandby("primary", "image", revertedWithHost),
  clonePrimaryDevice: onStandby("primary", "device", cloned),
  cloneStandbyImage: onStandby("standby", "image", cloned, "refused"),
  renameStandbyDevice: onStandby("standby", "device", renamed, "refused"),
};

export const ownerVolumeRestarts: Readonly<Record<string, Restart>> = {
  revertOwnerImage: onOwner("revertOwnerImage", "image", reverted),
  refillOwnerDevice: onOwner("refillOwnerDevice", "device", refilled),
  renameOwnerDevice: onOwner("renameOwnerDevice", "device", renamed),
};
