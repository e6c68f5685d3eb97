import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { textWith, varying } from "../../../../test/fixtures/messages.ts";
import { present } from "../../../lib/assert.ts";
import { encodeBlocks, encodeZeros } from "../../core/wire/vault-wire.ts";
import { createBootSector } from "../../../../test/fixtures/replication/boot-sector.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { type Hello, helloOf } from "../../../../test/fixtures/recovery/vault-peer.ts";
import type { Vault } from "../vault.ts";

const timeoutMs = 600_000;
const diskBytes = 1024 * 1024;

let bench: VaultBench;
let vault: Vault;
beforeAll(async () => {
  bench = await VaultBench.create([{ service: "site", name: "hamburg" }]);
  vault = await bench.start({
    sites: { hamburg: {} },
    tests: { everyDays: 0, patienceSeconds: 240, proof: { text: "system is up" } },
  });
});
afterAll(() => bench.remove(), timeoutMs);

/** Creates a point for each word: with a boot sector that prints it, or without one. */
async function sendPoints(
  uid: string,
  words: readonly (string | null)[],
  to = bench,
  hello = helloOf(uid, diskBytes),
): Promise<void> {
  const courier = await to.connect("site", "hamburg");
  await courier.ask(hello, "welcome");
  for (const [index, word] of words.entries()) {
    const run = { offset: 0, bytes: 512 };
    await courier.send(word === null ? encodeZeros(0, [run]) : encodeBlocks(0, [run], createBootSector(word)));
    courier.endPoint(`${uid}-${index}`);
    await courier.expect("pointKept");
  }
  courier.close();
}

const find = (uid: string): Vault["guests"][number] =>
  present(
    vault.guests.find(({ record }) => record.guest.uid === uid),
    uid,
  );

test(
  "a bootable point passes with evidence, and is not modified",
  async () => {
    await sendPoints("good", ["the system is up"]);
    const guest = find("good");
    const result = await vault.tests.test(guest, present(guest.points[0], "a point"), () => undefined);
    expect(result).toMatchObject({ result: "Passed", message: textWith('"system is up"'), point: 1 });
    expect(readFileSync(join(result.evidence, "console.txt"), "utf8")).toContain("the system is up");
    expect(readFileSync(join(result.evidence, "screen.png")).toString("latin1", 1, 4)).toBe("PNG");
    expect(guest.points[0]?.test).toMatchObject({ passed: true });
    expect(existsSync(join(guest.directory, "test"))).toBe(false);

    // Its source is notified of the test, and of a disk that fills up.
    guest.growthBytesPerDay = 1e18;
    const courier = await bench.connect("site", "hamburg");
    const { outlook } = await courier.ask(helloOf("good", diskBytes, { testEveryDays: 2 }), "welcome");
    courier.close();
    expect(outlook).toEqual({ fullInDays: 0, lastTest: { at: result.at, passed: true, message: result.message } });
    expect(guest.record.testEveryDays).toBe(2);
  },
  timeoutMs,
);

test(
  "[point-does-not-start] if the latest point does not boot, the last bootable one is found",
  async () => {
    await sendPoints("broken", ["the system is up", "the system is up", null, null]);
    const guest = find("broken");
    const messages: string[] = [];
    const result = await vault.tests.test(guest, present(guest.points[0], "a point"), (line) => messages.push(line));
    expect(result).toMatchObject({ result: "Failed", point: 4 });
    expect(result.message).toEqual(textWith('"No bootable device"', "2", "3"));
    expect(guest.points.map((point) => point.test?.passed)).toEqual([false, false, true, true]);
    expect(guest.history.lastTest).toMatchObject({ point: 4, result: "Failed" });
    expect(messages.filter((line) => line.startsWith("starting"))).toHaveLength(4);
  },
  timeoutMs,
);

test("a VM with an invalid description is not launched, but its points are stored", async () => {
  const courier = await bench.connect("site", "hamburg");
  const hello = helloOf("odd", diskBytes);
  const nics = [{ mac: "none,script=x", model: "virtio" }] as const;
  await courier.ask({ ...hello, guest: { ...hello.guest, machine: { ...hello.guest.machine, nics } } }, "welcome");
  courier.endPoint("o1");
  await courier.expect("pointKept");
  courier.close();
  const guest = find("odd");
  const result = await vault.tests.test(guest, present(guest.points[0], "a point"), () => undefined);
  expect(result).toMatchObject({
    result: "Unknown",
    message: textWith("machine.nics", "MAC", "none,script=x"),
  });
});

const tooLarge = helloOf("huge", diskBytes);
const hugeHello: Hello = {
  ...tooLarge,
  guest: { ...tooLarge.guest, machine: { ...tooLarge.guest.machine, memoryMiB: 8 * 1024 * 1024 } },
};

test("a VM that is too large for this host is skipped with a reason", async () => {
  await sendPoints("huge", [null], bench, hugeHello);
  const guest = find("huge");
  const result = await vault.tests.test(guest, present(guest.points[0], "a point"), () => undefined);
  const message = textWith("8388608 MiB", varying(/\d+/g));
  expect(result).toMatchObject({ result: "Unknown", message });
  expect(guest.points[0]?.test).toMatchObject({
    passed: false,
    isUnknown: true,
    message: textWith("unknown", varying(/\d+/g)),
  });
  expect(vault.healthOf(guest, Infinity).lastTest).toMatchObject({ isUnknown: true });
});

test("the schedule tests each VM once", async () => {
  const own = await VaultBench.create([{ service: "site", name: "hamburg" }]);
  try {
    const scheduled = await own.start({ sites: { hamburg: {} }, tests: { everyDays: 1, at: "00:00" } });
    await sendPoints("huge", [null], own, hugeHello);
    const guest = present(scheduled.guests[0], "the guest");
    await scheduled.tests.testDue();
    expect(guest.history.lastTest).toBeUndefined(); // Its first test is due tonight.
    const firstHeardAt = new Date(Date.now() - 2 * 86_400_000).toISOString();
    await guest.updateRecord((record) => ({ ...record, firstHeardAt }));
    await scheduled.tests.testDue();
    await scheduled.tests.testDue();
    expect(guest.history.events).toMatchObject([{ tag: "tested", result: "Unknown" }]);
  } finally {
    await own.remove();
  }
});
