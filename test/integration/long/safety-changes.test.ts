/** Resyncs from change records: what is read and copied after each kind of interruption, and when whole disks are compared. */
import { randomBytes } from "node:crypto";
import {
  closeSync,
  existsSync,
  fsyncSync,
  openSync,
  readFileSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { requestStart } from "../../lab/agent-client.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { queryGuest, sendGuestCommand } from "../../lab/guest-commands.ts";
import { nodeName } from "../../lab/lab-certificates.ts";
import { type PairHost, pairHosts } from "../../lab/placement.ts";
import { type LoggedResync, readResyncs } from "../../lab/resyncs.ts";
import { expectUnnoticed, runHmp, type Scenario, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { type Pair, sharePair } from "../shared-pair.ts";

const MIB = 2 ** 20;
const DATA_MIB = 512;
/** An engine's reads also include its program, and the VM's memory in FaultTolerant mode. */
const READ_MIB_MAX = DATA_MIB / 2;
const MODES = ["FaultTolerant", "HighAvailability"] as const;
const TEST_TIMEOUT_MS = 4 * waitTimeoutMs;

const pathOf = ({ guest }: Scenario, host: PairHost, disk = 1): string =>
  present(guest.specs[host].disks[disk], "a disk").path;

const recordOf = (scenario: Scenario, host: PairHost): string =>
  join(dirname(pathOf(scenario, host)), `${scenario.guest.name}@${nodeName(host)}.changes`);

function overwrite(path: string, fromMib: number, countMib: number): void {
  const [file, data] = [openSync(path, "r+"), randomBytes(MIB)];
  for (let mib = fromMib; mib < fromMib + countMib; mib += 1) {
    writeSync(file, data, 0, MIB, mib * MIB);
  }
  fsyncSync(file);
  closeSync(file);
}

const withPair = sharePair({
  disksCount: 2,
  options: { secondMonitor: true },
  // The verification after a reboot would count as a resync's reads, and repair what that has missed.
  checkpoint: { verifyOnSchedule: false },
  prepare: (scenario) => {
    overwrite(pathOf(scenario, "a"), 0, DATA_MIB);
    truncateSync(pathOf(scenario, "b"), DATA_MIB * MIB);
  },
});

let writesCount = 0;

/** Writes new data to three new places of the second disk, through the device of the QEMU on `host`. */
async function write(scenario: Scenario, host: PairHost): Promise<void> {
  for (let index = 0; index < 3; index += 1) {
    writesCount += 1;
    const command = `write -P ${1 + (writesCount % 255)} ${writesCount * MIB + 60 * 1024} 8k`;
    expect(await runHmp(scenario, host, `qemu-io -d disk1-device/virtio-backend "${command}"`)).not.toMatch(
      /fail|error|cannot/i,
    );
  }
}

async function readEngines({ cluster, guest }: Scenario): Promise<ReadonlyMap<number, number>> {
  const { sides } = await cluster.readGuest(guest.name);
  const pids = pairHosts.map((host) => present(sides[host]?.enginePid, "an engine"));
  return new Map(pids.map((pid) => [pid, Number(/rchar: (\d+)/.exec(readFileSync(`/proc/${pid}/io`, "utf8"))?.[1])]));
}

/** Runs `interrupt`, waits for the resync from `primary`, and checks that the disks are then equal to the last byte. */
async function resyncAfter(
  pair: Pair,
  primary: PairHost,
  interrupt: () => Promise<unknown>,
): Promise<LoggedResync & { readonly readMib: number }> {
  const [count, before] = [readResyncs(pair.lab, primary).length, await readEngines(pair)];
  await interrupt();
  await pair.cluster.waitFor("a resync", () => readResyncs(pair.lab, primary).length > count, waitTimeoutMs);
  await waitUntilOn(pair, primary);
  const readBytes = [...(await readEngines(pair))].map(([pid, bytes]) => bytes - (before.get(pid) ?? 0));
  for (const disk of [0, 1]) {
    const { differingOffsets } = await compareDisks(pathOf(pair, "a", disk), pathOf(pair, "b", disk), 10_000);
    expect(differingOffsets).toEqual([]);
  }
  return { ...present(readResyncs(pair.lab, primary).at(-1), "a resync"), readMib: Math.max(...readBytes) / MIB };
}

async function expectOnlyChanges(...args: Parameters<typeof resyncAfter>): Promise<void> {
  const resync = await resyncAfter(...args);
  expect(resync).toMatchObject({ disks: "changes", compared: [] });
  expect(resync.readMib).toBeLessThan(READ_MIB_MAX);
}

/** The standby stores its first position of a session shortly after it is in sync. */
const waitForPosition = (pair: Pair): Promise<unknown> =>
  pair.cluster
    .waitFor(
      "the standby has stored a position",
      () =>
        existsSync(recordOf(pair, pair.standby)) &&
        /"epoch":[1-9]/.test(readFileSync(recordOf(pair, pair.standby), "utf8")),
      waitTimeoutMs,
    )
    .then(() => sleep(1_000));

const waitUntilAlone = ({ cluster, primary }: Pair): Promise<unknown> =>
  cluster.waitFor("the primary is alone", ([view]) => view?.sides[primary]?.report?.state === "alone", waitTimeoutMs);

async function shutDown({ lab, cluster, guest }: Pair, hosts: readonly PairHost[] = pairHosts): Promise<void> {
  await queryGuest(lab, guest, "remember", waitTimeoutMs); // A guest that still boots would miss the command.
  await sleep(1_000);
  await sendGuestCommand(lab, guest, "poweroff");
  await cluster.waitFor(
    "the VM is off",
    ([view]) => hosts.every((host) => view?.sides[host]?.supervision === "ended"),
    waitTimeoutMs,
  );
}

const start = ({ lab, guest }: Pair): Promise<unknown> =>
  Promise.all(pairHosts.map((host) => requestStart(lab.runDirectory(host), guest.name)));

async function reboot({ cluster }: Pair, host: PairHost): Promise<void> {
  await cluster.agents[host].stop();
  await cluster.powerOff(host);
  cluster.powerOn(host);
}

test.each(MODES)(
  "a switchover in %s copies only what the new primary has written and the old one has discarded",
  (mode) =>
    withPair(
      (pair) =>
        expectUnnoticed(pair, () =>
          expectOnlyChanges(pair, pair.standby, async () => {
            await write(pair, pair.primary);
            // Too small for a hole, so that the primary retains what the standby zeroes.
            await runHmp(
              pair,
              pair.primary,
              `qemu-io -d disk1-device/virtio-backend "discard ${(400 + writesCount) * MIB + 512} 1k"`,
            );
            await pair.cluster.switchOver(pair.primary, pair.guest.name);
          }),
        ),
      { mode },
    ),
  TEST_TIMEOUT_MS,
);

test.each(MODES)(
  "a standby in %s that lost power gets what it missed, and what it had not synced",
  (mode) =>
    withPair(
      (pair) =>
        expectOnlyChanges(pair, pair.primary, async () => {
          await waitForPosition(pair);
          await write(pair, pair.primary);
          await pair.cluster.powerOff(pair.standby);
          await waitUntilAlone(pair);
          await write(pair, pair.primary);
          pair.cluster.powerOn(pair.standby);
        }),
      { mode },
    ),
  TEST_TIMEOUT_MS,
);

test(
  "a rolling reboot of both nodes copies only changes",
  () =>
    withPair((pair) =>
      expectUnnoticed(pair, async () => {
        await expectOnlyChanges(pair, pair.primary, () => reboot(pair, pair.standby));
        await expectOnlyChanges(pair, pair.standby, () => reboot(pair, pair.primary));
      }),
    ),
  TEST_TIMEOUT_MS,
);

test(
  "an upgrade of both agents copies only changes",
  () =>
    withPair(async (pair) => {
      const upgrade = (host: PairHost): Promise<void> => {
        const countWaits = (): number =>
          readFileSync(join(pair.lab.logDirectory, `agent-${host}.log`), "utf8").split("waiting for it to exit").length;
        const before = countWaits();
        return pair.cluster.replaceAgent(host, () =>
          pair.cluster.waitFor("the successor waits", () => countWaits() > before, waitTimeoutMs),
        );
      };
      await expectUnnoticed(pair, async () => {
        expect((await resyncAfter(pair, pair.primary, () => upgrade(pair.standby))).compared).toEqual([]);
        await expectOnlyChanges(pair, pair.primary, () => upgrade(pair.primary));
      });
    }),
  TEST_TIMEOUT_MS,
);

test(
  "the record survives the death of both engines, and includes what the VM wrote without one",
  () =>
    withPair((pair) =>
      expectOnlyChanges(pair, pair.primary, async () => {
        await waitForPosition(pair);
        await pair.cluster.agents[pair.standby].stop("SIGKILL");
        await waitUntilAlone(pair);
        await write(pair, pair.primary);
        await pair.cluster.agents[pair.primary].stop("SIGKILL");
        await write(pair, pair.primary);
        pairHosts.forEach((host) => pair.cluster.startAgent(host));
      }),
    ),
  TEST_TIMEOUT_MS,
);

test.each(MODES)(
  "after a clean stop in %s the disks are equal, and the start compares nothing",
  (mode) =>
    withPair(
      (pair) =>
        expectOnlyChanges(pair, pair.primary, async () => {
          await write(pair, pair.primary);
          await shutDown(pair);
          expect((await compareDisks(pathOf(pair, "a", 0), pathOf(pair, "b", 0), 0)).differingOffsets).toEqual([]);
          for (const host of pairHosts) {
            expect(readFileSync(recordOf(pair, host), "utf8")).toContain("cleanStop");
          }
          await start(pair);
        }),
      { mode },
    ),
  TEST_TIMEOUT_MS,
);

test(
  "the record of a VM that stops without its standby survives a reboot",
  () =>
    withPair((pair) =>
      expectOnlyChanges(pair, pair.primary, async () => {
        await waitForPosition(pair);
        await pair.cluster.powerOff(pair.standby);
        await waitUntilAlone(pair);
        await write(pair, pair.primary);
        await shutDown(pair, [pair.primary]);
        expect(readFileSync(recordOf(pair, pair.primary), "utf8")).not.toContain("cleanStop");
        await reboot(pair, pair.primary);
        pair.cluster.powerOn(pair.standby);
      }),
    ),
  TEST_TIMEOUT_MS,
);

test.each(["primary", "standby"] as const)(
  "a disk of the %s that was changed while the VM was off is compared",
  (role) =>
    withPair(async (pair) => {
      const resync = await resyncAfter(pair, pair.primary, async () => {
        await shutDown(pair);
        overwrite(pathOf(pair, pair[role]), 300, 1);
        await start(pair);
      });
      expect(resync.compared).toEqual(["disk1"]);
      expect(resync.readMib).toBeGreaterThan(DATA_MIB);
    }),
  TEST_TIMEOUT_MS,
);

test(
  "a damaged record is not trusted",
  () =>
    withPair(async (pair) => {
      const resync = await resyncAfter(pair, pair.primary, async () => {
        await waitForPosition(pair);
        await pair.cluster.powerOff(pair.standby);
        const path = recordOf(pair, pair.standby);
        writeFileSync(path, readFileSync(path, "utf8").replace('"epoch":', '"epoch":9'));
        pair.cluster.powerOn(pair.standby);
      });
      expect(resync).toMatchObject({ disks: "hashes", compared: ["disk0", "disk1"] });
    }),
  TEST_TIMEOUT_MS,
);
