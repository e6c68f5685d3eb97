import { expect, test } from "@jest/globals";
import { REGION_BYTES, type FaultSource } from "./fault-map.ts";
import { FaultWatch, type FaultWatchOptions } from "./fault-watch.ts";

const GIB = 2 ** 30;
const blocks = [
  { name: "pc.ram", address: 4 * GIB, bytes: GIB, firstPage: 0, pageCount: GIB / 4096 },
  { name: "vga.vram", address: 6 * GIB, bytes: 2 ** 24, firstPage: GIB / 4096, pageCount: 4096 },
];

type State = ReturnType<typeof newState>;
const newState = () => ({
  nowMs: 0,
  lost: 0n,
  opened: [] as [number, number][],
  closedCount: 0,
  written: [] as number[],
  looked: [] as [number, number][],
  lines: [] as [object, string][],
  counters: new Uint32Array(0),
});

/** A host whose counters, clock and written pages the test sets. */
async function play(options: Partial<FaultWatchOptions> = {}): Promise<{ state: State; watch: FaultWatch }> {
  const state = newState();
  const log = (fields: object, message: string): void => void state.lines.push([fields, message]);
  const openSource = (from: number, to: number): Promise<FaultSource> => {
    state.opened.push([from, to]);
    state.counters = new Uint32Array((2 * (to - from)) / REGION_BYTES);
    const close = (): void => void (state.closedCount += 1);
    return Promise.resolve({ address: from, counters: state.counters, readLostCount: () => state.lost, close });
  };
  const findWritten: FaultWatchOptions["findWritten"] = (from, to, isExpected) => {
    state.looked.push([from, to]);
    return state.written.find((address) => address >= from && address < to && !isExpected(address));
  };
  const nowMs = (): number => state.nowMs;
  const watch = new FaultWatch({ blocks, openSource, findWritten, log: { info: log, error: log }, nowMs, ...options });
  await watch.opened;
  return { state, watch };
}

test("all of the memory is looked at in turn, once the map is trusted", async () => {
  const { state, watch } = await play();
  expect(state.opened).toEqual([[4 * GIB, 6 * GIB + 2 ** 24]]);
  watch.check();
  expect(state.looked).toEqual([]);
  state.nowMs = 10_000;
  watch.map?.take();
  for (let turn = 0; turn < 6; turn += 1) {
    watch.check();
  }
  const quarter = GIB / 4;
  expect(state.looked).toEqual([
    ...[0, 1, 2, 3].map((part) => [4 * GIB + part * quarter, 4 * GIB + (part + 1) * quarter]),
    [6 * GIB, 6 * GIB + 2 ** 24],
    [4 * GIB, 4 * GIB + quarter],
  ]);
  watch.close();
  expect(state.closedCount).toBe(1);
});

test("a guest that has ended is looked at no more", async () => {
  const findWritten = (): never => {
    throw new Error("PAGEMAP_SCAN failed with ESRCH");
  };
  const { state, watch } = await play({ doubtMs: 0, findWritten });
  watch.map?.take();
  watch.check();
  expect(watch.map).toBeUndefined();
  expect(state.closedCount).toBe(1);
});

test("a page written without a fault ends the map for good and is told; one with a fault does not", async () => {
  const { state, watch } = await play({ doubtMs: 0 });
  watch.map?.take();
  const region = 5;
  state.written = [4 * GIB + region * REGION_BYTES + 4096];
  state.counters[2 * region] = 1;
  watch.check();
  expect(watch.map).toBeDefined();
  state.counters[2 * region] = 0;
  for (let turn = 0; turn < 5; turn += 1) {
    watch.check();
  }
  expect(watch.map).toBeUndefined();
  expect(state.closedCount).toBe(1);
  expect(state.lines.at(-1)).toEqual([
    { block: "pc.ram", offset: region * REGION_BYTES + 4096 },
    expect.stringContaining("without a page fault that was counted"),
  ]);
  state.nowMs = 1e9;
  watch.check();
  expect(state.opened.length).toBe(1);
  watch.close();
});

test("a map that lost a fault is replaced after a minute", async () => {
  const { state, watch } = await play({ doubtMs: 0 });
  state.lost = 1n;
  expect(watch.map?.take()).toBe(false);
  watch.check();
  expect(watch.map).toBeUndefined();
  state.lost = 0n;
  state.nowMs = 59_999;
  watch.check();
  expect(watch.map).toBeUndefined();
  state.nowMs = 60_000;
  watch.check();
  await watch.opened;
  expect([watch.map?.take(), watch.map?.take()]).toEqual([false, true]);
  watch.close();
});

test("a host that refuses is told with its reason, and a small guest needs no map", async () => {
  const openSource = (): Promise<never> => Promise.reject(new Error("BPF_PROG_LOAD failed with EPERM"));
  const { state, watch } = await play({ openSource });
  expect(watch.map).toBeUndefined();
  expect(state.lines).toEqual([
    [{ reason: "BPF_PROG_LOAD failed with EPERM" }, expect.stringContaining("scans all of the guest's memory")],
  ]);
  const small = await play({ blocks: blocks.slice(1) });
  expect(small.state.opened).toEqual([]);
  expect(small.state.lines).toEqual([]);
});
