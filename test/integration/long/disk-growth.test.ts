/** Disks grow under counting clients, with real engines, QEMUs and a vault. */
import { describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { appendFileSync, mkdirSync, readFileSync, renameSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { present } from "../../../src/lib/assert.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { secondMonitorOf } from "../../lab/guests.ts";
import { otherHost, type PairHost, pairHosts } from "../../lab/placement.ts";
import { configureRecovery, startRemoteVault, waitForNewPoints } from "../../lab/remote-vault.ts";
import {
  countBoots,
  expectUnnoticed,
  runGuestScenario,
  runInGuest,
  type Scenario,
  waitForBoots,
  waitUntilOn,
  withMonitor,
} from "../guest-scenario.ts";
import { type Pair, sharePair } from "../shared-pair.ts";
import { provideWindowsImage } from "../../lab/windows-guest.ts";

const TIMEOUT_MS = 600_000;
const WAIT_MS = 90_000;
const MIB = 2 ** 20;
const GIB = 2 ** 30;

const pathOf = ({ guest }: Scenario, host: PairHost, disk: number): string =>
  present(guest.specs[host].disks[disk], "a disk").path;

/** Replaces the guest's command service with a shell, by a second archive in its initramfs. */
function addShell({ lab, cluster, guest }: Scenario): void {
  const cwd = join(lab.diskDirectory("q"), "shell");
  mkdirSync(join(cwd, "bin"), { recursive: true });
  writeFileSync(join(cwd, "bin/serve-acts.sh"), '#!/bin/busybox sh\nread -r line\neval "$line"\n', { mode: 0o755 });
  const archive = execFileSync("cpio", ["--quiet", "--create", "--format=newc"], { cwd, input: "bin/serve-acts.sh\n" });
  const image = { ...guest.specs.a.image, initrd: join(cwd, "initrd.img") };
  writeFileSync(image.initrd, Buffer.concat([readFileSync(guest.specs.a.image.initrd), archive]));
  pairHosts.forEach((host) => Object.assign(guest.specs[host], { image }));
  cluster.setMode("FaultTolerant", guest.name); // Writes the assignments again.
}

/** disk0 becomes an image of 1 GiB, and disk1 a block device. */
function prepareDisks(scenario: Scenario): void {
  for (const host of pairHosts) {
    truncateSync(pathOf(scenario, host, 0), GIB);
    const path = pathOf(scenario, host, 1);
    renameSync(path, `${path}.image`);
    const loop = execFileSync("losetup", ["--find", "--show", `${path}.image`], { encoding: "utf8" }).trim();
    execFileSync("mknod", [path, "b", "7", loop.replace("/dev/loop", "")]);
  }
  addShell(scenario);
}

/** The new part has other data on each host, as on a thick logical volume. */
function expandDevice(pair: Pair, host: PairHost): number {
  const path = pathOf(pair, host, 1);
  appendFileSync(`${path}.image`, randomBytes(8 * MIB));
  execFileSync("losetup", ["--set-capacity", path]);
  return statSync(`${path}.image`).size;
}

const hashNewPart = (pair: Pair, host: PairHost): string =>
  execFileSync("sh", [
    "-c",
    'dd if="$0" bs=1M skip=128 count=7 iflag=direct status=none | sha1sum',
    pathOf(pair, host, 1),
  ]).toString();

function requestSize({ cluster, guest }: Pair, disk: number, bytes: number): void {
  cluster.reassign(guest.name, { checkpoint: {}, diskSizes: [{ id: `disk${disk}`, bytes }] });
}

async function waitForSize({ cluster }: Pair, disk: number, bytes: number): Promise<void> {
  await cluster.waitFor(
    `disk${disk} has ${bytes} bytes on both hosts`,
    ([view]) =>
      view?.isProtected === true &&
      pairHosts.every((host) => view.sides[host]?.report?.diskSizes?.[disk]?.bytes === bytes),
    WAIT_MS,
  );
}

async function grow(pair: Pair, disk: number, bytes: number): Promise<void> {
  requestSize(pair, disk, bytes);
  await waitForSize(pair, disk, bytes);
}

const readSize = async (pair: Pair, device: string): Promise<number> =>
  512 * Number(await runInGuest(pair, `cat /sys/block/${device}/size`));

/** Has the guest write the disk's size into its last sector. */
async function markEnd(pair: Pair, device: string, bytes: number): Promise<void> {
  expect(await readSize(pair, device)).toBe(bytes);
  const write = `echo ${bytes} | dd of=/dev/${device} seek=${bytes / 512 - 1} conv=sync,fsync,notrunc 2>/dev/null`;
  expect(await runInGuest(pair, `${write}; echo $?`)).toBe("0");
}

async function expectMark(pair: Pair, device: string, bytes: number): Promise<void> {
  const read = `dd if=/dev/${device} skip=${bytes / 512 - 1} count=1 iflag=direct 2>&1 | head -n 1`;
  expect(await runInGuest(pair, read)).toBe(String(bytes));
}

async function expectEqual(one: string, other: string): Promise<void> {
  expect(statSync(one).size).toBe(statSync(other).size);
  expect((await compareDisks(one, other, WAIT_MS)).differingOffsets).toEqual([]);
}

async function failOver(pair: Pair, from = pair.primary): Promise<void> {
  await pair.cluster.killQemu(from, pair.guest.name);
  await waitUntilOn(pair, otherHost(from));
}

const readLog = ({ lab }: Pair, host: PairHost): string =>
  readFileSync(join(lab.logDirectory, `agent-${host}.log`), "utf8");

describe("virtio disks", () => {
  const withPair = sharePair({
    disksCount: 2,
    options: { secondMonitor: true },
    environment: { TWINRUN_FAIL_POINTS: "1" },
    prepare: prepareDisks,
  });

  test(
    "[disk-growth] an image grows from 1 to 2 GiB without a resync, the vault follows, and a failover loses nothing",
    () =>
      withPair(async (pair) => {
        const { lab, cluster, guest } = pair;
        const vault = await startRemoteVault(lab);
        configureRecovery(lab, guest.name, { vault, objectiveSeconds: 5 });
        const countComparisons = (): number =>
          pairHosts.flatMap((host) => readLog(pair, host).match(/"isKnown":false/g) ?? []).length;
        await expectUnnoticed(pair, async () => {
          await waitForNewPoints(cluster, guest.name, 2, WAIT_MS);
          const [sinceMs, comparisons] = [Date.now(), countComparisons()];
          expect(comparisons).toBeGreaterThan(0);
          await grow(pair, 0, 2 * GIB);
          await markEnd(pair, "vda", 2 * GIB);
          await waitForNewPoints(cluster, guest.name, 1, WAIT_MS);
          expect(cluster.listTransitions(guest.name, sinceMs)).toEqual([]);
          expect(countComparisons()).toBe(comparisons);
          await failOver(pair);
          await expectMark(pair, "vda", 2 * GIB);
          await markEnd(pair, "vda", 2 * GIB); // QEMU would abort on a bitmap of the old size.
        });
        await waitForNewPoints(cluster, guest.name, 1, WAIT_MS);
        const { directory } = await vault.read(guest.name, 512);
        await expectEqual(join(directory, "newest.raw"), pathOf(pair, pair.primary, 0));
        configureRecovery(lab, guest.name, undefined);
      }),
    TIMEOUT_MS,
  );

  test(
    "[libvirt-resize] libvirt cannot resize the disk of either replica",
    () =>
      withPair(async (pair) => {
        for (const host of pairHosts) {
          const socket = connect(secondMonitorOf(pair.guest.specs[host]));
          socket.write('{"execute":"qmp_capabilities","id":"libvirt-1"}\r\n');
          socket.write('{"execute":"block_resize","arguments":{"node-name":"disk0","size":512},"id":"libvirt-2"}\r\n');
          let response = "{}";
          for await (response of createInterface({ input: socket })) {
            if (response.includes("libvirt-2")) {
              break;
            }
          }
          socket.destroy();
          expect(JSON.parse(response)).toMatchObject({ error: { class: "CommandNotFound" } });
          expect(statSync(pathOf(pair, host, 0)).size).toBeGreaterThanOrEqual(GIB);
        }
      }),
    TIMEOUT_MS,
  );

  test(
    "a block device grows once both are expanded, also with a new engine or a failover in between",
    () =>
      withPair((pair) =>
        expectUnnoticed(pair, async () => {
          const { cluster, guest, primary, standby } = pair;
          const bytes = expandDevice(pair, primary);
          // Without a standby, the next engine attaches to the same QEMU.
          await cluster.killQemu(standby, guest.name);
          await cluster.waitFor("it runs alone", ([view]) => view?.report?.outputMode === "open", WAIT_MS);
          await cluster.killEngine(primary, guest.name);
          requestSize(pair, 1, bytes);
          await cluster.waitFor("it waits", ([view]) => view?.report?.diskSizes?.[1]?.growth !== undefined, WAIT_MS);
          expect(await readSize(pair, "vdb")).toBe(bytes - 8 * MIB);
          expandDevice(pair, standby);
          await waitForSize(pair, 1, bytes);
          await markEnd(pair, "vdb", bytes);
          expect(hashNewPart(pair, "a")).toBe(hashNewPart(pair, "b"));

          const owner = present((await cluster.readGuest(guest.name)).primary, "a primary");
          const larger = expandDevice(pair, otherHost(owner));
          await failOver(pair, owner);
          await waitForSize(pair, 1, bytes);
          const devices = await withMonitor(pair, otherHost(owner), (monitor) => monitor.execute("query-block", {}));
          expect(devices[1]?.inserted?.image["virtual-size"]).toBe(bytes);
          expandDevice(pair, owner);
          requestSize(pair, 1, larger);
          await waitForSize(pair, 1, larger);
          await expectMark(pair, "vdb", bytes);
          await markEnd(pair, "vdb", larger);
        }),
      ),
    TIMEOUT_MS,
  );

  test.each([
    "growthCopied both",
    "growthPaused engine",
    "growthResized engine",
    "growthResized both",
    "growthResumed both",
  ])(
    "a crash loses nothing, and the disk grows afterwards: %s",
    (point) =>
      withPair((pair) =>
        expectUnnoticed(pair, async () => {
          const { cluster, guest, primary } = pair;
          const [bytes, sinceMs] = [(await readSize(pair, "vda")) + 16 * MIB, Date.now()];
          await cluster.armFailPoint(primary, guest.name, point);
          await grow(pair, 0, bytes);
          expect(cluster.listTransitions(guest.name, sinceMs)).not.toEqual([]);
          await markEnd(pair, "vda", bytes);
        }),
      ),
    TIMEOUT_MS,
  );

  test(
    "in HighAvailability the VM boots on the other host with what it wrote to the new part",
    () =>
      withPair(
        async (pair) => {
          const [bytes, boots] = [(await readSize(pair, "vda")) + GIB, countBoots(pair.guest)];
          await expectUnnoticed(pair, () => grow(pair, 0, bytes));
          await markEnd(pair, "vda", bytes);
          await failOver(pair);
          await waitForBoots(pair.guest, boots + 1);
          await expectMark(pair, "vda", bytes);
        },
        { mode: "HighAvailability" },
      ),
    TIMEOUT_MS,
  );
});

test(
  "SCSI and SATA disks grow, and the guest uses the new parts throughout a failover",
  async () => {
    const { kernel, initrd } = await provideWindowsImage(() => undefined);
    const options = { memoryMiB: 256, buses: ["scsi", "sata"] } as const;
    await runGuestScenario(
      { image: { kernel, initrd }, disksCount: 2, options, prepare: addShell },
      async (scenario) => {
        const pair = { ...scenario, primary: "a", standby: "b" } as const;
        const bytes = 256 * MIB;
        const findDevice = (vendor: string): Promise<string> =>
          runInGuest(pair, `grep -l ${vendor} /sys/block/*/device/vendor | cut -d/ -f4`);
        const [scsi, sata] = [await findDevice("QEMU"), await findDevice("ATA")];
        await grow(pair, 0, bytes);
        await markEnd(pair, scsi, bytes);
        await grow(pair, 1, bytes);
        // SATA has no notification, and Linux identifies the disk again only in a scan of its port.
        expect(await readSize(pair, sata)).toBe(128 * MIB);
        const scan = 'for host in /sys/class/scsi_host/*; do echo "- - -" >$host/scan; done';
        await runInGuest(pair, `${scan}; echo 1 >/sys/block/${sata}/device/rescan; echo done`);
        await markEnd(pair, sata, bytes);

        const read = `dd if=/dev/${scsi} of=/dev/null skip=${bytes / 1024} count=4096 iflag=direct || touch /tmp/failed`;
        await runInGuest(pair, `while :; do ${read}; done >/dev/null 2>&1 </dev/null & echo done`);
        await failOver(pair);
        await expectMark(pair, scsi, bytes);
        await expectMark(pair, sata, bytes);
        expect(await runInGuest(pair, "test -e /tmp/failed; echo $?")).toBe("1");
        expect(countBoots(pair.guest)).toBe(1);
      },
    );
  },
  TIMEOUT_MS,
);
