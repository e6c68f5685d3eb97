/** Clock drift of a protected VM against its host, across checkpoints and a failover. */
import { setTimeout as sleep } from "node:timers/promises";
import { round } from "../lab/clients/latency-stats.ts";
import { addClock, type ClockWatch, settleMs, watchClock } from "../lab/clock-watch.ts";
import { withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import type { Bench } from "./bench.ts";
import type { BenchResult } from "./row.ts";

const seconds = 600;
const epochsPerSecond = 40;
const driftPpmMax = 50;
/** Sampling window at both ends. Its fastest reading is at most a millisecond late, even on a busy host. */
const windowMs = 10_000;
const takeoverTimeoutMs = 30_000;
const guestName = "clock";

export function measureClock(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const image = await addClock(lab, await provideImage("busybox", bench.log));
    const guest = bench.place(lab, "busybox", guestName, { image });
    const checkpoint = { minIntervalMs: 5, maxIntervalMs: 1000 / epochsPerSecond };
    const cluster = await bench.protect(lab, [guest], { checkpoint });
    const watch = watchClock(guest);
    const readEpoch = async (): Promise<number> => (await cluster.readGuest(guestName)).report?.epoch ?? NaN;
    const firstEpoch = await readEpoch();
    const fromMs = performance.now();
    await sleep(bench.durationMs(seconds) + windowMs);
    const toMs = performance.now();
    const epochsCount = (await readEpoch()) - firstEpoch;
    const killedAtMs = await cluster.killQemu("a", guestName);
    const isBack = (): boolean => cluster.findTakeover("b", guestName, killedAtMs) !== undefined;
    await cluster.waitFor("the guest runs on host b", isBack, takeoverTimeoutMs);
    const backMs = performance.now();
    await sleep(settleMs);
    watch.stop();
    return [summarize(watch, { fromMs, toMs, backMs, epochsCount })];
  });
}

type Timestamps = {
  readonly fromMs: number;
  readonly toMs: number;
  readonly backMs: number;
  readonly epochsCount: number;
};

function summarize(watch: ClockWatch, { fromMs, toMs, backMs, epochsCount }: Timestamps): BenchResult {
  const first = watch.aheadMs(fromMs, fromMs + windowMs);
  const last = watch.aheadMs(toMs - windowMs, toMs);
  const measuredMs = toMs - fromMs - windowMs;
  const driftPpm = round((1e6 * Math.abs(last - first)) / measuredMs);
  const stepsBackCount = watch.countStepsBack();
  return {
    row: {
      name: `guest's clock against the host's after ${seconds / 60} minutes at ${epochsPerSecond} epochs a second`,
      unit: "ppm",
      p50: driftPpm,
      target: `≤ ${driftPpmMax}, never back`,
      met: driftPpm <= driftPpmMax && stepsBackCount === 0,
      detail: {
        aheadMs: round(last - first),
        minutes: round(measuredMs / 60_000),
        epochsPerSecond: round(epochsCount / ((toMs - fromMs) / 1000)),
        stepsBackCount,
        aheadAfterTakeoverMs: round(watch.aheadMs(backMs, Infinity) - last),
      },
    },
    samples: { readings: watch.readings },
  };
}
