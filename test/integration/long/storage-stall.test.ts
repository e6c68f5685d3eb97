/** Replicated storage stalls under both replicas at once when one of its servers dies: on Ceph for about 20 s. */
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { listAwaitedFiles } from "../../../src/replication/engine/disks/stuck-requests.ts";
import { type Cluster, createCluster, type GuestView } from "../../lab/cluster.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { FaultyDisk } from "../../lab/faulty-disk.ts";
import { waitForGuest } from "../../lab/guest-health.ts";
import { createLab, type Lab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../../lab/load.ts";
import { otherHost, pairHosts, placeGuest, type PairHost, type PlacedGuest } from "../../lab/placement.ts";

const TIMEOUT_MS = 120_000;
const TEST_MS = 3 * TIMEOUT_MS;
const STALL_MS = 25_000;

let lab: Lab;
let cluster: Cluster;
let guest: PlacedGuest;
let disks: Record<PairHost, FaultyDisk>;

beforeAll(async () => {
  lab = await createLab({});
  const image = await provideImage("busybox", () => undefined);
  guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0, options: { directDisk: true } }, "a");
  const insert = (host: PairHost): Promise<FaultyDisk> =>
    FaultyDisk.insert(lab, host, present(guest.specs[host].disks[0], "a disk").path);
  disks = { a: await insert("a"), b: await insert("b") };
  cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a" });
  cluster.start();
  await waitForGuest(guest, TIMEOUT_MS);
}, TEST_MS);

afterAll(async () => {
  await lab.destroy();
});

const waitUntilProtected = async (): Promise<GuestView> =>
  present((await cluster.waitUntilProtected(TIMEOUT_MS))[0], "the VM");

/** Runs `stall` under synced writes, checks that clients lose nothing, and returns whether the same QEMU still runs the VM. */
async function runStall(stall: (primary: PairHost, standby: PairHost) => Promise<void>): Promise<boolean> {
  const witnesses = startWitnesses(lab, guest, { connectionsCount: 4, thinkMs: 10, stallMs: TIMEOUT_MS });
  const before = await waitUntilProtected();
  const primary = present(before.primary, "a primary");
  await waitForReplies(witnesses, 20, TIMEOUT_MS);
  await stall(primary, otherHost(primary));
  pairHosts.forEach((host) => disks[host].resume());
  await waitForReplies(witnesses, 20, TIMEOUT_MS);
  const after = await waitUntilProtected();
  const verdict = sumVerdicts(await stopWitnesses(witnesses));
  expect(verdict).toMatchObject({ survived: 4, lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
  expect((await compareDisks(disks.a.path, disks.b.path, 10_000)).differingOffsets).toEqual([]);
  return after.sides[primary]?.qemu?.pid === before.sides[primary]?.qemu?.pid;
}

/** The standby has written all that it got, so only a probe can find that its disk stalls. */
async function stallIdleStandby(primary: PairHost, standby: PairHost): Promise<void> {
  disks[primary].freeze();
  await sleep(2_000);
  disks[standby].freeze();
}

async function stallWritingStandby(primary: PairHost, standby: PairHost): Promise<void> {
  const engine = present((await cluster.readGuest(guest.name)).sides[standby]?.enginePid, "an engine");
  disks[standby].freeze();
  const isBlocked = (): boolean => listAwaitedFiles(engine).includes(disks[standby].path);
  await cluster.waitFor("a write of the standby blocks", isBlocked, TIMEOUT_MS);
  disks[primary].freeze();
  await sleep(STALL_MS);
}

test(
  "a write of the standby blocks too: the VM waits, and continues where it ran",
  async () => {
    expect(await runStall(stallWritingStandby)).toBe(true);
  },
  TEST_MS,
);

test(
  "the standby has nothing to write: the VM waits, and continues where it ran",
  async () => {
    const hasStayed = await runStall(async (primary, standby) => {
      await stallIdleStandby(primary, standby);
      await sleep(STALL_MS - 2_000);
    });
    expect(hasStayed).toBe(true);
  },
  TEST_MS,
);

test(
  "only the standby's storage recovers: the status reports the stall, then the VM fails over",
  async () => {
    const hasStayed = await runStall(async (primary, standby) => {
      await stallIdleStandby(primary, standby);
      await cluster.waitForWords(primary, guest.name, /check the storage of both nodes/, TIMEOUT_MS);
      disks[standby].resume();
      await cluster.waitFor("the VM fails over", ([view]) => view?.primary === standby, TIMEOUT_MS);
    });
    expect(hasStayed).toBe(false);
  },
  TEST_MS,
);

test(
  "in HighAvailability the VM waits as well",
  async () => {
    cluster.setMode("HighAvailability", guest.name);
    await cluster.waitFor("the mode has changed", ([view]) => view?.report?.outputMode === "leased", TIMEOUT_MS);
    expect(await runStall(stallWritingStandby)).toBe(true);
  },
  TEST_MS,
);
