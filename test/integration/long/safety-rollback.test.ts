/** Upgrades and rollbacks with the real engines of the previous release: what each release wrote reaches the other replica. */
import { readFileSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { readProcText } from "../../../src/platform/linux/linux-process.ts";
import type { AvailabilityMode } from "../../../src/replication/core/messages.ts";
import { waitForShimCheckpoints } from "../../lab/checkpoint-path.ts";
import { createCluster } from "../../lab/cluster.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { waitForGuest } from "../../lab/guest-health.ts";
import { withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { compareMemory } from "../../lab/memory-comparison.ts";
import { otherHost, type PairHost, pairHosts, placeGuest } from "../../lab/placement.ts";
import { waitForActivityLog } from "../../lab/resyncs.ts";
import { expectUnnoticed, runHmp, type Scenario, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import {
  buildEarlierRelease,
  type InstalledRelease,
  installOnHosts,
  PREVIOUS_RELEASE,
  sourceTreeOf,
} from "../installed-release.ts";
import { writeNumber } from "../numbered-writes.ts";

const MIB = 2 ** 20;

/** `install` selects the release of the agents, and of the shims of the QEMUs, that start from then on. */
type Hosts = Scenario & { readonly install: (release: InstalledRelease) => void };

const pathOf = ({ guest }: Scenario, host: PairHost, disk: number): string =>
  present(guest.specs[host].disks[disk], "a disk").path;

function withHosts(body: (hosts: Hosts) => Promise<void>, mode: AvailabilityMode = "FaultTolerant"): Promise<void> {
  return withLab({}, async (lab) => {
    buildEarlierRelease(lab, PREVIOUS_RELEASE);
    const sourceTree = installOnHosts(lab, "earlier");
    const image = await provideImage("busybox", () => undefined);
    const request = { name: "guest", kind: "busybox", image, index: 0, disksCount: 2 } as const;
    const guest = placeGuest(lab, { ...request, options: { secondMonitor: true } }, "a");
    const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a", mode, sourceTree });
    cluster.start();
    await cluster.waitUntilProtected(waitTimeoutMs);
    await waitForGuest(guest, waitTimeoutMs);
    await waitForActivityLog(cluster, guest, "a");
    await body({ lab, cluster, guest, install: (release) => installOnHosts(lab, release) });
  });
}

/** Fills the start of that MiB of the second disk with its number, through the VM's device on `host`, and flushes it. */
async function write(hosts: Hosts, mib: number, host: PairHost = "a"): Promise<void> {
  for (const request of [`write -P ${mib} ${mib * MIB} 8k`, "flush"]) {
    expect(await runHmp(hosts, host, `qemu-io -d disk1-device/virtio-backend "${request}"`)).not.toMatch(
      /fail|error|cannot/i,
    );
  }
}

async function expectRelease({ lab, cluster, guest }: Hosts, host: PairHost, release: InstalledRelease): Promise<void> {
  const pid = present((await cluster.readGuest(guest.name)).sides[host]?.enginePid, "an engine");
  expect(readProcText(`/proc/${pid}/cmdline`)).toContain(join(sourceTreeOf(lab, release), "src/main/engine.ts"));
}

type Programs = Readonly<Record<"engine" | "shim", InstalledRelease>>;
const EARLIER: Programs = { engine: "earlier", shim: "earlier" };
const CURRENT: Programs = { engine: "current", shim: "current" };
const UPGRADED: Programs = { engine: "current", shim: "earlier" };
const ROLLED_BACK: Programs = { engine: "earlier", shim: "current" };

let lastNumber = 1000;

/** Expects that a client's write is confirmed, and reaches the standby. */
async function expectReplicatedWrite(hosts: Hosts, standby: PairHost): Promise<void> {
  const number = (lastNumber += 1);
  await writeNumber(hosts, number);
  const hasWrite = (): boolean => readFileSync(pathOf(hosts, standby, 0)).includes(`0 ${number}\n`);
  await hosts.cluster.waitFor(`the write is on ${standby}`, hasWrite, waitTimeoutMs);
}

/** Expects that these programs protect the VM on `primary`: with equal memory, or in HighAvailability with its writes. */
async function expectProtectedBy(
  hosts: Hosts,
  primary: PairHost,
  programs: Readonly<Record<PairHost, Programs>>,
): Promise<void> {
  const { lab, cluster, guest } = hosts;
  await waitUntilOn(hosts, primary);
  const { sides } = await cluster.readGuest(guest.name);
  for (const host of pairHosts) {
    await expectRelease(hosts, host, programs[host].engine);
    const maps = readProcText(`/proc/${present(sides[host]?.qemu, "a QEMU").pid}/maps`) ?? "";
    expect(/\S+twinrun-shim\.so/.exec(maps)?.[0]).toBe(
      realpathSync(join(sourceTreeOf(lab, programs[host].shim), "build/twinrun-shim.so")),
    );
  }
  if (cluster.modeOf(guest.name) === "HighAvailability") {
    return expectReplicatedWrite(hosts, otherHost(primary));
  }
  if (programs[primary].engine === "current") {
    await waitForShimCheckpoints(cluster, guest.name, waitTimeoutMs);
  }
  expect((await compareMemory(cluster, guest.name)).differing).toEqual([]);
}

async function waitUntilAlone(hosts: Hosts, release: InstalledRelease, host: PairHost = "a"): Promise<void> {
  await hosts.cluster.waitFor(
    `the VM runs alone on ${host}`,
    ([view]) => view?.sides[host]?.report?.state === "alone",
    waitTimeoutMs,
  );
  await expectRelease(hosts, host, release);
}

async function expectEqualDisks(hosts: Hosts, writtenMibs: readonly number[]): Promise<void> {
  await waitUntilOn(hosts, "a");
  for (const disk of [0, 1]) {
    const { differingOffsets } = await compareDisks(pathOf(hosts, "a", disk), pathOf(hosts, "b", disk), 10_000);
    expect(differingOffsets).toEqual([]);
  }
  const standby = readFileSync(pathOf(hosts, "b", 1));
  expect(writtenMibs.map((mib) => standby[mib * MIB])).toEqual(writtenMibs);
}

async function rollBackRunningVm(hosts: Hosts): Promise<void> {
  const { cluster, install } = hosts;
  await cluster.agents.b.stop();
  await waitUntilAlone(hosts, "current");
  await cluster.agents.a.stop();
  install("earlier");
  pairHosts.forEach((host) => cluster.startAgent(host));
  await waitUntilOn(hosts, "a");
  expect((await compareMemory(cluster, hosts.guest.name)).differing).toEqual([]);
  await write(hosts, 1);
  await cluster.agents.b.stop();
  await waitUntilAlone(hosts, "earlier");
  await write(hosts, 2);
  await cluster.agents.a.stop();
  install("current");
  pairHosts.forEach((host) => cluster.startAgent(host));
}

/** Upgrades B and then A. In between, each combination of engine and shim is a standby, takes the VM over and replicates it. */
async function upgradeRunningVm(hosts: Hosts): Promise<void> {
  const { cluster, guest, install } = hosts;
  await cluster.agents.b.stop();
  await waitUntilAlone(hosts, "earlier");
  await write(hosts, 4);
  install("current");
  cluster.startAgent("b");
  await expectEqualDisks(hosts, [4]);
  await expectProtectedBy(hosts, "a", { a: EARLIER, b: UPGRADED });

  await cluster.powerOff("a");
  await waitUntilAlone(hosts, "current", "b");
  await write(hosts, 5, "b");
  install("earlier");
  cluster.powerOn("a");
  await expectProtectedBy(hosts, "b", { a: EARLIER, b: UPGRADED });
  install("current");
  await cluster.killQemu("b", guest.name);
  await expectProtectedBy(hosts, "a", { a: EARLIER, b: CURRENT });
  await cluster.killQemu("a", guest.name);
  await expectProtectedBy(hosts, "b", { a: ROLLED_BACK, b: CURRENT });
  await cluster.killQemu("b", guest.name);
  await expectProtectedBy(hosts, "a", { a: ROLLED_BACK, b: CURRENT });
  await expectEqualDisks(hosts, [4, 5]);

  await cluster.agents.b.stop();
  await waitUntilAlone(hosts, "earlier");
  await cluster.agents.a.stop();
  pairHosts.forEach((host) => cluster.startAgent(host));
  await expectProtectedBy(hosts, "a", { a: CURRENT, b: CURRENT });
}

test(
  "an upgrade from the previous release, failovers between the two and a rollback lose no connection and no write",
  () =>
    withHosts((hosts) =>
      expectUnnoticed(hosts, async () => {
        await upgradeRunningVm(hosts);
        await rollBackRunningVm(hosts);
        await expectEqualDisks(hosts, [1, 2, 4, 5]);
      }),
    ),
  6 * waitTimeoutMs,
);

test(
  "in HighAvailability the engines and shims of both releases replicate in both roles",
  () => withHosts(upgradeRunningVm, "HighAvailability"),
  6 * waitTimeoutMs,
);
