/** A volume or server that comes back refilled, reverted or renamed is not trusted for its records, and overwrites no good copy. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { expect, test } from "@jest/globals";
import { type PairHost, pairHosts } from "../../lab/placement.ts";
import { forceOwnerOnHost, volumesRetired } from "../../lab/quorum-store.ts";
import { readResyncs, waitForActivityLog } from "../../lab/resyncs.ts";
import { type Scenario, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { diskOf, hasWrites, IMAGE, powerOff, switchOver, withHosts, write, WRITTEN } from "../halted-pair.ts";
import { installOnHosts, PREVIOUS_RELEASE } from "../installed-release.ts";

const TIMEOUT_MS = 3 * waitTimeoutMs;

const OWN_SERIAL = /"serial":(\d+)/;
const PEER_SERIAL = /"primary":{[^}]*"serial":(\d+)/;
const readSerial = (hosts: Scenario, host: PairHost, pattern: RegExp): number =>
  Number(pattern.exec(readFileSync(`${diskOf(hosts, host)}.replica`, "utf8"))?.[1]);

const waitForProblem = ({ cluster, guest }: Scenario, host: PairHost, ...names: string[]): Promise<unknown> =>
  cluster.waitForProblem(host, guest.name, { type: "InSync", names }, waitTimeoutMs);

/** A standby listens once it has its QEMU. */
const waitForLinks = ({ cluster }: Scenario, host: PairHost): Promise<unknown> =>
  cluster.waitFor(
    "the standby waits for its primary",
    ([view]) => view?.sides[host]?.report?.state === "waiting" && view.sides[host].report.outputMode === "held",
    waitTimeoutMs,
  );

async function waitForVerification({ cluster }: Scenario) {
  const [view] = await cluster.waitFor(
    "a verification",
    ([now]) => now?.report?.verification?.last !== undefined,
    waitTimeoutMs,
  );
  return view?.report?.verification?.last;
}

test(
  "[standby-refilled] a standby's Block volume is compared if it was refilled from the VM's image, and left alone if it has other data",
  () =>
    withHosts({ isBlock: true }, async (hosts) => {
      const { lab, cluster, guest } = hosts;
      await write(hosts);
      await powerOff(hosts, "b");
      await lab.storageOf("b").refill(diskOf(hosts, "b"), IMAGE);
      cluster.reassign(guest.name, { checkpoint: { resyncMiBPerSecond: 16 } });
      cluster.powerOn("b");
      const isExplained = ({ message }: { message: string }) =>
        message.includes("comparing disk disk1, because the standby's");
      const [view] = await cluster.waitFor(
        "a resync",
        ([now]) => now?.isProtected === true || now?.report?.conditions.some(isExplained) === true,
        waitTimeoutMs,
      );
      cluster.reassign(guest.name, { checkpoint: {} });
      await waitUntilOn(hosts, "a");
      expect([hasWrites(hosts, "b"), view?.isProtected]).toEqual([true, false]);
      expect(readResyncs(lab, "a").at(-1)).toMatchObject({
        compared: ["disk1"],
        reasons: { disk1: expect.any(String) },
      });

      const foreign = randomBytes(IMAGE.length);
      await powerOff(hosts, "b");
      await lab.storageOf("b").refill(diskOf(hosts, "b"), foreign);
      cluster.powerOn("b");
      await waitForProblem(hosts, "b", "disk1", "not overwritten");
      expect(readFileSync(diskOf(hosts, "b")).equals(foreign)).toBe(true);
    }),
  TIMEOUT_MS,
);

