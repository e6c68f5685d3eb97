/** Silent damage on either replica is never copied over the good data, and ordinary faults still need no person. */
import { closeSync, fsyncSync, openSync, readFileSync, writeSync } from "node:fs";
import { expect, test } from "@jest/globals";
import { otherHost, type PairHost, pairHosts } from "../../lab/placement.ts";
import { runHmp, type Scenario, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { diskOf, hasWrites, MIB, powerOff, switchOver, withHosts, write } from "../halted-pair.ts";

const TIMEOUT_MS = 3 * waitTimeoutMs;
const checkpoint = { verifyOnSchedule: false };
/** Inside the data that `write` has confirmed, and between the blocks that the replica record samples. */
const DAMAGED_AT = 2 * MIB + 72 * 1024;

function damage(hosts: Scenario, host: PairHost): void {
  const file = openSync(diskOf(hosts, host), "r+");
  writeSync(file, Buffer.alloc(16 * 1024), 0, 16 * 1024, DAMAGED_AT);
  fsyncSync(file);
  closeSync(file);
  hosts.lab.storageOf(host).sync();
}

async function request(hosts: Scenario, host: PairHost, ...lines: string[]): Promise<void> {
  for (const line of [...lines, "flush"]) {
    expect(await runHmp(hosts, host, `qemu-io -d disk1-device/virtio-backend "${line}"`)).not.toMatch(/fail|error/i);
  }
}

const readDisk = (hosts: Scenario, host: PairHost): Buffer => readFileSync(diskOf(hosts, host));

async function reboot(hosts: Scenario, host: PairHost, meanwhile?: () => Promise<void>): Promise<void> {
  await powerOff(hosts, host);
  await meanwhile?.();
  hosts.cluster.powerOn(host);
}

async function expectDispute({ cluster, guest }: Scenario, primary: PairHost): Promise<void> {
  const problem = { type: "DisksHealthy", names: ["disk1", "fullResync", "/switchover"] } as const;
  for (const host of [primary, otherHost(primary)]) {
    await cluster.waitForProblem(host, guest.name, problem, waitTimeoutMs);
  }
}

async function expectEqual(hosts: Scenario, primary: PairHost): Promise<void> {
  const { cluster, guest } = hosts;
  await waitUntilOn(hosts, primary);
  const { sides } = await cluster.readGuest(guest.name);
  expect(pairHosts.map((host) => sides[host]?.report?.content?.isDisputed)).toEqual([undefined, undefined]);
  await cluster.waitFor("equal disks", () => readDisk(hosts, "a").equals(readDisk(hosts, "b")), waitTimeoutMs);
}

async function keepPrimary(hosts: Scenario, primary: PairHost): Promise<void> {
  const { cluster, guest } = hosts;
  cluster.reassign(guest.name, { checkpoint, fullResync: "decided" });
  await cluster.waitFor(
    "the end of the dispute",
    ([view]) => pairHosts.every((host) => view?.sides[host]?.report?.content?.isDisputed === undefined),
    waitTimeoutMs,
  );
  await expectEqual(hosts, primary);
}

test.each([
  { damaged: "a", role: "primary" },
  { damaged: "b", role: "standby" },
] as const)(
  "[damage-verified] damage that a verification finds on the $role stays a dispute through a reboot and a switchover",
  ({ damaged }) =>
    withHosts({}, async (hosts) => {
      const { cluster, guest } = hosts;
      const good = otherHost(damaged);
      await write(hosts);
      damage(hosts, damaged);
      cluster.reassign(guest.name, { checkpoint, verify: "now" });
      await expectDispute(hosts, "a");
      await reboot(hosts, "b", () => request(hosts, "a", `write -P 9 ${8 * MIB} 4k`));
      await waitUntilOn(hosts, "a");
      await switchOver(hosts, "a", "b");
      await expectDispute(hosts, "b");
      expect([hasWrites(hosts, good), hasWrites(hosts, damaged)]).toEqual([true, false]);
      expect(readDisk(hosts, "b")[8 * MIB]).toBe(9);

      await (good === "a" ? switchOver(hosts, "b", "a") : undefined);
      await keepPrimary(hosts, good);
      expect(hasWrites(hosts, damaged)).toBe(true);
    }),
  TIMEOUT_MS,
);

test.each([
  { event: "a reboot of the standby", damaged: "a", primary: "a" },
  { event: "a switchover", damaged: "b", primary: "b" },
] as const)(
  "[damage-compared] after $event, the comparison of a Block volume does not copy the primary's damage",
  ({ damaged, primary }) =>
    withHosts({ isBlock: true }, async (hosts) => {
      const { cluster, guest } = hosts;
      const good = otherHost(damaged);
      cluster.reassign(guest.name, { checkpoint });
      await write(hosts);
      damage(hosts, damaged);
      await (primary === "a" ? reboot(hosts, "b") : switchOver(hosts, "a", "b"));
      await expectDispute(hosts, primary);
      await waitUntilOn(hosts, primary);
      expect(hasWrites(hosts, good)).toBe(true);

      // This write is in the same 64 KiB as the damage.
      const besideAt = DAMAGED_AT - 4096;
      const goodData = readDisk(hosts, good).fill(9, besideAt, DAMAGED_AT);
      await reboot(hosts, good, () => request(hosts, primary, `write -P 9 ${besideAt} 4k`));
      await waitUntilOn(hosts, primary);
      await expectDispute(hosts, primary);
      expect(readDisk(hosts, good).equals(goodData)).toBe(true);

      // After the loss of a mirror, QEMU's bitmap shows only the granule of a write. So the standby gets nothing.
      await request(hosts, primary, `write -P 9 ${besideAt} 4k`);
      expect(await runHmp(hosts, primary, "block_job_cancel -f twinrun-mirror-1")).toBe("");
      await cluster.waitForProblem(primary, guest.name, { type: "InSync", names: ["would overwrite"] }, waitTimeoutMs);
      const { sides } = await cluster.readGuest(guest.name);
      expect([readDisk(hosts, good).equals(goodData), sides[good]?.report?.content?.state]).toEqual([
        true,
        "Consistent",
      ]);
      await keepPrimary(hosts, primary);
    }),
  TIMEOUT_MS,
);

test(
  "[ordinary-faults-heal] a Block volume heals by itself after a switchover, a power loss of either host and a replaced disk",
  () =>
    withHosts({ isBlock: true }, async (hosts) => {
      const { lab, cluster, guest } = hosts;
      cluster.reassign(guest.name, { checkpoint });
      await request(hosts, "a", `write -P 1 ${MIB} 1M`, `discard ${4 * MIB + 4096} 8k`, `write -z ${6 * MIB} 1M`);
      await switchOver(hosts, "a", "b");
      await expectEqual(hosts, "b");
      await request(hosts, "b", `discard ${10 * MIB} 1M`);
      await reboot(hosts, "a", () => request(hosts, "b", `write -P 2 ${12 * MIB} 1M`));
      await expectEqual(hosts, "b");
      await request(hosts, "b", `write -P 3 ${14 * MIB} 1M`);
      await reboot(hosts, "b", () => request(hosts, "a", `write -P 4 ${16 * MIB} 1M`));
      await expectEqual(hosts, "a");
      await reboot(hosts, "b", () => lab.storageOf("b").refill(diskOf(hosts, "b"), Buffer.alloc(32 * MIB)));
      await expectEqual(hosts, "a");
    }),
  TIMEOUT_MS,
);
