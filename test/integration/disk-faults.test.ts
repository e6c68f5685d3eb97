/** Disk faults on the primary and the standby: clients see nothing, and users see the failed disk and the fix. */
import { describe, expect, test, jest } from "@jest/globals";
import type { GuestView, Problem } from "../lab/cluster.ts";
import { formatDial } from "../lab/guest-commands.ts";
import { guestPorts } from "../lab/guests.ts";
import { countLastReplies, countReplies, waitForReplies } from "../lab/load.ts";
import { pairHosts, type PairHost } from "../lab/placement.ts";
import { shareFaultyPair } from "./faulty-pair.ts";
import { waitTimeoutMs, type Scenario, waitForPrimary } from "./guest-scenario.ts";

jest.setTimeout(3 * waitTimeoutMs);

const withPair = shareFaultyPair();
const diskFailed: Problem = { type: "DisksHealthy", reason: "DiskFailed", names: ["disk0"] };
const standbyFailed: Problem = { type: "InSync", names: ["disk0", "EIO"] };

/** Waits until both sides give this reason in DisksHealthy. */
async function waitForDisks({ cluster }: Scenario, reason: string): Promise<void> {
  const find = (view: GuestView | undefined, host: PairHost): string | undefined =>
    view?.sides[host]?.report?.conditions.find(({ type }) => type === "DisksHealthy")?.reason;
  await cluster.waitFor(
    `both sides report ${reason}`,
    ([view]) => pairHosts.every((host) => find(view, host) === reason),
    waitTimeoutMs,
  );
}

/** Makes the guest read uncached sectors. */
function readDisk({ lab, guest }: Scenario): Promise<string> {
  const script = `${formatDial(guest.address, guestPorts.sectors)}; echo 'vda 0 8' >&3; wc -c <&3`;
  return lab.execute("c", ["bash", "-c", script]);
}

describe("the primary's disk", () => {
  test.each([
    ["write", "EIO", "DiskFailed"],
    ["write", "ENOSPC", "VolumeFull"],
    ["read", "EIO", "DiskFailed"],
  ] as const)(
    "[primary-disk-fails] fails a %s with %s: the standby resumes from the last epoch, and the guest has seen nothing",
    (operation, errno, reason) =>
      withPair(async (pair) => {
        const { cluster, guest, disks, witnesses, primary, standby } = pair;
        const failedAtMs = Date.now();
        await disks[primary].fail(operation, errno);
        const reading = operation === "read" ? readDisk(pair) : Promise.resolve("4096");
        await waitForPrimary(pair, standby);
        expect(await cluster.awaitTakeover(standby, guest.name, failedAtMs, waitTimeoutMs)).toBeDefined();
        await waitForReplies(witnesses, 20, waitTimeoutMs);
        expect((await reading).trim()).toBe("4096");
        await cluster.waitForProblem(primary, guest.name, { ...diskFailed, reason }, waitTimeoutMs);
        await disks[primary].repair();
        await waitForDisks(pair, "Healthy");
      }),
  );

  test("[primary-disk-hangs] hangs: the guest fails over instead of waiting", () =>
    withPair(async (pair) => {
      const { cluster, guest, disks, witnesses, primary, standby } = pair;
      disks[primary].freeze();
      await waitForPrimary(pair, standby);
      await waitForReplies(witnesses, 20, waitTimeoutMs);
      await cluster.waitForProblem(primary, guest.name, diskFailed, waitTimeoutMs);
      disks[primary].resume();
      await waitForDisks(pair, "Healthy");
    }));

  test("[primary-disk-slow] becomes slow: that is reported before it blocks clients, and cleared on recovery", () =>
    withPair(async (pair) => {
      const { cluster, guest, disks, primary } = pair;
      await disks[primary].limitIops(2);
      await cluster.waitForProblem(primary, guest.name, { ...diskFailed, reason: "DiskSlow" }, waitTimeoutMs);
      expect((await cluster.readGuest(guest.name)).isProtected).toBe(true);
      await disks[primary].limitIops(0);
      await waitForDisks(pair, "Healthy");
    }));
});

describe("the standby's disk", () => {
  test("[standby-disk-fails] fails: the guest continues without it, and is protected again when it works", () =>
    withPair(async (pair) => {
      const { cluster, guest, disks, witnesses, primary, standby } = pair;
      await disks[standby].fail("write", "EIO");
      const alone = await cluster.waitForProblem(primary, guest.name, standbyFailed, waitTimeoutMs);
      expect(alone).toMatchObject({ primary, isProtected: false });
      await waitForDisks(pair, "DiskFailed");
      await waitForReplies(witnesses, 100, waitTimeoutMs);
      await disks[standby].repair();
      await waitForDisks(pair, "Healthy");
      expect(await cluster.waitUntilProtected(waitTimeoutMs)).toMatchObject([{ primary }]);
    }));

  test("[standby-disk-hangs] hangs: the guest continues without it", () =>
    withPair(async (pair) => {
      const { cluster, disks, witnesses, standby } = pair;
      disks[standby].freeze();
      await cluster.waitFor("the standby is dropped", ([view]) => view?.isProtected === false, waitTimeoutMs);
      await waitForReplies(witnesses, 100, waitTimeoutMs);
      disks[standby].resume();
      await waitForDisks(pair, "Healthy");
    }));
});

test("[both-disks-fail] both disks fail, the primary's volume is full: the guest is reported as paused, and resumes when there is space", () =>
  withPair(async (pair) => {
    const { cluster, guest, disks, witnesses, primary, standby } = pair;
    await disks[standby].fail("write", "EIO");
    await cluster.waitForProblem(primary, guest.name, standbyFailed, waitTimeoutMs);
    await waitForReplies(witnesses, 20, waitTimeoutMs);
    await disks[primary].fail("write", "ENOSPC");
    const isFull: Problem = { type: "InSync", names: ["disk0", "No space left on device"] };
    await cluster.waitForProblem(primary, guest.name, isFull, waitTimeoutMs);
    const repliesWhenFull = await countLastReplies(witnesses);
    // A restarted engine must attach to the paused guest without rebooting it.
    await cluster.killEngine(primary, guest.name);
    await cluster.waitForProblem(primary, guest.name, isFull, waitTimeoutMs);
    expect(countReplies(witnesses)).toBe(repliesWhenFull);

    await disks[primary].repair();
    await waitForReplies(witnesses, 20, waitTimeoutMs);
    expect((await cluster.readGuest(guest.name)).primary).toBe(primary);
    await disks[standby].repair();
    await waitForDisks(pair, "Healthy");
  }));
