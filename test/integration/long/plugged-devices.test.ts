/** What is plugged into a guest, or taken out of it, past everything that refuses it, where there is more to it than a takeover. */
import { expect, test } from "@jest/globals";
import {
  ask,
  patienceMs,
  plugDisk,
  readHuman,
  type Story,
  tellToClients,
  waitForFault,
  waitUntilOnB,
  withMonitor,
} from "../guest-story.ts";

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
  "in HighAvailability a disk that is plugged in is told, and the guest runs on with it",
  async () => {
    await tellToClients({ mode: "HighAvailability", options: { secondMonitor: true } }, async (story) => {
      await withMonitor(story, "a", (monitor) => plugDisk(story, monitor));
      await waitForFault(story);
      const [view] = await story.cluster.waitUntilProtected(patienceMs);
      expect(view?.primary).toBe("a");
      await expectDevices(story, "vda vdb eth0 1");
    });
  },
  2 * patienceMs,
);

test(
  "a disk that is plugged into a guest without a standby stays, and the reason why there is none any more is told",
  async () => {
    await tellToClients({ options: { secondMonitor: true } }, async (story) => {
      const { cluster, guest } = story;
      await cluster.powerOff("b");
      await cluster.waitFor("it is alone", ([view]) => view?.sides.a?.report?.state === "alone", patienceMs);
      await withMonitor(story, "a", (monitor) => plugDisk(story, monitor));
      cluster.powerOn("b");
      await cluster.waitForWords("a", guest.name, /has 2 devices virtio-blk-pci, the standby's QEMU 1/, patienceMs);
      await expectDevices(story, "vda vdb eth0 1");
      // The guest has a say in it, and its disk goes when it has let it go.
      await readHuman(story, "a", "device_del plugged");
      await cluster.waitUntilProtected(patienceMs);
      await expectDevices(story, "vda eth0 1");
      await cluster.killQemu("a", guest.name);
      await waitUntilOnB(story);
    });
  },
  3 * patienceMs,
);

test(
  "a disk that the guest lets go of is gone on whichever side; clients notice nothing, and why no standby is taken is told",
  async () => {
    await tellToClients({ disksCount: 3, options: { secondMonitor: true } }, async (story) => {
      const { cluster, guest } = story;
      await readHuman(story, "a", "device_del disk2-device");
      await waitForFault(story);
      // If QEMU's event comes first, B takes over and the guest lets the disk go there; if a checkpoint fails first, it stays.
      await cluster.waitForWords("b", guest.name, /has 2 devices virtio-blk-pci, the standby's QEMU 3/, patienceMs);
      await expectDevices(story, "vda vdb eth0 1");
    });
  },
  2 * patienceMs,
);
