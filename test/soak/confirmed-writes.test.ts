/** The soak's oracle finds planted losses. */
import { afterAll, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { syncedLayout } from "../lab/guests.ts";
import { listMissingWrites, WRITE_STRIDE } from "./confirmed-writes.ts";

const { sectorsEach, sectorBytes } = syncedLayout;
const directory = mkdtempSync(join(tmpdir(), "twinrun-oracle-"));
afterAll(() => rmSync(directory, { recursive: true }));

/** Writes the disk of a connection as the VM does, without the writes that are lost. */
function writeDisk(connection: number, count: number, isLost: (write: number) => boolean = () => false): string {
  const content = Buffer.alloc((connection + 1) * sectorsEach * sectorBytes);
  for (let write = 1; write <= count; write += 1) {
    const number = write * WRITE_STRIDE;
    if (!isLost(write)) {
      content.write(`${connection} ${number}\n`, (connection * sectorsEach + (number % sectorsEach)) * sectorBytes);
    }
  }
  const path = join(directory, `disk${connection}`);
  writeFileSync(path, content);
  return path;
}

test.each([0, 300, 20_000])("accepts %d confirmed writes, also with later ones", (count) => {
  expect(listMissingWrites([writeDisk(0, count), writeDisk(1, count + 500)], [count, count])).toEqual([]);
});

test.each<[string, number, (write: number) => boolean, number]>([
  ["the last write", 300, (write) => write === 300, 300],
  ["one write among later ones", 300, (write) => write === 150, 150],
  ["the writes between a snapshot and the revert", 300, (write) => write > 100 && write < 200, 101],
  ["all writes before a refill", 300, (write) => write < 290, 1],
  ["a write to a sector that has an earlier one", 20_000, (write) => write === 19_000, 19_000],
])("finds the loss of %s", (_, count, isLost, first) => {
  expect(listMissingWrites([writeDisk(0, count), writeDisk(1, count, isLost)], [count, count])).toEqual([
    expect.stringContaining(`connection 1: number ${first * WRITE_STRIDE} was acknowledged`),
  ]);
});

test("finds disks that were exchanged", () => {
  expect(listMissingWrites([writeDisk(1, 300), writeDisk(0, 300)], [300, 300])).toHaveLength(2);
});
