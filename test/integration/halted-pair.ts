/** Two hosts with volatile caches and a VM without an OS, whose second disk the tests write through its device. */
import { randomBytes } from "node:crypto";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { createCluster } from "../lab/cluster.ts";
import { withLab } from "../lab/hosts.ts";
import { type PairHost, pairHosts, placeGuest } from "../lab/placement.ts";
import { runHmp, type Scenario, waitTimeoutMs, waitUntilOn } from "./guest-scenario.ts";
import { buildEarlierRelease, installOnHosts, sourceTreeOf } from "./installed-release.ts";

export const MIB = 2 ** 20;
/** The image from which the VM's second disk was created. */
export const IMAGE = randomBytes(32 * MIB);
export const WRITTEN = Buffer.alloc(2 * MIB, 7);

export const diskOf = ({ guest }: Pick<Scenario, "guest">, host: PairHost): string =>
  present(guest.specs[host].disks[1], "a disk").path;
export const hasWrites = (hosts: Scenario, host: PairHost): boolean =>
  readFileSync(diskOf(hosts, host))
    .subarray(MIB, MIB + WRITTEN.length)
    .equals(WRITTEN);

/** A multiboot header, then cli and hlt in a loop. The tests write through the VM's disk device, so they need not wait for an OS. */
function createHaltingImage(directory: string) {
  const words = Uint32Array.of(0x1badb002, 0x10000, -0x1baeb002, MIB, MIB, 0, 0, MIB + 32, 0xfdebf4fa);
  const kernel = join(directory, "halt");
  writeFileSync(kernel, Buffer.concat([Buffer.from(words.buffer)], 8192));
  return { kernel, initrd: kernel };
}

type HostsOptions = {
  readonly isBlock?: boolean;
  readonly release?: string;
  /** Lets the current engine adopt the QEMUs of a release whose own shim it would refuse. */
  readonly hasCurrentShim?: boolean;
  readonly durableCommits?: boolean;
};

export function withHosts(
  { isBlock = false, release = "", hasCurrentShim = false, durableCommits = true }: HostsOptions,
  body: (hosts: Scenario) => Promise<void>,
): Promise<void> {
  return withLab({ volatileCaches: true }, async (lab) => {
    if (release !== "") {
      buildEarlierRelease(lab, release);
    }
    if (hasCurrentShim) {
      const shim = "build/twinrun-shim.so";
      copyFileSync(join(sourceTreeOf(lab, "current"), shim), join(sourceTreeOf(lab, "earlier"), shim));
    }
    const sourceTree = installOnHosts(lab, release === "" ? "current" : "earlier");
    const image = createHaltingImage(lab.diskDirectory("q"));
    const request = { name: "guest", kind: "busybox", image, index: 0, disksCount: 2 } as const;
    const guest = placeGuest(lab, { ...request, options: { secondMonitor: true, memoryMiB: 32 } }, "a");
    for (const host of pairHosts) {
      writeFileSync(diskOf({ guest }, host), host === "a" ? IMAGE : Buffer.alloc(IMAGE.length));
      if (isBlock) {
        lab.storageOf(host).addDevice(diskOf({ guest }, host));
      }
    }
    const cluster = await createCluster(lab, {
      guests: [guest],
      firstPrimary: "a",
      sourceTree,
      checkpoint: { durableCommits },
    });
    cluster.start();
    await cluster.waitUntilProtected(waitTimeoutMs);
    await body({ lab, cluster, guest });
  });
}

/** The VM on A writes. Resolves when the standby has stored a position after that, so that no record lists the writes as missing. */
export async function write(hosts: Scenario): Promise<void> {
  const { cluster, guest, lab } = hosts;
  for (const request of [`write -P 7 ${MIB} ${WRITTEN.length}`, "flush"]) {
    expect(await runHmp(hosts, "a", `qemu-io -d disk1-device/virtio-backend "${request}"`)).not.toMatch(/fail|error/i);
  }
  const readRecord = (): string =>
    readFileSync(join(lab.diskDirectory("b"), guest.name, "guest@host-b.changes"), "utf8");
  const readEpoch = (): string | undefined => /"epoch":\d+/.exec(readRecord())?.[0];
  const before = readEpoch();
  await cluster.waitFor("the standby's position", () => readEpoch() !== before && hasWrites(hosts, "b"), waitTimeoutMs);
}

export async function powerOff({ cluster }: Scenario, host: PairHost): Promise<void> {
  await cluster.powerOff(host);
  await cluster.waitFor("the other host is alone", ([view]) => view?.report?.state === "alone", waitTimeoutMs);
}

export async function switchOver(hosts: Scenario, from: PairHost, to: PairHost): Promise<void> {
  expect(await hosts.cluster.switchOver(from, hosts.guest.name)).toMatchObject({ accepted: true });
  await waitUntilOn(hosts, to);
}
