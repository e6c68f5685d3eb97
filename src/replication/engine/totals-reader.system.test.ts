import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { CheckpointMeter } from "./session/checkpoint-stats.ts";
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

/**
 * Creates a reader for a QEMU whose balloon has this polling period, and an agent that requests totals when they are
 * stale. `requested` lists every command and property.
 */
function begin({ periodSeconds = 0, isWaiting = false, tickMs = 1_000 } = {}) {
  const responses: Readonly<Record<string, unknown>> = {
    "query-blockstats": [
      { device: "drive0", stats },
      { device: "firmware", stats },
    ],
    "guest-stats-polling-interval": periodSeconds,
    "guest-stats": { stats: { "stat-available-memory": 4096, "stat-swap-in": 2 ** 64 } },
  };
  const requested: string[] = [];
  const qemu = { responded: Promise.resolve() };
  const execute = async (command: string, { property = command }: { readonly property?: string }): Promise<unknown> => {
    requested.push(property);
    await qemu.responded;
    return responses[property];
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
  const onPoll = jest.fn();
  const options = { nonce: "n", attached, stats: new CheckpointMeter(), log: silentLog, tickMs: 1_000, onPoll };
  const reader = new TotalsReader(options as unknown as TotalsReaderOptions);
  const agent = { freshUntilMs: 0, reportsCount: 0, requestsCount: 0 };
  const send = (): void => {
    agent.freshUntilMs = monotonicMs() + reader.read().freshForMs;
  };
  const report = (): void => {
    agent.reportsCount += 1;
    send();
  };
  setInterval(() => reader.tick(report), tickMs);
  const count = (what: string): number => requested.filter((each) => each === what).length;
  const requestEvery = async (ms: number, times: number): Promise<void> => {
    for (let turn = 0; turn < times; turn++) {
      if (monotonicMs() >= agent.freshUntilMs) {
        agent.requestsCount += 1;
        await reader.refresh();
        send();
      }
      await jest.advanceTimersByTimeAsync(ms);
    }
  };
  return { reader, agent, guest, qemu, requested, onPoll, count, requestEvery };
}

beforeEach(() => {
  jest.useFakeTimers();
});
afterEach(() => {
  jest.useRealTimers();
});

test("an unmonitored guest is polled once in five seconds, and its balloon never", async () => {
  const { requested, onPoll } = begin({ periodSeconds: 10 });
  await jest.advanceTimersByTimeAsync(15_000);
  expect(requested).toEqual(["query-blockstats", "query-blockstats", "query-blockstats"]);
  expect(onPoll).toHaveBeenCalledTimes(3);
});

test.each([
  [2_000, 1_000, 2],
  [2_050, 1_001, 2],
  // These ticks drift past the rounds, which takes one more request.
  [2_150, 1_001, 3],
  [2_500, 1_000, 2],
  [2_950, 1_001, 2],
])(
  "ten minutes of rounds from %d ms on, with ticks of %d ms, need %d requests and no extra polls",
  async (firstMs, tickMs, requestsCount) => {
    const { reader, agent, count, requestEvery } = begin({ periodSeconds: 10, tickMs });
    await jest.advanceTimersByTimeAsync(firstMs);
    await requestEvery(5_001, 120);
    expect([agent.requestsCount, count("guest-stats"), count("query-blockstats")]).toEqual([requestsCount, 2, 121]);
    expect(reader.read()).toMatchObject({
      disks: [{ id: "disk0", count: 7, ms: 43 }],
      balloon: { availableBytes: 4096 },
    });
    expect(reader.read().balloon).not.toHaveProperty("swappedInBytes", expect.anything());
  },
);

test("a round that comes at another time finds the totals too old, and the next rounds do not", async () => {
  const { agent, requestEvery } = begin();
  await requestEvery(7_000, 1);
  await requestEvery(5_000, 5);
  expect(agent.requestsCount).toBe(2);
});

test("frequent rounds do not shorten the periods of slow-disk detection", async () => {
  const { onPoll, count, requestEvery } = begin();
  await requestEvery(1_000, 10);
  expect([count("query-blockstats"), onPoll.mock.calls.length]).toEqual([5, 3]);
});

test("a hung QEMU is queried once, and delays one report", async () => {
  const { reader, agent, qemu, requested } = begin();
  qemu.responded = new Promise(() => undefined);
  await jest.advanceTimersByTimeAsync(20_000);
  void reader.refresh();
  expect([requested, agent.reportsCount, reader.read().freshForMs]).toEqual([["query-blockstats"], 19, 0]);
});

test("a balloon without a polling period reports nothing", async () => {
  const { reader, count, requestEvery } = begin();
  await requestEvery(5_000, 4);
  expect([count("guest-stats-polling-interval"), count("guest-stats")]).toEqual([1, 0]);
  expect(reader.read().balloon).toEqual({});
});

test("a standby reports its own writes, and its totals reset when it takes over", async () => {
  const { reader, guest, requested } = begin({ isWaiting: true });
  await reader.refresh();
  const { instance, disks, hold } = reader.read();
  expect({ requested, disks, hold }).toEqual({ requested: [], disks: [{ id: "disk0", count: 3, ms: 5 }] });
  guest.isWaiting = false;
  expect(reader.read().instance).not.toBe(instance);
});
