/** More than a year of recovery points in a real store, with a pause, and what sites and operators see of them. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { silentLog } from "../../../src/platform/telemetry/log.ts";
import { GuestStore } from "../../../src/recovery/vault/store/guest-store.ts";
import { VaultBench } from "../../fixtures/recovery/vault-bench.ts";
import { helloOf, VaultPeer } from "../../fixtures/recovery/vault-peer.ts";
import { retentionOf } from "../../fixtures/recovery/vault-retention.ts";
import { storeOf } from "../../../src/recovery/vault/guests/guest-directory.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const BLOCK_BYTES = 4_096;
const BLOCKS_COUNT = 64;
const DISK_BYTES = BLOCKS_COUNT * BLOCK_BYTES;
const operator = { service: "operator", name: "admin" } as const;
const config = {
  sites: { hamburg: {} },
  operators: [operator.name],
  retention: { daily: "30d", weekly: "91d", monthly: "365d" },
  lockedFor: "30d",
  timeZone: "Europe/Berlin",
};

let bench: VaultBench;
beforeAll(async () => {
  bench = await VaultBench.create([{ service: "site", name: "hamburg" }, operator]);
});
afterAll(() => bench.remove());

/** Stores 430 days of points and three more after a pause. Returns what the disk held at each. */
async function writeHistory(directory: string): Promise<ReadonlyMap<number, Buffer>> {
  let ranMs = 0;
  const time = { wallMs: () => Date.parse("2024-01-01") + ranMs, uptimeMs: () => ranMs, bootId: "simulated" };
  const store = await GuestStore.open(directory, {
    guest: "web",
    retention: retentionOf(config),
    time,
    log: silentLog,
  });
  const disk = Buffer.alloc(DISK_BYTES);
  const contents = new Map<number, Buffer>();
  const addPoints = async (count: number, everyMs: number): Promise<void> => {
    for (let index = 0; index < count; index += 1) {
      ranMs += everyMs;
      const [offset, data] = [(contents.size % BLOCKS_COUNT) * BLOCK_BYTES, Buffer.alloc(BLOCK_BYTES, `${ranMs} `)];
      data.copy(disk, offset);
      await store.write(0, offset, data);
      const { number } = await store.commit({
        id: `p${ranMs}`,
        atMs: time.wallMs(),
        epoch: 1,
        kind: "Crash",
        bytes: BLOCK_BYTES,
      });
      contents.set(number, Buffer.from(disk));
      await store.compact();
    }
  };
  try {
    await addPoints(100, 4 * DAY_MS);
    await addPoints(29, DAY_MS);
    await addPoints(24, HOUR_MS);
    const before = store.points.length;
    ranMs += 40 * DAY_MS;
    await addPoints(3, 48_000);
    expect(store.points.length).toBeGreaterThanOrEqual(before - 2);
  } finally {
    await store.close();
  }
  return contents;
}

test("a year of points survives a pause, holds the right data and can be listed by old and new peers", async () => {
  const first = await bench.start(config);
  await (await bench.connect("site", "hamburg")).ask(helloOf("web", DISK_BYTES), "welcome");
  const { directory } = present(first.guests[0], "the VM");
  await bench.stop();
  const contents = await writeHistory(storeOf(directory));

  const guest = present((await bench.start(config)).guests[0], "the VM");
  const numbers = guest.points.map(({ number }) => number);
  expect(numbers.length).toBeGreaterThan(64);
  expect(new Set(guest.points.map(({ at }) => at.slice(0, 7))).size).toBe(13);
  await guest.store.use(async (store) => {
    for (const number of numbers) {
      const reader = await store.openPoint(number);
      const data = await reader.read(0, 0, DISK_BYTES).finally(() => reader.close());
      expect([number, data !== "zeros" && contents.get(number)?.equals(data)]).toEqual([number, true]);
    }
  });

  const reader = await VaultPeer.connect(bench.pki, operator, bench.port);
  const { guests } = await reader.ask({ tag: "guestsWanted", name: "shop/web" }, "guests");
  expect(guests[0]?.points.map(({ number }) => number)).toEqual(numbers);
  const { points } = await (await bench.connect("site", "hamburg")).ask(helloOf("web", DISK_BYTES), "welcome");
  expect(points).toHaveLength(64);
  expect(points.slice(0, 32).map(({ number }) => number)).toEqual(numbers.slice(0, 32));
  expect(points.at(-1)?.number).toBe(numbers.at(-1));
}, 600_000);
