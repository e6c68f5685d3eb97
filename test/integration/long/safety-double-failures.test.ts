/** Two failures in a row: where the VM runs afterwards, and which of a client's confirmed writes it has. */
import { describe, expect, jest, test } from "@jest/globals";
import { readFileSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { planTiming } from "../../../src/replication/core/timing.ts";
import { countLastReplies, countReplies } from "../../lab/load.ts";
import { type PairHost, pairHosts } from "../../lab/placement.ts";
import { forceOwnerOnHost, releaseOnHost, volumesRetired } from "../../lab/quorum-store.ts";
import { shareFaultyPair } from "../faulty-pair.ts";
import {
  countBoots,
  expectUnnoticed,
  runGuestScenario,
  type Scenario,
  waitForPrimary,
  waitTimeoutMs,
  waitUntilOn,
} from "../guest-scenario.ts";
import { writeNumber } from "../numbered-writes.ts";
import { sharePair } from "../shared-pair.ts";

jest.setTimeout(4 * waitTimeoutMs);

/** Longer than the lab needs to detect a failure and fail over. */
const DECISION_MS = 4_000;

const diskOf = ({ guest }: Scenario, host: PairHost): string => present(guest.specs[host].disks[0], "a disk").path;
const listHolders = (scenario: Scenario, number: number): PairHost[] =>
  pairHosts.filter((host) => readFileSync(diskOf(scenario, host)).includes(`0 ${number}\n`));

let lastNumber = 1000;

/** Returns a number that the VM has flushed and confirmed. */
async function commit(scenario: Scenario): Promise<number> {
  lastNumber += 1;
  await writeNumber(scenario, lastNumber);
  return lastNumber;
}

const waitForState = ({ cluster }: Scenario, host: PairHost, state: string): Promise<unknown> =>
  cluster.waitFor(`${host} is ${state}`, ([view]) => view?.sides[host]?.report?.state === state, waitTimeoutMs);

async function cutPower({ cluster }: Scenario, standby: PairHost): Promise<void> {
  const hasAllCommits = (view: Awaited<ReturnType<typeof cluster.readGuest>> | undefined): boolean =>
    view?.sides[standby]?.report?.content?.hasAllCommits === true;
  await cluster.waitFor("the standby has all commits", ([view]) => hasAllCommits(view), waitTimeoutMs);
  await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
}

describe("with volatile caches", () => {
  const withPair = sharePair({ volatileCaches: true });

  test("[standby-processes-killed] clients do not notice the death of the standby's QEMU, engine or agent", () =>
    withPair((pair) =>
      expectUnnoticed(pair, async () => {
        const { cluster, guest, primary, standby } = pair;
        for (const kill of ["killQemu", "killEngine", "killAgent"] as const) {
          const sinceMs = Date.now();
          await cluster[kill](standby, guest.name);
          const isAlone = (): boolean => cluster.listTransitions(guest.name, sinceMs).some(({ to }) => to === "alone");
          await cluster.waitFor(`the primary runs alone after ${kill}`, isAlone, waitTimeoutMs);
          await waitUntilOn(pair, primary);
        }
      }),
    ));

  test.each(["primary", "standby"] as const)(
    "[quorum-and-replica] without the quorum and the %s, the VM is paused until the quorum returns",
    (role) =>
      withPair((pair) =>
        expectUnnoticed(pair, async (clients) => {
          const { cluster, primary, standby } = pair;
          await cluster.quorum.stop("SIGKILL");
          await cluster.powerOff(pair[role]);
          const repliesCount = await countLastReplies(clients);
          await sleep(DECISION_MS);
          cluster.powerOn(pair[role]);
          await waitForState(pair, pair[role], "starting");
          await sleep(DECISION_MS);
          expect(countReplies(clients)).toBe(repliesCount);
          cluster.startQuorum();
          await waitUntilOn(pair, role === "primary" ? standby : primary);
        }),
      ),
  );

  test("[standby-then-primary] a primary that fails after its standby boots the VM with what it has confirmed alone", () =>
    withPair(async (pair) => {
      const { cluster, primary, standby } = pair;
      await cluster.powerOff(standby);
      const number = await commit(pair);
      await cluster.powerOff(primary);
      pairHosts.forEach((host) => cluster.powerOn(host));
      await waitUntilOn(pair, primary);
      expect(listHolders(pair, number)).toEqual(pairHosts);
    }));

  test("[blackout-primary-returns] after a blackout the primary boots the VM alone, with every confirmed write", () =>
    withPair(async (pair) => {
      const number = await commit(pair);
      await cutPower(pair, pair.standby);
      pair.cluster.powerOn(pair.primary);
      await commit(pair);
      expect(listHolders(pair, number)).toContain(pair.primary);
    }));

  test("[blackout-owner-emptied] after a blackout that has emptied the owner's volume, the standby boots the VM by itself", () =>
    withPair(async (pair) => {
      const { cluster, guest, primary, standby } = pair;
      const number = await commit(pair);
      const disk = diskOf(pair, primary);
      const { size } = statSync(disk);
      await cutPower(pair, standby);
      rmSync(disk);
      writeFileSync(disk, "");
      truncateSync(disk, size);
      pairHosts.forEach((host) => cluster.powerOn(host));
      await waitUntilOn(pair, standby);
      await commit(pair);
      expect(listHolders(pair, number)).toEqual(pairHosts);
      expect((await cluster.readGuest(guest.name)).report?.override).toBeUndefined();
    }));

  test("[stale-standby-override] a standby that was dropped boots only with an override, and lacks the later writes", () =>
    withPair(
      async (pair) => {
        const { cluster, guest, primary, standby } = pair;
        const synced = await commit(pair);
        await cluster.powerOff(standby);
        const later = await commit(pair);
        await cluster.powerOff(primary);
        const bootsCount = countBoots(guest);
        cluster.powerOn(standby);
        await waitForState(pair, standby, "waiting");
        await sleep(planTiming().bootGraceMs + DECISION_MS);
        const { report } = (await cluster.readGuest(guest.name)).sides[standby] ?? {};
        expect([report?.state, countBoots(guest) <= bootsCount]).toEqual(["waiting", true]);
        await forceOwnerOnHost(cluster, standby, guest.name, waitTimeoutMs);
        await commit(pair);
        expect([listHolders(pair, synced), listHolders(pair, later)]).toEqual([pairHosts, [primary]]);
      },
      { consumes: true },
    ));
});

describe("with a standby whose disk hangs", () => {
  const withPair = shareFaultyPair();

  test("[unsynced-standby-waits] the VM fails over with its memory, but only once that disk works", () =>
    withPair(async (pair) => {
      const { cluster, guest, disks, witnesses, primary, standby } = pair;
      disks[standby].freeze();
      await cluster.killAgentAndEngines(primary);
      const repliesCount = await countLastReplies(witnesses);
      await sleep(DECISION_MS);
      expect([(await cluster.readGuest(guest.name)).primary, countReplies(witnesses)]).toEqual([
        undefined,
        repliesCount,
      ]);
      disks[standby].resume();
      await waitForPrimary(pair, standby);
      cluster.startAgent(primary);
    }));
});

test("[force-sole-retires] after force-sole the VM continues without what the lost server wrote alone, which that one retains", () =>
  runGuestScenario({ store: "pair without witness" }, async (scenario) => {
    const { lab, cluster, guest } = scenario;
    await cluster.waitUntilRedundant(waitTimeoutMs);
    const synced = await commit(scenario);
    await cluster.powerOff("b");
    const alone = await commit(scenario);
    await cluster.powerOff("a");
    cluster.powerOn("b");
    const store = present(cluster.pairStore, "a pair store");
    await cluster.waitFor("the store runs", async () => (await store.readReport("b")) !== undefined, waitTimeoutMs);
    const program = join(import.meta.dirname, "../../../src/main/pair.ts");
    await lab.execute("b", [
      process.execPath,
      program,
      "force-sole",
      "--confirm",
      "--directory",
      store.directoryOf("b"),
    ]);
    await commit(scenario);
    expect([listHolders(scenario, synced), listHolders(scenario, alone)]).toEqual([pairHosts, ["a"]]);

    cluster.powerOn("a");
    await cluster.waitForProblem("a", guest.name, volumesRetired, waitTimeoutMs);
    expect(listHolders(scenario, alone)).toEqual(["a"]);
    await releaseOnHost(cluster, "a", guest.name, waitTimeoutMs);
    await waitUntilOn(scenario, "b");
  }));
