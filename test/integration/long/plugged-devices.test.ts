/** Hotplug and unplug that bypass the policies, in the cases that a takeover alone does not resolve. */
import { expect, test } from "@jest/globals";
import {
  ask,
  patienceMs,
  plugDisk,
  readHuman,
  type Story,
  waitForFault,
  withMonitor,
  expectUnnoticed,
  waitUntilOn,
} from "../guest-story.ts";
import { type Pair, sharePair, type PairOptions } from "../shared-pair.ts";

const withPair = sharePair({ disksCount: 3, options: { secondMonitor: true } });
const withClients = (body: (pair: Pair) => Promise<void>, options?: PairOptions): Promise<void> =>
  withPair((pair) => expectUnnoticed(pair, () => body(pair)), options);
const refusal = { type: "InSync", reason: "Unprotected", names: ["virtio-blk-pci"] } as const;

/** The guest learns of a change some time after its QEMU. */
async function expectDevices(story: Story, expected: string): Promise<void> {
  const deadlineMs = Date.now() + patienceMs;
  let devices = await ask(story, "devices");
  while (devices !== expected && Date.now() < deadlineMs) {
    devices = await ask(story, "devices");
  }
  expect(devices).toBe(expected);
}

test(
  "a disk hotplugged into a guest without a standby stays, and the status explains why no standby is accepted",
  async () => {
    await withClients(async (story) => {
      const { cluster, guest, primary, standby } = story;
      await cluster.powerOff(standby);
      await cluster.waitFor("it is alone", ([view]) => view?.sides[primary]?.report?.state === "alone", patienceMs);
      await withMonitor(story, primary, (monitor) => plugDisk(story, monitor));
      cluster.powerOn(standby);
      await cluster.waitForProblem(primary, guest.name, refusal, patienceMs);
      await expectDevices(story, "vda vdb vdc vdd eth0 1");
      // Unplugging needs the guest's cooperation: the disk goes once the guest releases it.
      await readHuman(story, primary, "device_del plugged");
      await cluster.waitUntilProtected(patienceMs);
      await expectDevices(story, "vda vdb vdc eth0 1");
      await cluster.killQemu(primary, guest.name);
      await waitUntilOn(story, standby);
    });
  },
  3 * patienceMs,
);

test(
  "in HighAvailability a hotplugged disk is reported, and the guest keeps running with it",
  async () => {
    await withClients(
      async (story) => {
        const { primary } = story;
        await withMonitor(story, primary, (monitor) => plugDisk(story, monitor));
        await waitForFault(story, primary);
        const [view] = await story.cluster.waitUntilProtected(patienceMs);
        expect(view?.primary).toBe(primary);
        await expectDevices(story, "vda vdb vdc vdd eth0 1");
      },
      { mode: "HighAvailability", consumes: true },
    );
  },
  2 * patienceMs,
);

test(
  "a disk that the guest releases is gone on either side; clients notice nothing, and the missing standby is explained",
  async () => {
    await withClients(
      async (story) => {
        const { cluster, guest, primary, standby } = story;
        await readHuman(story, primary, "device_del disk2-device");
        await waitForFault(story, primary);
        // If QEMU's event comes first, the standby takes over and the disk goes there; if a checkpoint fails first, it stays.
        await cluster.waitForProblem(standby, guest.name, refusal, patienceMs);
        await expectDevices(story, "vda vdb eth0 1");
      },
      { consumes: true },
    );
  },
  2 * patienceMs,
);
