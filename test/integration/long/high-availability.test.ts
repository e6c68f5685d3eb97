/**
 * A HighAvailability guest on two hosts. A client sees each fault as a reboot, with all acknowledged writes on disk.
 * Planned work moves the guest live, and its mode can change while it runs.
 */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { type Cluster, quickFailover } from "../../lab/cluster.ts";
import type { Lab } from "../../lab/hosts.ts";
import { startWitnesses, stopWitnesses, sumVerdicts, waitForReplies, type Witness } from "../../lab/load.ts";
import { otherHost, pairHosts, type PairHost, type PlacedGuest } from "../../lab/placement.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { sharePair } from "../shared-pair.ts";

const waitTimeoutMs = 240_000;
const networks = ["replication1", "replication2"] as const;

let lab: Lab;
let cluster: Cluster;
let guest: PlacedGuest;

const withPair = sharePair({
  mode: "HighAvailability",
  failover: quickFailover,
  prepare: (scenario) => {
    ({ lab, cluster, guest } = scenario);
  },
});

/** Counts the guest's completed boots on a host. */
function countBoots(host: PairHost): number {
  return (
    readFileSync(guest.specs[host].serialLog, { encoding: "latin1", flag: "a+" }).split("twinrun: guest ready").length -
    1
  );
}

async function waitForBoot(host: PairHost, before: number): Promise<void> {
  const deadlineMs = Date.now() + waitTimeoutMs;
  while (countBoots(host) <= before) {
    if (Date.now() > deadlineMs) {
      throw new Error(`no guest has booted on ${host}; ${(await cluster.readGuests()).map(({ name }) => name).join()}`);
    }
    await sleep(20);
  }
}

async function findPrimary(): Promise<PairHost> {
  const [view] = await cluster.waitUntilProtected(waitTimeoutMs);
  if (view?.primary === undefined) {
    throw new Error("nobody runs the guest");
  }
  return view.primary;
}

const expectReplies = (clients: readonly Witness[], count = 20): Promise<void> =>
  waitForReplies(clients, count, waitTimeoutMs);
const startClients = (): Witness[] => startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 5, stallMs: 15_000 });

/** Injects a fault at the primary, and returns the host on which the guest has then booted. */
async function inject(fault: (host: PairHost) => unknown): Promise<PairHost> {
  const from = await findPrimary();
  const to = otherHost(from);
  const before = countBoots(to);
  const clients = startClients();
  await expectReplies(clients, 100);
  await fault(from);
  await waitForBoot(to, before);
  const results = await stopWitnesses(clients);
  expect(sumVerdicts(results)).toMatchObject({ duplicated: 0, reordered: 0, wrong: 0 });
  const disk = guest.specs[to].disks.map(({ path }) => path);
  for (const { result } of results) {
    result.acknowledged.forEach((acknowledged, connection) => {
      expect(acknowledged).toBeGreaterThan(20);
      expect(findMissingInImage(disk, connection, acknowledged)).toBeUndefined();
    });
  }
  return to;
}

test(
  "a pair is in sync, its output passes, and writes are on both disks",
  () =>
    withPair(async () => {
      const primary = await findPrimary();
      const [view] = await cluster.readGuests();
      expect(view?.report).toMatchObject({ outputMode: "leased" });
      const clients = startClients();
      await expectReplies(clients, 50);
      const verdict = sumVerdicts(await stopWitnesses(clients));
      expect(verdict).toMatchObject({ survived: 2, lost: 0, broken: 0, wrong: 0 });
      const path = (host: PairHost): string => guest.specs[host].disks[0]?.path ?? "";
      expect((await compareDisks(path(primary), path(otherHost(primary)), 10_000)).differingOffsets).toEqual([]);
    }),
  waitTimeoutMs,
);

test(
  "its QEMU killed, it boots on the other host",
  () =>
    withPair(async () => {
      await inject((host) => cluster.killQemu(host, guest.name));
      await cluster.waitUntilProtected(waitTimeoutMs);
    }),
  2 * waitTimeoutMs,
);

