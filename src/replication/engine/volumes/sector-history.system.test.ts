import { expect, test } from "@jest/globals";
import type { OpenedDisk } from "../../../platform/memory/block-device.ts";
import { hasOverwrittenVersion, SectorHistory } from "./sector-history.ts";

const versionOf = (version: number): Buffer => Buffer.alloc(512, `version ${version} `);

function createDisk(volumesCount = 1) {
  const content = Buffer.alloc(64 * 1024);
  const read = async (block: Buffer, at: number, length: number, offset: number) => ({
    bytesRead: content.copy(block, at, offset, offset + length),
  });
  const disk = { bytes: content.length, file: { read, datasync: async () => undefined } } as unknown as OpenedDisk;
  const history = new SectorHistory([], volumesCount);
  /** A second passes, in which the VM writes the version to these sectors and the record is stored. */
  const write = async (version: number, offsets = [512], { isQueued = false } = {}): Promise<void> => {
    for (const offset of offsets) {
      versionOf(version).copy(content, isQueued ? content.length : offset);
      history.recordWrite(offset, 512, versionOf(version));
    }
    history.tick();
    await history.refresh(disk);
    history.onStored(history.overwritten);
  };
  const writeAll = async (from: number, to: number, offsets = [512]): Promise<void> => {
    for (let version = from; version <= to; version += 1) {
      await write(version, offsets);
    }
  };
  const isOlder = (version: number, offset = 512): Promise<boolean> => {
    versionOf(version).copy(content, offset);
    return hasOverwrittenVersion(disk, history.overwritten);
  };
  return { history, write, writeAll, isOlder };
}

test("a version is not overwritten while the later ones are still queued", async () => {
  const { write, writeAll, isOlder } = createDisk();
  await writeAll(1, 5);
  await write(6, [512], { isQueued: true });
  expect([await isOlder(4), await isOlder(5), await isOlder(6)]).toEqual([true, false, false]);
});

test("writing the same content again changes nothing", async () => {
  const { history, write, writeAll, isOlder } = createDisk();
  await writeAll(1, 5);
  await write(5);
  expect([history.isStoreRequired, await isOlder(4), await isOlder(5)]).toEqual([false, true, false]);
});

test("a sector that alternates between two versions is never stored, and leaves its place to another", async () => {
  const { history, write, writeAll } = createDisk();
  for (const version of [1, 2, 1, 2, 3, 4, 5]) {
    await write(version);
  }
  await writeAll(6, 9, [512, 8192]);
  expect(history.overwritten.map(({ offset }) => offset)).toEqual([8192]);
});

test("a trim withdraws the history, because the sector may have any content afterwards", async () => {
  const { history, writeAll } = createDisk();
  await writeAll(1, 5);
  history.recordWrite(0, 4096, undefined);
  expect([history.isStoreRequired, history.overwritten]).toEqual([true, []]);
});

test("busy sectors replace those that have become quiet", async () => {
  const { history, writeAll } = createDisk();
  await writeAll(1, 10, [0, 512]);
  await writeAll(11, 70, [4096, 8192]);
  expect(history.overwritten.map(({ offset }) => offset)).toEqual([4096, 8192]);
});

test.each([
  [1, 375, 4_600],
  [66, 128, 1_650],
])("with %i volumes the last %i versions fit into %i bytes", async (volumesCount, versionsCount, bytesMax) => {
  const { history, writeAll, isOlder } = createDisk(volumesCount);
  await writeAll(1, 500, [0, 512, 1024]);
  expect(JSON.stringify(history.overwritten).length).toBeLessThan(bytesMax);
  expect([await isOlder(501 - versionsCount), await isOlder(500 - versionsCount)]).toEqual([true, false]);
});
