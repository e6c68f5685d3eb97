/** A replica whose volumes are empty or half copied never boots, and never overwrites the good one. */
import { expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync, renameSync, rmSync, statSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { ReplicaContent } from "../../../src/api/replica-content.ts";
import { present } from "../../../src/lib/assert.ts";
import { requestOverride } from "../../lab/agent-client.ts";
import { pairHosts, type PairHost } from "../../lab/placement.ts";
import { forceOwnerOnHost } from "../../lab/quorum-store.ts";
import { countBoots, runGuestScenario, type Scenario, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { writeNumber } from "../numbered-writes.ts";

const NUMBER = 1001;
const TIMEOUT_MS = 4 * waitTimeoutMs;

const diskOf = ({ guest }: Scenario, host: PairHost): string => present(guest.specs[host].disks[0], "a disk").path;
const hasNumber = (scenario: Scenario, host: PairHost): boolean =>
  readFileSync(diskOf(scenario, host)).includes(`0 ${NUMBER}\n`);

async function waitForContent({ cluster }: Scenario, host: PairHost, state: ReplicaContent["state"]): Promise<void> {
  await cluster.waitFor(
    `the replica on ${host} is ${state}`,
    ([view]) => view?.sides[host]?.report?.content?.state === state,
    waitTimeoutMs,
  );
}

/** With durable commits, B would boot the VM by itself while A refuses. */
const checkpoint = { durableCommits: false };

/** Both hosts lose power, and `damage` happens to A. Resolves when A has refused to boot. */
async function expectRefusal(scenario: Scenario, damage: () => void, names: readonly string[]): Promise<void> {
  const { cluster, guest } = scenario;
  const bootsCount = countBoots(guest);
  await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
  damage();
  pairHosts.forEach((host) => cluster.powerOn(host));
  const problem = { type: "InSync", names: [...names, "force-owner", "host-b"] } as const;
  await cluster.waitForProblem("a", guest.name, problem, waitTimeoutMs);
  await waitForContent(scenario, "a", "Empty");
  await waitForContent(scenario, "b", "Consistent");
  expect(countBoots(guest)).toBeLessThanOrEqual(bootsCount);
}

async function expectRecoveryFromB(scenario: Scenario): Promise<void> {
  expect(hasNumber(scenario, "b")).toBe(true);
  await forceOwnerOnHost(scenario.cluster, "b", scenario.guest.name, waitTimeoutMs);
  await waitUntilOn(scenario, "b");
  await waitForContent(scenario, "a", "Consistent");
  expect(hasNumber(scenario, "a")).toBe(true);
}

test(
  "[owner-image-recreated] an owner whose image was recreated does not boot, and is refilled from the selected replica",
  () =>
    runGuestScenario({ checkpoint }, async (scenario) => {
      const disk = diskOf(scenario, "a");
      const { size } = statSync(disk);
      await writeNumber(scenario, NUMBER);
      // A standby acknowledges a write before it has synced it, and here its copy is the only one that survives.
      await waitForContent(scenario, "b", "Consistent");
      await scenario.cluster.waitFor("the standby has the write", () => hasNumber(scenario, "b"), waitTimeoutMs);
      execFileSync("sync", [diskOf(scenario, "b")]);
      const recreate = (): void => {
        rmSync(disk);
        writeFileSync(disk, "");
        truncateSync(disk, size);
      };
      await expectRefusal(scenario, recreate, ["disk0"]);
      await expectRecoveryFromB(scenario);
    }),
  TIMEOUT_MS,
);

/** The lab detaches the loop device of each file that is named like this. */
function useBlockDevice(scenario: Scenario): void {
  const disk = diskOf(scenario, "a");
  renameSync(disk, `${disk}.image`);
  writeFileSync(`${disk}.image`, randomBytes(2 ** 20), { flag: "r+" });
  symlinkSync(execFileSync("losetup", ["--find", "--show", `${disk}.image`], { encoding: "utf8" }).trim(), disk);
  scenario.cluster.setMode("HighAvailability", scenario.guest.name); // This also gives QEMU the driver for a device.
}

test(
  "a block device boots after a power loss, but not after it was wiped",
  () =>
    runGuestScenario({ checkpoint, prepare: useBlockDevice }, async (scenario) => {
      const { cluster } = scenario;
      await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
      pairHosts.forEach((host) => cluster.powerOn(host));
      await writeNumber(scenario, NUMBER);
      await waitUntilOn(scenario, "a");
      const wipe = (): void => {
        execFileSync("blkdiscard", ["--force", "--zeroout", diskOf(scenario, "a")], { stdio: "ignore" });
      };
      await expectRefusal(scenario, wipe, ["disk0"]);
      await expectRecoveryFromB(scenario);
    }),
  TIMEOUT_MS,
);

test(
  "an owner without its TPM's state does not boot until the state is back",
  () =>
    runGuestScenario({ checkpoint, options: { tpm: "crb" } }, async (scenario) => {
      const tpmOf = (host: PairHost): string => join(dirname(diskOf(scenario, host)), "tpm/tpm2-00.permall");
      const saved: Buffer[] = [];
      const remove = (): void => {
        saved.push(...pairHosts.map((host) => readFileSync(tpmOf(host))));
        rmSync(tpmOf("a"));
      };
      await expectRefusal(scenario, remove, ["TPM"]);
      expect(readFileSync(tpmOf("b")).equals(present(saved[1], "a state"))).toBe(true);
      writeFileSync(tpmOf("a"), present(saved[0], "a state"));
      await waitUntilOn(scenario, "a");
    }),
  TIMEOUT_MS,
);

test(
  "[resync-interrupted] a standby whose resync was interrupted does not boot with an override, and the primary's disk survives",
  () =>
    runGuestScenario({}, async (scenario) => {
      const { lab, cluster, guest } = scenario;
      await cluster.powerOff("b");
      await writeNumber(scenario, NUMBER);
      // At this rate, a comparison of this much takes long enough to be interrupted.
      cluster.reassign(guest.name, { checkpoint: { resyncMiBPerSecond: 4 } });
      const data = randomBytes(96 * 2 ** 20);
      writeFileSync(
        diskOf(scenario, "b"),
        Buffer.concat([readFileSync(diskOf(scenario, "b")).subarray(0, 2 ** 20), data]),
        {
          flag: "r+",
        },
      );
      cluster.powerOn("b");
      const recordPath = `${diskOf(scenario, "b")}.replica`;
      for (const endMs = Date.now() + waitTimeoutMs; !readFileSync(recordPath).includes("Inconsistent");) {
        expect(Date.now()).toBeLessThan(endMs);
        await sleep(2);
      }
      await cluster.powerOff("a");
      await waitForContent(scenario, "b", "Inconsistent");
      expect(await requestOverride(lab.runDirectory("b"), guest.name, "A is dead")).toEqual({
        accepted: false,
        message: expect.stringMatching(/Inconsistent since \d+.*select the replica on host-a/),
      });
      expect(countBoots(guest)).toBe(1);
      cluster.reassign(guest.name, { checkpoint: {} });
      cluster.powerOn("a");
      await waitUntilOn(scenario, "a");
      expect(pairHosts.map((host) => hasNumber(scenario, host))).toEqual([true, true]);
    }),
  TIMEOUT_MS,
);