test.each(["a switchover", "a power loss"])(
  "[former-primary-reverted] a former primary whose server is reverted to a snapshot after %s gets the VM's later writes",
  (event) =>
    withHosts({}, async (hosts) => {
      const { lab, cluster, guest } = hosts;
      await waitForActivityLog(cluster, guest, "a");
      const snapshot = await lab.storageOf("a").snapshot();
      await write(hosts);
      await (event === "a switchover" ? cluster.agents.a.stop() : undefined);
      await powerOff(hosts, "a");
      await lab.storageOf("a").revert(snapshot);
      cluster.powerOn("a");
      await waitUntilOn(hosts, "b");
      expect(hasWrites(hosts, "a")).toBe(true);
    }),
  TIMEOUT_MS,
);

/** Both hosts lose power, and the owner's server is reverted to a snapshot from before the VM's writes. */
async function revertOwner(hosts: Scenario): Promise<void> {
  const { lab, cluster, guest } = hosts;
  await waitForActivityLog(cluster, guest, "a");
  const snapshot = await lab.storageOf("a").snapshot();
  const serial = readSerial(hosts, "a", OWN_SERIAL);
  await write(hosts);
  const isReported = (): boolean => readSerial(hosts, "b", PEER_SERIAL) > serial;
  await cluster.waitFor("the standby has stored the primary's serial", isReported, waitTimeoutMs);
  lab.storageOf("b").sync();
  await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
  await lab.storageOf("a").revert(snapshot);
}

test(
  "[owner-reverted] an owner whose server is reverted leaves the VM to a standby that has all commits",
  () =>
    withHosts({}, async (hosts) => {
      await revertOwner(hosts);
      pairHosts.forEach((host) => hosts.cluster.powerOn(host));
      await waitUntilOn(hosts, "b");
      expect(pairHosts.map((host) => hasWrites(hosts, host))).toEqual([true, true]);
    }),
  TIMEOUT_MS,
);

test.each(pairHosts)(
  "[reverted-owner-waits] without durable commits, an owner whose server is reverted waits until an override selects %s",
  (host) =>
    withHosts({ durableCommits: false }, async (hosts) => {
      const { cluster, guest } = hosts;
      await revertOwner(hosts);
      pairHosts.forEach((each) => cluster.powerOn(each));
      await waitForProblem(hosts, "a", "reverted", "force-owner", "host-b");
      expect((await cluster.readGuest(guest.name)).sides.a?.report?.state).toBe("coldWaiting");
      await forceOwnerOnHost(cluster, host, guest.name, waitTimeoutMs);
      await cluster.waitForProblem(host, guest.name, volumesRetired, waitTimeoutMs);
      expect((await cluster.readGuest(guest.name)).sides[host]?.report?.state).toBe("alone");
      expect(hasWrites(hosts, "b")).toBe(true);
    }),
  TIMEOUT_MS,
);

test(
  "[reverted-owner-alone] a reverted owner boots while its standby is down, but does not overwrite it",
  () =>
    withHosts({}, async (hosts) => {
      const { cluster } = hosts;
      await revertOwner(hosts);
      cluster.powerOn("a");
      await cluster.waitFor("A runs the VM", ([view]) => view?.sides.a?.report?.state === "alone", waitTimeoutMs);
      cluster.powerOn("b");
      await waitForProblem(hosts, "a", "reverted", "force-owner", "host-b");
      expect([hasWrites(hosts, "a"), hasWrites(hosts, "b")]).toEqual([false, true]);
    }),
  TIMEOUT_MS,
);

test(
  "a standby of the previous release keeps a reverted owner from booting",
  () =>
    withHosts({ release: PREVIOUS_RELEASE, durableCommits: false }, async (hosts) => {
      const { lab, cluster, guest } = hosts;
      await revertOwner(hosts);
      cluster.powerOn("b");
      await waitForLinks(hosts, "b");
      installOnHosts(lab, "current");
      cluster.powerOn("a");
      await waitForProblem(hosts, "a", "reverted", "force-owner", "host-b");
      expect((await cluster.readGuest(guest.name)).sides.a?.report?.state).toBe("coldWaiting");
    }),
  TIMEOUT_MS,
);

