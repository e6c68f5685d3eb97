/** The gate with a ring that this process fills itself, as a faulty QEMU could. */
import { closeSync, fstatSync, mkdtempSync, openSync, readdirSync, readlinkSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runInNewContext } from "node:vm";
import { afterAll, afterEach, expect, jest, test } from "@jest/globals";
import { FakeGuest } from "../../../test/fixtures/replication/fake-guest.ts";
import { duplicateDescriptor, openDuplicate, openPidfd } from "./libc.ts";
import { OutputGate } from "./output-gate.ts";
import { PodDescriptor } from "./pod-files.ts";
import { SKIP, WORD } from "./shim-layout.ts";

const RING_BYTES = 4096;
const directory = mkdtempSync(join(tmpdir(), "twinrun-ring-"));
const wake = { watch: () => ({ close: () => undefined, unref: () => undefined }) };
const file = openSync(join(directory, "file"), "w+");
const pidfd = openPidfd(process.pid);
const memory = new ArrayBuffer(2 * RING_BYTES);
const [words, ring] = [new Uint32Array(memory), new Uint32Array(memory, RING_BYTES)];
const gate = new OutputGate({ pid: process.pid, pidfd, wake, memory, ringOffset: RING_BYTES, ringBytes: RING_BYTES });

afterEach(() => void jest.restoreAllMocks());

afterAll(() => {
  gate.close();
  closeSync(file);
  closeSync(pidfd);
  rmSync(directory, { recursive: true });
});

/** Fills the ring with headers of these lengths, all for the regular file. */
function fill(released: number, heldBytes: number, lengths: readonly number[]): void {
  for (let index = 0; index < ring.length / 2; index += 1) {
    ring.set([lengths[index % lengths.length] ?? 0, file], index * 2);
  }
  words[WORD.released] = released;
  words[WORD.tail] = released;
  words[WORD.head] = released + heldBytes;
}

test("a packet for a descriptor that is no tap is dropped", () => {
  fill(0, 16, [8]);
  expect(gate.releaseAll()).toEqual({ packets: 0, bytes: 0, dropped: 1 });
  expect(fstatSync(file).size).toBe(0);
});

test("a full ring retains the packets after the released position, and an overfull one retains none", () => {
  const measureRetained = (heldBytes: number): number => {
    fill(RING_BYTES / 2, heldBytes, [8]);
    gate.releaseThrough(gate.position() - 32);
    return gate.heldBytes;
  };
  expect([RING_BYTES, RING_BYTES + 16].map(measureRetained)).toEqual([32, 0]);
});

test("packets are sent to any number of taps, with a limited number of descriptors", async () => {
  await using opened = new AsyncDisposableStack();
  const guest = opened.adopt(await FakeGuest.start(), (each) => each.stop());
  await guest.call({ tag: "openTap" }, "done");
  const links = `/proc/${guest.pid}/fd`;
  const fdInGuest = readdirSync(links).find((fd) => readlinkSync(`${links}/${fd}`) === "/dev/net/tun");
  const tap = opened.adopt(openDuplicate(opened.adopt(openPidfd(guest.pid), closeSync), Number(fdInGuest)), closeSync);
  const queues = Array.from({ length: 600 }, () => opened.adopt(duplicateDescriptor(tap), closeSync));
  const openCount = readdirSync("/proc/self/fd").length;
  const unsent = queues.filter((queue) => {
    fill(0, 72, [0]);
    ring.fill(0).set([64, queue]);
    return gate.releaseAll().packets !== 1;
  });
  expect(unsent).toHaveLength(0);
  expect(readdirSync("/proc/self/fd").length - openCount).toBeLessThanOrEqual(512);
});

test.each(["discard", "releaseAll"] as const)("%s empties a ring with any counters and lengths", (method) => {
  const lengths = [0, 1, 64, RING_BYTES - 8, RING_BYTES, 2 ** 31, 2 ** 32 - 8, SKIP];
  const pairs = lengths.flatMap((first) => lengths.map((second) => [first, second]));
  const cases = [0, 3, RING_BYTES - 8, 2 ** 32 - 16].flatMap((released) =>
    [4, 16, 80, 129, RING_BYTES + 8, 2 ** 31 - 8].flatMap((held) => pairs.map((pair) => ({ released, held, pair }))),
  );
  const listStuck = (): unknown =>
    cases.filter(({ released, held, pair }) => {
      fill(released, held, pair);
      gate[method]();
      return gate.heldBytes !== 0;
    });
  // Jest's own timeout cannot interrupt a synchronous loop.
  expect(runInNewContext("listStuck()", { listStuck }, { timeout: 60_000 })).toEqual([]);
  expect(fstatSync(file).size).toBe(0);
});

/** Releases a ring with 65,536 packets, and returns the number that were sent. */
function releaseMany(fdOf: (packet: number) => number): number {
  const ringBytes = 2 ** 20;
  const large = new Uint32Array((RING_BYTES + ringBytes) / 4);
  for (let packet = 0; packet < ringBytes / 16; packet += 1) {
    large.set([8, fdOf(packet)], RING_BYTES / 4 + 4 * packet);
  }
  large[WORD.head] = ringBytes;
  using opened = new DisposableStack();
  const options = { pid: process.pid, pidfd, wake, memory: large.buffer, ringOffset: RING_BYTES, ringBytes };
  const { packets, dropped } = opened.adopt(new OutputGate(options), (each) => each.close()).releaseAll();
  expect(packets + dropped).toBe(65_536);
  return packets;
}

const createTap = (write: PodDescriptor["write"]): PodDescriptor =>
  ({ fd: -1, write, [Symbol.dispose]: () => undefined }) as unknown as PodDescriptor;

test("a release looks up a limited number of descriptors", () => {
  const find = jest.spyOn(PodDescriptor, "find").mockReturnValue(undefined);
  releaseMany((packet) => packet);
  expect(find.mock.calls.length).toBeLessThanOrEqual(10_000);
});

test("the packets of an unplugged NIC do not cost another one its own", () => {
  const tap = createTap(() => "written");
  const find = jest.spyOn(PodDescriptor, "find").mockImplementation((_, fd) => (fd === 21 ? tap : undefined));
  expect(releaseMany((packet) => (packet < 65_000 ? 20 : 21))).toBe(536);
  expect(find).toHaveBeenCalledTimes(2);
});

test("a release waits for a full tap a limited number of times", () => {
  let writesCount = 0;
  jest
    .spyOn(PodDescriptor, "find")
    .mockReturnValue(createTap(() => ((writesCount += 1) % 2 === 1 ? "full" : "written")));
  expect(releaseMany(() => 20)).toBeGreaterThan(5_000);
  expect(writesCount).toBeLessThanOrEqual(65_536 + 10_000);
});
