import { expect, jest, test } from "@jest/globals";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import { permitOverwrite } from "../../core/overwrite-permit.ts";
import { DiskChangeRecord } from "./change-record.ts";
import { GRANULE_BYTES } from "./dirty-map.ts";
import type { CopyStream } from "./disk-copy.ts";
import type { DiskPermit } from "./disk-permits.ts";
import { limitCopy } from "./permitted-copy.ts";

/** The last granule is short, and the second one is in dispute. */
const DISK_BYTES = 2 * GRANULE_BYTES + 4096;
const WRITTEN = { offset: GRANULE_BYTES + 1024, bytes: 512 };
const PERMITTED = [
  [0, GRANULE_BYTES],
  [WRITTEN.offset, WRITTEN.bytes],
  [2 * GRANULE_BYTES, 4096],
];

const permitInDispute: DiskPermit["permit"] = (offset, record) =>
  permitOverwrite(
    { resync: undefined, isDisputed: true, isStandbyLegacy: false },
    { record, isDisputed: Math.floor(offset / GRANULE_BYTES) === 1 },
  );

function openCopy(permit = permitInDispute) {
  const changes = new DiskChangeRecord([DISK_BYTES]);
  changes.recordWrite(0, WRITTEN);
  const stream = {
    sendDisk: jest.fn<CopyStream["sendDisk"]>(),
    sendDiskZero: jest.fn<CopyStream["sendDiskZero"]>(),
    backpressure: jest.fn<CopyStream["backpressure"]>(),
  };
  return { stream, changes, copy: limitCopy(stream, [{ id: "data", proof: undefined, permit }], changes) };
}

test("a run is cut around the disputed data, and its parts do not share the buffer that returns to the pool", () => {
  const { stream, copy } = openCopy();
  const data = payloadMemory.allocate(DISK_BYTES).fill("abcdefg");
  const expected = PERMITTED.map(([offset = 0, bytes = 0]) => [
    offset,
    data.toString("latin1", offset, offset + bytes),
  ]);
  copy.sendDisk(0, 0, data);
  expect(payloadMemory.allocate(DISK_BYTES).fill(0).buffer === data.buffer).toBe(true);
  expect(stream.sendDisk.mock.calls.map(([, offset, part]) => [offset, part.toString("latin1")])).toEqual(expected);
});

test("a run may begin anywhere", () => {
  const { stream, copy } = openCopy();
  copy.sendDisk(0, GRANULE_BYTES, Buffer.alloc(GRANULE_BYTES).fill(7, 1024, 1536));
  expect(stream.sendDisk.mock.calls).toEqual([[0, WRITTEN.offset, Buffer.alloc(WRITTEN.bytes, 7)]]);
});

test("a run of zeros is cut in the same way", () => {
  const { stream, copy } = openCopy();
  copy.sendDiskZero(0, 0, DISK_BYTES);
  expect(stream.sendDiskZero.mock.calls.map(([, ...range]) => range)).toEqual(PERMITTED);
});

test("a run without disputed data passes in one piece, and at the stream's pace", () => {
  const { stream, copy } = openCopy(() => "Recorded");
  const [data, full] = [Buffer.alloc(DISK_BYTES - GRANULE_BYTES), Promise.resolve()];
  stream.backpressure.mockReturnValue(full);
  copy.sendDisk(0, GRANULE_BYTES, data);
  copy.sendDiskZero(0, 0, DISK_BYTES);
  expect(stream.sendDisk.mock.calls.map(([, offset, part]) => [offset, part === data])).toEqual([
    [GRANULE_BYTES, true],
  ]);
  expect(stream.sendDiskZero.mock.calls).toEqual([[0, 0, DISK_BYTES]]);
  expect(copy.backpressure()).toBe(full);
});

test("a write that cannot be copied fails the copy, because the standby would be called in sync without it", () => {
  const [unknown, forbidden] = [openCopy(), openCopy(() => undefined)];
  unknown.changes.mark(0, GRANULE_BYTES, 1);
  for (const { stream, copy } of [unknown, forbidden]) {
    expect(() => copy.sendDiskZero(0, 0, DISK_BYTES)).toThrow(failureWith("DisksDisputed"));
    expect(stream.sendDiskZero).not.toHaveBeenCalled();
  }
});

test("a disk without a permit is not copied", () => {
  expect(() => openCopy().copy.sendDiskZero(1, 0, 512)).toThrow(/permit/);
});