test(
  "[standby-reverted] a standby whose server is reverted to a snapshot boots after a blackout, but does not overwrite the former owner",
  () =>
    withHosts({}, async (hosts) => {
      const { lab, cluster } = hosts;
      await cluster.waitFor(
        "the standby has all commits",
        ([view]) => view?.sides.b?.report?.content?.hasAllCommits === true,
        waitTimeoutMs,
      );
      const snapshot = await lab.storageOf("b").snapshot();
      const serial = readSerial(hosts, "b", OWN_SERIAL);
      await write(hosts);
      const isReported = (): boolean => readSerial(hosts, "a", PEER_SERIAL) > serial;
      await cluster.waitFor("the primary has stored the standby's serial", isReported, waitTimeoutMs);
      lab.storageOf("a").sync();
      await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
      await lab.storageOf("b").revert(snapshot);
      cluster.powerOn("b");
      await cluster.waitFor("B runs the VM", ([view]) => view?.sides.b?.report?.state === "alone", waitTimeoutMs);
      cluster.powerOn("a");
      await waitForProblem(hosts, "b", "reverted", "force-owner", "host-a");
      expect([hasWrites(hosts, "a"), hasWrites(hosts, "b")]).toEqual([true, false]);
    }),
  TIMEOUT_MS,
);

test(
  "[reverted-successor-waits] without durable commits, a standby that takes over and is then reverted does not overwrite the former owner",
  () =>
    withHosts({ durableCommits: false }, async (hosts) => {
      const { lab, cluster } = hosts;
      const snapshot = await lab.storageOf("b").snapshot();
      const serial = readSerial(hosts, "b", OWN_SERIAL);
      await write(hosts);
      const isReported = (): boolean => readSerial(hosts, "a", PEER_SERIAL) > serial;
      await cluster.waitFor("the primary has stored the standby's serial", isReported, waitTimeoutMs);
      lab.storageOf("a").sync();
      await powerOff(hosts, "a");
      await cluster.powerOff("b");
      await lab.storageOf("b").revert(snapshot);
      cluster.powerOn("a");
      await waitForLinks(hosts, "a");
      cluster.powerOn("b");
      await waitForProblem(hosts, "b", "reverted", "does not boot", "force-owner", "host-a");
      expect([hasWrites(hosts, "a"), hasWrites(hosts, "b")]).toEqual([true, false]);
    }),
  TIMEOUT_MS,
);

test(
  "a standby that 0.3.0 has left stale is repaired after the upgrade, before a switchover",
  () =>
    withHosts({ release: "0.3.0", hasCurrentShim: true }, async (hosts) => {
      const { lab, cluster, guest } = hosts;
      await waitForActivityLog(cluster, guest, "a");
      const snapshot = await lab.storageOf("a").snapshot();
      await write(hosts);
      await powerOff(hosts, "a");
      await lab.storageOf("a").revert(snapshot);
      cluster.powerOn("a");
      await waitUntilOn(hosts, "b");
      await waitForActivityLog(cluster, guest, "b");
      expect(hasWrites(hosts, "a")).toBe(false);

      cluster.reassign(guest.name, { checkpoint: { resyncMiBPerSecond: 8 } }); // So that the verification takes a while.
      await cluster.agents.a.stop();
      await cluster.waitFor("B is alone", ([view]) => view?.report?.state === "alone", waitTimeoutMs);
      await cluster.agents.b.stop();
      installOnHosts(hosts.lab, "current");
      pairHosts.forEach((host) => cluster.startAgent(host));
      await waitUntilOn(hosts, "b");
      expect(await cluster.switchOver("b", guest.name)).toEqual({
        accepted: false,
        message: expect.stringContaining("verif"),
      });
      expect(await waitForVerification(hosts)).toMatchObject({ differingBytes: WRITTEN.length, leftBytes: 0 });
      await switchOver(hosts, "b", "a");
      expect(pairHosts.map((host) => hasWrites(hosts, host))).toEqual([true, true]);
    }),
  TIMEOUT_MS,
);
