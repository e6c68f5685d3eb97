/** Device state after a takeover, and device changes under protection. */
import { expect, test } from "@jest/globals";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { QmpFailure } from "../../src/platform/qemu/qmp-failure.ts";
import { askAgent } from "../lab/guest-acts.ts";
import { agentChannelOf } from "../lab/guests.ts";
import { type PairHost } from "../lab/placement.ts";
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
} from "./guest-story.ts";
import { type Pair, sharePair } from "./shared-pair.ts";

const withPair = sharePair({
  disksCount: 3,
  options: { vcpuCount: 4, memoryMiB: 192, display: true, secondMonitor: true, devices: ["agent", "balloon"] },
});
/** Busy clients would take most of the CPU from the guest while it fills its memory and its balloon. */
const withClients = (body: (pair: Pair) => Promise<void>): Promise<void> =>
  withPair((pair) => expectUnnoticed(pair, () => body(pair), { thinkMs: 200 }));

test(
  "display, balloon and frozen file systems survive a takeover; disks cannot be resized",
  async () => {
    await withClients(async (story) => {
      const { cluster, guest, primary, standby } = story;
      const agent = (host: PairHost, command: string): Promise<unknown> =>
        askAgent(agentChannelOf(guest.specs[host]), command, patienceMs);
      expect(await ask(story, "devices")).toBe("vda vdb vdc eth0 4");
      const blank = await readScreen(story, primary);
      expect(await ask(story, "draw twinrun")).toBe("done");
      const drawn = await readScreen(story, primary);
      expect(drawn.equals(blank)).toBe(false);
      await setBalloon(story, primary, 128);
      const remembered = await ask(story, "remember");
      expect(remembered).toMatch(/^[0-9a-f]{40}/);
      expect(await ask(story, "mount vdc")).toBe("done");
      expect(await ask(story, "write before")).toBe("before");
      expect(await agent(primary, "guest-fsfreeze-freeze")).toEqual({ return: 1 });
      await expectNoResize(story);
      // Unlike network output, the guest agent's responses are not buffered until the standby acknowledges them.
      expect(await ask(story, "devices")).toBe("vda vdb vdc eth0 4");
      await cluster.waitUntilProtected(patienceMs);

      await cluster.killQemu(primary, guest.name);
      await waitUntilOn(story, standby);
      expect((await readScreen(story, standby)).equals(drawn)).toBe(true);
      expect(await readHuman(story, standby, "info balloon")).toContain("actual=128");
      expect(await ask(story, "recall")).toBe(remembered);
      await setBalloon(story, standby, 192);
      expect(await ask(story, "recall")).toBe(remembered);
      expect(await agent(standby, "guest-fsfreeze-status")).toEqual({ return: "frozen" });
      expect(await agent(standby, "guest-fsfreeze-thaw")).toEqual({ return: 1 });
      expect(await ask(story, "write after")).toBe("after");
    });
  },
  3 * patienceMs,
);

test(
  "a disk hotplugged into one side despite the policies is dropped: the guest fails over without it",
  async () => {
    await withClients(async (story) => {
      const { primary, standby } = story;
      expect(await ask(story, "devices")).toBe("vda vdb vdc eth0 4");
      await withMonitor(story, primary, (monitor) => plugDisk(story, monitor));
      await waitUntilOn(story, standby);
      expect(await ask(story, "devices")).toBe("vda vdb vdc eth0 4");
      await waitForFault(story, primary);
    });
  },
  2 * patienceMs,
);

async function setBalloon(story: Story, host: PairHost, mib: number): Promise<void> {
  expect(await readHuman(story, host, `balloon ${mib}`)).toBe("");
  const deadlineMs = Date.now() + patienceMs;
  while ((await readHuman(story, host, "info balloon")).trim() !== `balloon: actual=${mib}`) {
    expect(Date.now()).toBeLessThan(deadlineMs);
    await sleep(100);
  }
}

async function readScreen(story: Story, host: PairHost): Promise<Buffer> {
  const path = join(story.lab.logDirectory, `screen-${host}.ppm`);
  expect(await readHuman(story, host, `screendump ${path}`)).toBe("");
  return readFileSync(path);
}

/** QEMU itself refuses that while a disk is mirrored, whoever asks. */
async function expectNoResize(story: Pair): Promise<void> {
  const { id, path, sizeBytes } = present(story.guest.specs[story.primary].disks[0], "a disk");
  const refused = await withMonitor(story, story.primary, (monitor) =>
    monitor.execute("block_resize", { "node-name": id, size: 2 * sizeBytes }).catch((error: unknown) => error),
  );
  expect(refused).toBeInstanceOf(QmpFailure);
  expect((refused as QmpFailure).message).toMatch(/in use|busy|conflict/i);
  expect(statSync(path).size).toBe(sizeBytes);
}
