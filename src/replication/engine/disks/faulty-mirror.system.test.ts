/** Disk writes that no working QEMU sends: on the mirror's socket, in the write ring, and to a standby. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { once } from "node:events";
import { closeSync, mkdtempSync, rmSync, statSync, writeFileSync, writeSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../../../test/fixtures/replication/agent-host.ts";
import { FakeGuest } from "../../../../test/fixtures/replication/fake-guest.ts";
import { present } from "../../../lib/assert.ts";
import { openMemfd } from "../../../platform/memory/shim.ts";
import { applyDiskFrame } from "../session/disk-frames.ts";
import { type MirrorSink, MirrorTarget } from "./mirror-target.ts";
import { RingReader } from "./ring-reader.ts";
import { StandbyDisk } from "./standby-disk.ts";

const MIB = 2 ** 20;
const REQUEST = { write: 1, disconnect: 2, flush: 3 };
const HANDSHAKE = Buffer.from("\0\0\0\x03IHAVEOPT\0\0\0\x01\0\0\0\x01a");
const HANDSHAKE_REPLY_BYTES = 28;
const none = (): undefined => undefined;

let directory: string;
let opened: AsyncDisposableStack;
let reasons: string[];
const onCorrupt = (reason: string): void => void reasons.push(reason);

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-faulty-"));
  opened = new AsyncDisposableStack();
  reasons = [];
});

afterEach(async () => {
  await opened.disposeAsync();
  rmSync(directory, { recursive: true });
});

async function listen(sink: Partial<MirrorSink> = {}): Promise<MirrorTarget> {
  const whole = { writeDisk: none, zeroDisk: none, acknowledged: none, backpressure: none, onCorrupt, ...sink };
  const target = await MirrorTarget.listen(join(directory, "nbd"), [{ name: "a", bytes: 64 * MIB }], whole);
  return opened.adopt(target, () => target.close());
}

/** Resolves when `repliedBytes` have arrived; with undefined if the target closes the connection first. */
function open(greeting = HANDSHAKE, repliedBytes = HANDSHAKE_REPLY_BYTES): Promise<Socket | undefined> {
  const socket = opened.adopt(connect(join(directory, "nbd")), (each) => void each.destroy());
  socket.on("error", none).write(greeting);
  return new Promise((resolve) => {
    socket.on("close", () => resolve(undefined));
    socket.on("data", () => socket.bytesRead >= repliedBytes && resolve(socket.pause()));
  });
}

function encodeRequest(type: number, bytes: number): Buffer {
  const request = Buffer.alloc(28);
  request.writeUInt32BE(0x25609513, 0);
  request.writeUInt16BE(type, 6);
  request.writeUInt32BE(bytes, 24);
  return request;
}

test.each([
  ["to one disk", 2, () => open()],
  ["that never select a disk", 4, () => open(Buffer.alloc(0), 1)],
])("connections %s are limited to %i", async (_what, limit, openOne) => {
  await listen();
  const sockets: (Socket | undefined)[] = [];
  while (sockets.length < 10) {
    sockets.push(await openOne());
  }
  expect(sockets.filter((socket) => socket !== undefined)).toHaveLength(limit);
});

test("the rest of a large write is not read while the sink is full", async () => {
  const space = Promise.withResolvers<undefined>();
  let [receivedBytes, hasSpace] = [0, false];
  const target = await listen({
    writeDisk: (_disk, _offset, data) => void (receivedBytes += data.length),
    backpressure: () => (receivedBytes > 0 && !hasSpace ? space.promise : undefined),
  });
  const socket = present(await open(), "a connection");
  socket.write(Buffer.concat([encodeRequest(REQUEST.write, 32 * MIB), Buffer.alloc(32 * MIB, 1)]));
  await until("the sink is full", () => target.isFull || undefined);
  await sleep(50);
  expect(receivedBytes).toBe(MIB);
  hasSpace = true;
  space.resolve(undefined);
  await once(socket.resume(), "data");
  expect(receivedBytes).toBe(32 * MIB);
});

test("a clean disconnect does not wait for a full sink", async () => {
  let isFull = false;
  const target = await listen({ backpressure: () => (isFull ? new Promise<void>(none) : undefined) });
  const socket = present(await open(), "a connection");
  isFull = true;
  let isClean: boolean | undefined;
  void target.waitForDisconnect().then((result) => (isClean = result));
  await once(socket.resume().end(encodeRequest(REQUEST.disconnect, 0)), "close");
  expect(target.isFull).toBe(false);
  await until("the disconnect is seen", () => isClean);
  expect(isClean).toBe(true);
});

test.each([
  ["whose replies are never read", {}, encodeRequest(REQUEST.flush, 0)],
  [
    "that the standby has not acknowledged",
    { acknowledged: () => new Promise<void>(none) },
    Buffer.concat([encodeRequest(REQUEST.write, 1), Buffer.alloc(1)]),
  ],
])("too many requests %s cost the mirror", async (_what, sink, request) => {
  const target = await listen(sink);
  const socket = present(await open(), "a connection");
  const isClean = target.waitForDisconnect();
  while (!socket.destroyed) {
    await new Promise((resolve) => socket.write(Buffer.concat(Array.from({ length: 100 }, () => request)), resolve));
    await new Promise(setImmediate);
  }
  expect([await isClean, reasons]).toEqual([false, ["QEMU sends requests to its mirror without reading the replies"]]);
});

test("a write ring whose head moves backwards costs the mirror, once", async () => {
  const guest = opened.adopt(await FakeGuest.start(), (each) => each.stop());
  await guest.call({ tag: "map", bytes: MIB, shared: true }, "mapped");
  const sink = { updateEpoch: none, acknowledged: none, backpressure: none, writeBatch: none, onCorrupt };
  const reader = opened.adopt(present(RingReader.open(guest.pid, [], sink), "a ring"), (each) => each.close());
  const fd = opened.adopt(present(openMemfd(guest.pid, "/memfd:twinrun-writes (deleted)"), "a memfd"), closeSync);
  writeSync(fd, Int32Array.of(-4096), 0, 4, 0);
  reader.drain();
  reader.drain();
  expect(reasons).toEqual(["QEMU has corrupted its write ring: its head has moved backwards"]);
});

test("a standby takes no write beyond its disk, or beyond the size that it has offered", async () => {
  const path = join(directory, "disk.raw");
  writeFileSync(path, Buffer.alloc(MIB));
  const disk = opened.adopt(await StandbyDisk.open({ id: "data", path }), (each) => each.close());
  const write = (offset: number) => () =>
    applyDiskFrame({ tag: "diskWrite", disk: 0, offset, data: Buffer.alloc(512, 1) }, disk, undefined);
  write(MIB - 512)();
  expect(write(MIB - 511)).toThrow(RangeError);
  const zeros = { tag: "diskZero", epoch: 1, payloadBytes: 0, disk: 0, offset: 0, bytes: 2 * MIB } as const;
  expect(() => applyDiskFrame(zeros, disk, undefined)).toThrow(RangeError);
  disk.offeredBytes = 2 * MIB;
  write(2 * MIB - 512)();
  expect(write(2 * MIB)).toThrow(RangeError);
  await disk.settle();
  expect(statSync(path).size).toBe(2 * MIB);
});
