/** Replicated storage stalls under both replicas at once when one of its servers dies: on Ceph for about 20 s. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { listBlockingFiles } from "../../../src/replication/engine/disks/stuck-requests.ts";
import { waitForReplies } from "../../lab/load.ts";
import { pairHosts } from "../../lab/placement.ts";
import { type FaultyPair, shareFaultyPair } from "../faulty-pair.ts";
import type { PairOptions } from "../shared-pair.ts";

const TIMEOUT_MS = 120_000;
const TEST_MS = 3 * TIMEOUT_MS;
const STALL_MS = 25_000;

const withPair = shareFaultyPair();

/** Returns whether the same QEMU still runs the VM after `stall`. */
async function runStall(stall: (pair: FaultyPair) => Promise<void>, options?: PairOptions): Promise<boolean> {
  let hasStayed = false;
  await withPair(async (pair) => {
    const { cluster, disks, witnesses, primary } = pair;
    const readPid = async (): Promise<number | undefined> =>
      (await cluster.waitUntilProtected(TIMEOUT_MS))[0]?.sides[primary]?.qemu?.pid;
    const before = await readPid();
    await stall(pair);
    pairHosts.forEach((host) => disks[host].resume());
    await waitForReplies(witnesses, 20, TIMEOUT_MS);
    hasStayed = (await readPid()) === before;
  }, options);
  return hasStayed;
}

/** The standby has written all that it got, so only a probe can find that its disk stalls. */
async function stallIdleStandby({ disks, primary, standby }: FaultyPair): Promise<void> {
  disks[primary].freeze();
  await sleep(2_000);
  disks[standby].freeze();
}

async function stallWritingStandby({ cluster, guest, disks, primary, standby }: FaultyPair): Promise<void> {
  const engine = present((await cluster.readGuest(guest.name)).sides[standby]?.enginePid, "an engine");
  disks[standby].freeze();
  const isBlocked = (): boolean => listBlockingFiles(engine).includes(disks[standby].path);
  await cluster.waitFor("a write of the standby blocks", isBlocked, TIMEOUT_MS);
  disks[primary].freeze();
  await sleep(STALL_MS);
}

test(
  "[stall-both-writing] a write of the standby blocks too: the VM waits, and continues where it ran",
  async () => {
    expect(await runStall(stallWritingStandby)).toBe(true);
  },
  TEST_MS,
);

test(
  "[stall-standby-idle] the standby has nothing to write: the VM waits, and continues where it ran",
  async () => {
    const hasStayed = await runStall(async (pair) => {
      await stallIdleStandby(pair);
      await sleep(STALL_MS - 2_000);
    });
    expect(hasStayed).toBe(true);
  },
  TEST_MS,
);

test(
  "[stall-standby-recovers] only the standby's storage recovers: the status reports the stall, then the VM fails over",
  async () => {
    const hasStayed = await runStall(async (pair) => {
      const { cluster, guest, disks, primary, standby } = pair;
      await stallIdleStandby(pair);
      await cluster.waitForProblem(primary, guest.name, { type: "DisksHealthy", reason: "DiskSlow" }, TIMEOUT_MS);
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
    expect(await runStall(stallWritingStandby, { mode: "HighAvailability" })).toBe(true);
  },
  TEST_MS,
);
