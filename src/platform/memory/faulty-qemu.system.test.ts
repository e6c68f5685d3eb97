/** A process with the real shim, whose shared memory and descriptors are then changed as a faulty QEMU could. */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { closeSync, fstatSync, ftruncateSync, readdirSync, readlinkSync, readSync, writeSync } from "node:fs";
import koffi from "koffi";
import { failureWith, varying } from "../../../test/fixtures/messages.ts";
import { FakeGuest } from "../../../test/fixtures/replication/fake-guest.ts";
import { present } from "../../lib/assert.ts";
import { ActivitySlots } from "./activity-slots.ts";
import { openPidfd } from "./libc.ts";
import { mapPodFile, PodDescriptor } from "./pod-files.ts";
import { openMemfd, openShim } from "./shim.ts";
import { RING_OFFSET, WORD } from "./shim-layout.ts";

const MIB = 2 ** 20;
const libc = koffi.load(null);
const createMemfd = libc.func("int memfd_create(str name, uint flags)") as (name: string, flags: number) => number;
const fcntl = libc.func("int fcntl(int fd, int command, int flags)") as (...args: number[]) => number;
const F_SETFL = 4;

let guest: FakeGuest;
let opened: DisposableStack;
const memfdOf = (name: string): number =>
  opened.adopt(present(openMemfd(guest.pid, `/memfd:twinrun-${name} (deleted)`), "a memfd"), closeSync);

beforeEach(async () => {
  opened = new DisposableStack();
  guest = await FakeGuest.start();
  await guest.call({ tag: "map", bytes: MIB, shared: true }, "mapped");
});

afterEach(async () => {
  opened.dispose();
  await guest.stop();
});

describe("shared memory", () => {
  test.each(["shim", "capture", "writes", "activity", "dirty-log"])("%s cannot shrink", (name) => {
    expect(() => ftruncateSync(memfdOf(name), 0)).toThrow(expect.objectContaining({ code: "EPERM" }));
  });

  test("without a seal is not mapped", () => {
    const fd = opened.adopt(createMemfd("unsealed", 0), closeSync);
    ftruncateSync(fd, 8 * MIB);
    expect(mapPodFile(fd, MIB, opened)).toBeUndefined();
  });

  test.each([0, 1])("of an activity log without a seal is refused, whatever the shim claims to be: %i", (claim) => {
    const header = new Int32Array(RING_OFFSET / 4);
    readSync(memfdOf("shim"), header, 0, RING_OFFSET, 0);
    header[WORD.readsLeaseEnd] = claim;
    writeSync(opened.adopt(createMemfd("twinrun-shim", 0), closeSync), header);
    ftruncateSync(opened.adopt(createMemfd("twinrun-activity", 0), closeSync), fstatSync(memfdOf("activity")).size);
    expect(opened.adopt(ActivitySlots.open(process.pid), (each) => each?.close())).toBeUndefined();
  });

  test("is not mapped beyond any size that a shim needs", () => {
    const fd = memfdOf("dirty-log");
    ftruncateSync(fd, 2 ** 32);
    expect(mapPodFile(fd, 2 ** 32, opened)).toBeUndefined();
  });
});

describe("an output ring", () => {
  test.each([
    ["that is too large", WORD.ringBytes, 256 * MIB],
    ["that is too small", WORD.ringBytes, 8],
    ["whose size is no power of two", WORD.ringBytes, 3 * MIB],
    ["at another offset", WORD.ringOffset, 2 * RING_OFFSET],
  ])("%s is refused", (_what, word, value) => {
    ftruncateSync(memfdOf("shim"), 512 * MIB);
    guest.applyWord(word, value);
    expect(() => openShim(guest.pid)).toThrow(failureWith("PodRefused", String(value)));
  });

  test("beyond the end of its file is refused", async () => {
    await guest.stop();
    guest = await FakeGuest.start({ TWINRUN_RING_BYTES: "4096" });
    guest.applyWord(WORD.ringBytes, MIB);
    expect(() => openShim(guest.pid)).toThrow(failureWith("PodRefused"));
  });

  test("of holes is dropped without being read", () => {
    const shim = opened.adopt(openShim(guest.pid), (each) => each.close());
    guest.applyWord(WORD.head, 16 * MIB);
    expect(shim.gate.releaseAll()).toEqual({ packets: 0, bytes: 0, dropped: 1 });
    expect(fstatSync(memfdOf("shim")).blocks * 512).toBeLessThan(4 * MIB);
  });
});

describe("a descriptor", () => {
  test.each(["wakeFd", "userfaultfd"] as const)("of another kind is refused as %s", (name) => {
    const links = `/proc/${guest.pid}/fd`;
    const pipe = readdirSync(links).find((fd) => readlinkSync(`${links}/${fd}`).startsWith("pipe:"));
    guest.applyWord(WORD[name], Number(pipe));
    expect(() => openShim(guest.pid)).toThrow(failureWith("PodRefused", varying(/(?<=descriptor )\d+/)));
  });

  test("that the pod has made blocking is signalled when it is full, and read when it is empty", () => {
    const word = new Int32Array(1);
    readSync(memfdOf("shim"), word, 0, 4, 4 * WORD.wakeFd);
    const pidfd = opened.adopt(openPidfd(guest.pid), closeSync);
    const eventfd = opened.use(PodDescriptor.open(pidfd, word[0] ?? -1, "eventfd"));
    const count = Buffer.alloc(8);
    fcntl(eventfd.fd, F_SETFL, 0);
    expect(eventfd.read(count)).toBe(false);
    // More than the kernel has space for completed requests.
    Array.from({ length: 5_000 }).forEach(() => eventfd.signal());
    expect([eventfd.read(count), count.readBigUInt64LE()]).toEqual([true, 5_000n]);
    writeSync(eventfd.fd, BigUint64Array.of(2n ** 64n - 2n));
    eventfd.signal();
    expect(eventfd.read(count)).toBe(true);
  });
});