test(
  "[reboot-with-writes] its host without power, it boots on the other one",
  () =>
    withPair(async () => {
      const from = await findPrimary();
      await inject((host) => cluster.powerOff(host));
      cluster.powerOn(from);
      await cluster.waitUntilProtected(waitTimeoutMs);
    }),
  2 * waitTimeoutMs,
);

test(
  "the links cut and both hosts alive, the guest continues where it is, and nobody notices",
  () =>
    withPair(async () => {
      const primary = await findPrimary();
      const boots = pairHosts.map(countBoots);
      const clients = startClients();
      await expectReplies(clients);
      networks.forEach((network) => {
        lab.cutLink(network);
      });
      await cluster.waitFor("the guest runs alone", ([view]) => view?.report?.state === "alone", waitTimeoutMs);
      await expectReplies(clients);
      networks.forEach((network) => {
        lab.restoreLink(network);
      });
      expect(await findPrimary()).toBe(primary);
      expect(sumVerdicts(await stopWitnesses(clients))).toMatchObject({ survived: 2, lost: 0, broken: 0, wrong: 0 });
      expect(pairHosts.map(countBoots)).toEqual(boots);
    }),
  2 * waitTimeoutMs,
);

test(
  "a guest isolated from its peer and the quorum is paused and silent, and boots on the other host",
  () =>
    withPair(async () => {
      const cut = ["replication1", "replication2", "management"] as const;
      const from = await findPrimary();
      const to = await inject((host) => {
        cut.forEach((network) => {
          lab.cutLink(network, host);
        });
      });
      const [view] = await cluster.readGuests();
      // Query the isolated side on its own host, because it still considers itself the owner.
      expect(view?.sides[from]?.report).toMatchObject({ state: "arbitrating", outputMode: "held" });
      cut.forEach((network) => {
        lab.restoreLink(network, from);
      });
      expect(await findPrimary()).toBe(to);
    }),
  2 * waitTimeoutMs,
);

test(
  "killing the engine closes the output gate: the guest boots on the other host, without split brain",
  () =>
    withPair(async () => {
      await inject((host) => cluster.killEngine(host, guest.name));
      await cluster.waitUntilProtected(waitTimeoutMs);
    }),
  2 * waitTimeoutMs,
);

test(
  "connections survive a switchover and a mode change",
  () =>
    withPair(async () => {
      const from = await findPrimary();
      const boots = pairHosts.map(countBoots);
      const clients = startClients();
      await expectReplies(clients);
      expect((await cluster.switchOver(from, guest.name)).accepted).toBe(true);
      await cluster.waitFor("it runs on the other host", ([view]) => view?.primary === otherHost(from), waitTimeoutMs);
      await cluster.waitUntilProtected(waitTimeoutMs);
      cluster.setMode("FaultTolerant", guest.name);
      await cluster.waitFor(
        "its output is held",
        ([view]) => view?.isProtected === true && view.report?.outputMode === "held",
        waitTimeoutMs,
      );
      await expectReplies(clients);
      cluster.setMode("HighAvailability", guest.name);
      await cluster.waitFor(
        "its output passes",
        ([view]) => view?.isProtected === true && view.report?.outputMode === "leased",
        waitTimeoutMs,
      );
      await expectReplies(clients);
      expect(sumVerdicts(await stopWitnesses(clients))).toMatchObject({ survived: 2, lost: 0, broken: 0, wrong: 0 });
      expect(pairHosts.map(countBoots)).toEqual(boots);
    }),
  2 * waitTimeoutMs,
);

test(
  "raised to FaultTolerant it survives the death of its QEMU unseen",
  () =>
    withPair(async () => {
      cluster.setMode("FaultTolerant", guest.name);
      await cluster.waitFor(
        "its output is held",
        ([view]) => view?.isProtected === true && view.report?.outputMode === "held",
        waitTimeoutMs,
      );
      const from = await findPrimary();
      const clients = startClients();
      await expectReplies(clients);
      await cluster.killQemu(from, guest.name);
      await cluster.waitFor("it runs on the other host", ([view]) => view?.primary === otherHost(from), waitTimeoutMs);
      await expectReplies(clients);
      expect(sumVerdicts(await stopWitnesses(clients))).toMatchObject({ survived: 2, lost: 0, broken: 0, wrong: 0 });
    }),
  2 * waitTimeoutMs,
);
