import { expect, test } from "@jest/globals";
import type { UsageSample } from "../../api/usage-history.ts";
import type { UsageHistoryView } from "../../cluster/core/objects/object-views.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { UsageRecorder, type UsageRecorderOptions } from "./usage-recorder.ts";

const GIB = 2 ** 30;

/** VMs on four nodes. Each keeps one of its four vCPUs busy, with 10 disk requests and 20 packets per second. */
function setUp(count: number) {
  const state = { minute: 0, bootMinute: 0, uid: "a", isAgentUp: true, isApiUp: true, queries: 0, writes: 0 };
  const stored = new Map<string, UsageHistoryView>();
  const buildVm = (_none: unknown, index: number) => ({
    metadata: { name: `vm-${index}`, namespace: "shop", uid: `${state.uid}-${index}` },
    spec: { mode: "FaultTolerant" },
    status: {
      guest: `vm-${index}`,
      primary: { node: `node-${index % 4}` },
      standby: { node: "spare" },
      hardware: { cpus: 4, memory: "4Gi" },
      checkpoint: { addedLatency: { p50Ms: 12, p99Ms: state.minute === 3 ? 90 : 30 } },
    },
  });
  const buildSide = (guest: string) => {
    const seconds = 60 * (state.minute - state.bootMinute);
    return {
      guest,
      instance: `boot-${state.bootMinute}`,
      role: "primary",
      state: "protected",
      vcpus: { count: 4, runMs: 1_000 * seconds, waitMs: 0 },
      disks: [{ id: "root", count: 10 * seconds, ms: 0 }],
      packetsCount: 20 * seconds,
      memory: { majorFaultsCount: 0, availableBytes: 3 * GIB },
    };
  };
  const apply = async (intent: UsageHistoryView): Promise<void> => {
    state.writes += 1;
    stored.set(intent.metadata.name, { ...stored.get(intent.metadata.name), ...intent });
  };
  const unlessDown = <T>(isUp: boolean, value: T): Promise<T> =>
    isUp ? Promise.resolve(value) : Promise.reject(new Error("down"));
  const options = {
    cluster: {
      read: ({ name }: { name: string }) => unlessDown(state.isApiUp, stored.get(name)),
      apply,
      applyStatus: apply,
    },
    caches: {
      protectedVms: { list: () => Array.from({ length: count }, buildVm) },
      nodes: { get: () => ({ status: { addresses: [{ type: "InternalIP", address: "192.0.2.1" }] } }) },
    },
    peers: {
      queryAgent: ({ node }: { node: string }, guests: readonly string[]) => {
        state.queries += 1;
        return unlessDown(state.isAgentUp, {
          node,
          atMs: 60_000 * state.minute,
          coresCount: 8,
          runningCount: 1,
          guests: guests.map(buildSide),
        });
      },
    },
    nowMs: () => 60_000 * state.minute,
    log: silentLog,
    signal: new AbortController().signal,
  } as unknown as UsageRecorderOptions;
  let recorder = new UsageRecorder(options);
  const listSamples = (): readonly UsageSample[] => stored.get("vm-0")?.status?.samples ?? [];
  return {
    state,
    listSamples,
    listIntervals: () =>
      listSamples().map(({ at, seconds }) => `${(Date.parse(at) / 1_000 - seconds) / 60}-${Date.parse(at) / 60_000}`),
    changeLeader: () => void (recorder = new UsageRecorder(options)),
    runThrough: async (minute: number) => {
      for (; state.minute <= minute; state.minute += 1) {
        await recorder.record();
      }
    },
  };
}

test("counters become rates, and a latency peak is retained", async () => {
  const { runThrough, listSamples } = setUp(1);
  await runThrough(6);
  const usage = { cpuPercent: 25, memoryMiB: 1_024, iops: 10, packets: 20, p50Ms: 12 };
  expect(listSamples()).toMatchObject([
    { ...usage, seconds: 60, p99Ms: 30 },
    { ...usage, seconds: 300, p99Ms: 90 },
  ]);
});

test("a reboot, a silent agent and a new leader leave gaps instead of wrong values", async () => {
  const { state, runThrough, listIntervals, listSamples, changeLeader } = setUp(1);
  await runThrough(3);
  state.bootMinute = 4;
  await runThrough(7);
  state.isAgentUp = false;
  await runThrough(19);
  state.isAgentUp = true;
  changeLeader();
  await runThrough(21);
  expect(listIntervals()).toEqual(["0-1", "1-3", "4-5", "5-7", "20-21"]);
  expect(listSamples().filter(({ cpuPercent }) => cpuPercent !== 25)).toEqual([]);
});

test("failed writes are retried, and a new VM of the same name inherits no samples", async () => {
  const { state, runThrough, listIntervals } = setUp(1);
  state.isApiUp = false;
  await runThrough(7);
  state.isApiUp = true;
  await runThrough(8);
  expect(listIntervals()).toEqual(["0-1", "1-6"]);
  state.uid = "b";
  await runThrough(10);
  expect(listIntervals()).toEqual(["9-10"]);
});

test("one day is retained, in under 40 kB", async () => {
  const { runThrough, listIntervals, listSamples } = setUp(1);
  await runThrough(1_501);
  expect([listIntervals()[0], listIntervals().at(-1)]).toEqual(["56-61", "1496-1501"]);
  expect(JSON.stringify(listSamples()).length).toBeLessThan(40_000);
});

test("200 VMs take one request per node and minute, and one write each in five minutes", async () => {
  const { state, runThrough } = setUp(200);
  await runThrough(1);
  Object.assign(state, { queries: 0, writes: 0 });
  await runThrough(6);
  expect(state).toMatchObject({ queries: 20, writes: 200 });
});
