import { expect, test } from "@jest/globals";
import { DiskLatencyMonitor } from "./disk-latency-monitor.ts";

test("a reset clears a disk's slow state, and it may become slow again", () => {
  const watch = new DiskLatencyMonitor();
  const reported: [id: string, isSlow: boolean][] = [];
  watch.onChanged = (id, isSlow) => reported.push([id, isSlow]);
  const work = (totalMs: number, times: number): void => {
    for (let time = 0; time < times; time += 1) {
      watch.record("disk0", { count: 100, totalMs });
    }
  };
  work(100, 100);
  work(100_000, 30);
  expect(reported).toEqual([["disk0", true]]);
  expect(watch.listSlow()).toHaveLength(1);
  watch.reset();
  expect(reported).toEqual([
    ["disk0", true],
    ["disk0", false],
  ]);
  expect(watch.listSlow()).toEqual([]);
  work(100, 100);
  work(100_000, 30);
  expect(reported.at(-1)).toEqual(["disk0", true]);
});
