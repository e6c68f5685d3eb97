/** The lab's power loss drops exactly what was not synced, and its volumes can come back with other content. */
import { expect, test } from "@jest/globals";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Lab, runCommand, withLab } from "./hosts.ts";
import { pairHosts, type PairHost } from "./placement.ts";

const BLOCK_BYTES = 4096;
const TIMEOUT_MS = 120_000;
const disks = ["image", "volume/image", "device"];

const pathOf = (lab: Lab, name: string, host: PairHost = "a"): string => join(lab.diskDirectory(host), name);

/** Each disk has three blocks, filled with the name of its host. */
const withDisks = <T>(body: (lab: Lab) => Promise<T>): Promise<T> =>
  withLab({ volatileCaches: true }, (lab) => {
    for (const host of pairHosts) {
      lab.storageOf(host).addFileSystem(pathOf(lab, "volume", host));
      disks.forEach((name) => writeFileSync(pathOf(lab, name, host), Buffer.alloc(3 * BLOCK_BYTES, host)));
      lab.storageOf(host).addDevice(pathOf(lab, "device", host));
    }
    lab.spawn("q", ["sleep", "600"]); // Its mount namespace has a copy of every mount.
    return body(lab);
  });

/** Writes an x to a block of each disk of A. */
async function write(lab: Lab, block: number, flags = ""): Promise<void> {
  const script = `for disk; do printf x | dd of=$disk bs=${BLOCK_BYTES} seek=${block} conv=sync,notrunc ${flags}; done`;
  await lab.execute("a", ["sh", "-ec", script, "sh", ...disks.map((name) => pathOf(lab, name))]);
}

/** Returns the first character of each block, for each disk of A. */
const read = (lab: Lab): string[] =>
  disks.map((name) =>
    String.fromCharCode(...readFileSync(pathOf(lab, name)).filter((_, at) => at % BLOCK_BYTES === 0)),
  );

test(
  "a power loss drops buffered and direct writes that were not synced, and the lab leaves nothing behind",
  async () => {
    const countLoops = (id: string): number => runCommand(["losetup", "--list"]).split(id).length - 1;
    const id = await withDisks(async (lab) => {
      expect(statSync(pathOf(lab, "device")).isBlockDevice()).toBe(true);
      await write(lab, 0, "conv=fsync");
      await write(lab, 1, "oflag=direct");
      await write(lab, 2);
      expect(read(lab)).toEqual(["xxx", "xxx", "xxx"]);
      await lab.powerOff("a");
      expect(read(lab)).toEqual(["xaa", "xaa", "xaa"]);

      lab.powerOn("a");
      const bootId = "/proc/sys/kernel/random/boot_id";
      expect(await lab.execute("a", ["cat", bootId])).not.toBe(readFileSync(bootId, "utf8"));
      await write(lab, 2);
      lab.storageOf("a").sync();
      await lab.powerOff("a");
      expect(read(lab)).toEqual(["xax", "xax", "xax"]);
      expect(countLoops(lab.id)).toBe(8);
      return lab.id;
    });
    expect(readFileSync("/proc/self/mounts", "utf8")).not.toContain(id);
    // The kernel releases nested loop devices one after the other.
    while (countLoops(id) > 0) {
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  },
  TIMEOUT_MS,
);

test(
  "volumes and hosts come back reverted, cloned, refilled or renamed",
  () =>
    withDisks(async (lab) => {
      const storage = lab.storageOf("a");
      const [image, volume, device] = [pathOf(lab, "image"), pathOf(lab, "volume"), pathOf(lab, "device")];
      await write(lab, 0, "conv=fsync");
      const { ino, ctimeMs } = statSync(image);
      const snapshot = await storage.snapshot();
      await write(lab, 1, "conv=fsync");
      await expect(storage.revert(snapshot)).rejects.toThrow("power off");
      await lab.powerOff("a");

      await storage.revert(snapshot, [volume]);
      expect(read(lab)).toEqual(["xxa", "xaa", "xxa"]);
      await storage.revert(snapshot);
      expect(read(lab)).toEqual(["xaa", "xaa", "xaa"]);
      expect(statSync(image)).toMatchObject({ ino, ctimeMs });
      await storage.revert(await lab.storageOf("b").snapshot(), [volume, device]);
      expect(read(lab)).toEqual(["xaa", "bbb", "bbb"]);

      await storage.refill(device, image);
      await storage.refill(image, Buffer.alloc(3 * BLOCK_BYTES, "r"));
      expect(read(lab)).toEqual(["rrr", "bbb", "xaa"]);
      storage.addDevice(image);
      await storage.swap(image, device);
      lab.powerOn("a");
      await lab.powerOff("a");
      expect(read(lab)).toEqual(["xaa", "bbb", "rrr"]);
    }),
  TIMEOUT_MS,
);
