import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { silentLog } from "../telemetry/log.ts";
import { Figures } from "./session/figures.ts";
import { TotalsReader, type TotalsReaderOptions } from "./totals-reader.ts";

const stats = {
  rd_operations: 1,
  wr_operations: 2,
  flush_operations: 4,
  unmap_operations: 8,
  rd_total_time_ns: 1e6,
  wr_total_time_ns: 2e6,
  flush_total_time_ns: 40e6,
};

/** A reader that has begun, at a QEMU whose balloon has this polling period. `asked` has every command and property. */
function begin({ periodSeconds = 0, isWaiting = false } = {}) {
  const answers: Readonly<Record<string, unknown>> = {
    "query-blockstats": [
      { device: "drive0", stats },
      { device: "firmware", stats },
    ],
    "guest-stats-polling-interval": periodSeconds,
    "guest-stats": { stats: { "stat-available-memory": 4096, "stat-swap-in": 2 ** 64 } },
  };
  const asked: string[] = [];
  const qemu = { answered: Promise.resolve() };
  const execute = async (command: string, { property = command }: { readonly property?: string }): Promise<unknown> => {
    asked.push(property);
    await qemu.answered;
    return answers[property];
  };
  const guest = {
    found: { pid: 100, startTime: "777" },
    vcpuThreads: [101],
    isWaiting,
    qmp: { execute },
    machine: { devices: [{ path: "/machine/peripheral/balloon0", model: "virtio-balloon-pci-non-transitional" }] },
    findDisk: ({ device }: { readonly device: string }) => (device === "drive0" ? { id: "disk0" } : undefined),
  };
  const standbyDisks = [{ id: "disk0", totals: { count: 3, totalMs: 5 } }];
  const attached = { guest, standbyDisks, primaryDisks: isWaiting ? undefined : {} };
  const onLook = jest.fn();
  const options = { nonce: "n", attached, figures: new Figures(), log: silentLog, onLook };
  const reader = new TotalsReader(options as unknown as TotalsReaderOptions);
  reader.start();
  const count = (what: string): number => asked.filter((each) => each === what).length;
  const askEvery = async (ms: number, times: number): Promise<void> => {
    for (let turn = 0; turn < times; turn++) {
      await reader.refresh();
      await jest.advanceTimersByTimeAsync(ms);
    }
  };
  return { reader, guest, qemu, asked, onLook, count, askEvery };
}

beforeEach(() => {
  jest.useFakeTimers();
});
afterEach(() => {
  jest.useRealTimers();
});

test("a guest that nobody asks about gets one look in five seconds, and no question about its balloon", async () => {
  const { asked, onLook } = begin({ periodSeconds: 10 });
  await jest.advanceTimersByTimeAsync(15_000);
  expect(asked).toEqual(["query-blockstats", "query-blockstats", "query-blockstats"]);
  expect(onLook).toHaveBeenCalledTimes(3);
});

test.each([4_900, 5_000, 5_100])("questions %d ms apart take the place of those looks", async (apartMs) => {
  const { reader, count, askEvery } = begin();
  await jest.advanceTimersByTimeAsync(2_500);
  await askEvery(apartMs, 4);
  await reader.refresh();
  expect(count("query-blockstats")).toBe(5);
  expect(reader.read().disks).toEqual([{ id: "disk0", count: 7, ms: 43 }]);
});

test("frequent questions do not shorten the periods by which a disk is judged to be slow", async () => {
  const { onLook, count, askEvery } = begin();
  await askEvery(1_000, 10);
  expect([count("query-blockstats"), onLook.mock.calls.length]).toEqual([10, 3]);
});

test("a QEMU that hangs is asked once", async () => {
  const { reader, qemu, asked } = begin();
  qemu.answered = new Promise(() => undefined);
  void reader.refresh();
  await jest.advanceTimersByTimeAsync(9_000);
  void reader.refresh();
  expect(asked).toEqual(["query-blockstats"]);
});

test("a balloon is read once in its polling period, without what its driver does not know", async () => {
  const { reader, count, askEvery } = begin({ periodSeconds: 10 });
  await askEvery(5_000, 4);
  expect(count("guest-stats")).toBe(2);
  expect(reader.read().balloon).toEqual({ availableBytes: 4096 });
});

test("a balloon without a polling period tells nothing", async () => {
  const { reader, count, askEvery } = begin();
  await askEvery(5_000, 4);
  expect([count("guest-stats-polling-interval"), count("guest-stats")]).toEqual([1, 0]);
  expect(reader.read().balloon).toEqual({});
});

test("a standby tells its own writes, and its totals begin anew when it takes over", async () => {
  const { reader, guest, asked } = begin({ isWaiting: true });
  await reader.refresh();
  const { instance, disks, hold } = reader.read();
  expect({ asked, disks, hold }).toEqual({ asked: [], disks: [{ id: "disk0", count: 3, ms: 5 }] });
  guest.isWaiting = false;
  expect(reader.read().instance).not.toBe(instance);
});
