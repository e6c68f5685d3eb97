import { describe, expect, test } from "@jest/globals";
import { VaultDecoder } from "./vault-decoder.ts";
import {
  encodeBlocks,
  encodeHashes,
  encodeVaultMessage,
  encodeZeros,
  type ToVault,
  type VaultFrame,
  VaultWireFailure,
} from "./vault-wire.ts";

const machine = {
  processors: 2,
  memoryMiB: 2048,
  firmware: "UEFI",
  chipset: "q35",
  disks: [{ id: "root", bus: "virtio" }],
  nics: [{ mac: "02:00:00:00:00:01", model: "virtio" }],
} as const;
const hello: ToVault = {
  tag: "hello",
  guest: { uid: "7c0c", name: "shop/web", machine },
  disks: [{ id: "root", bytes: 2 ** 40 }],
  node: "host-a",
  term: 3,
  objectiveSeconds: 60,
  nowMs: 1_800_000_000_000,
};
const end: ToVault = { tag: "pointEnd", id: "p1", atMs: 5, epoch: 9, kind: "Crash", frames: 2, bytes: 60 };

const stream = Buffer.concat(
  [
    encodeVaultMessage(hello),
    encodeBlocks(1, [{ offset: 2 ** 42, bytes: 512 }], Buffer.alloc(512, 7)),
    encodeBlocks(0, [{ offset: 0, bytes: 4096 }], Buffer.from("shorter"), 4096),
    encodeZeros(0, [{ offset: 4096, bytes: 2 ** 41 }]),
    encodeHashes(2, 77, Buffer.alloc(32, 1)),
    encodeVaultMessage(end),
  ].flat(),
);

const frames: readonly VaultFrame[] = [
  { tag: "message", message: hello },
  {
    tag: "blocks",
    disk: 1,
    runs: [{ offset: 2 ** 42, bytes: 512 }],
    isCompressed: false,
    rawBytes: 512,
    data: new Uint8Array(512).fill(7),
  },
  {
    tag: "blocks",
    disk: 0,
    runs: [{ offset: 0, bytes: 4096 }],
    isCompressed: true,
    rawBytes: 4096,
    data: new Uint8Array(Buffer.from("shorter")),
  },
  { tag: "zeros", disk: 0, runs: [{ offset: 4096, bytes: 2 ** 41 }] },
  { tag: "hashes", disk: 2, firstGranule: 77, hashes: new Uint8Array(32).fill(1) },
  { tag: "message", message: end },
];

test.each([1, 7, 64, stream.length])("a courier's frames are decoded from chunks of %i bytes", (chunkBytes) => {
  const decoder = new VaultDecoder("courier");
  const decoded: VaultFrame[] = [];
  for (let at = 0; at < stream.length; at += chunkBytes) {
    decoded.push(...decoder.push(stream.subarray(at, at + chunkBytes)));
  }
  expect(decoded).toEqual(frames);
});

describe("invalid input", () => {
  const zeros = Buffer.concat(encodeZeros(0, [{ offset: 512, bytes: 512 }]));
  const blocks = Buffer.concat(encodeBlocks(0, [{ offset: 0, bytes: 512 }], Buffer.alloc(512)));
  const changed = (bytes: Buffer, at: number, value: number): Buffer => {
    const copy = Buffer.from(bytes);
    copy[at] = value;
    return copy;
  };

  test.each([
    ["another protocol", Buffer.from("GET / HTTP/1.1\r\n")],
    ["an unknown type", changed(zeros, 2, 9)],
    ["a length past the limit", changed(zeros, 7, 0xff)],
    ["a run that does not begin with a sector", changed(zeros, 16, 1)],
    ["more runs than there are", changed(zeros, 12, 2)],
    ["data that is not that of the runs", changed(blocks, 12, 1)],
  ])("%s is refused, and so is all after it", (_, bytes) => {
    const decoder = new VaultDecoder("courier");
    expect(() => decoder.push(bytes)).toThrow(VaultWireFailure);
    expect(() => decoder.push(zeros)).toThrow(VaultWireFailure);
  });

  test("a vault's message from a courier is refused", () => {
    const welcome = { tag: "welcome", points: [], newestPoint: null, generation: 0, freeBytes: 1, nowMs: 1 } as const;
    const bytes = Buffer.concat(encodeVaultMessage(welcome));
    expect(() => new VaultDecoder("courier").push(bytes)).toThrow(/hello/);
    expect(new VaultDecoder("vault").push(bytes)).toEqual([{ tag: "message", message: welcome }]);
  });
});
