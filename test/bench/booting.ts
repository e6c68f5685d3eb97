/**
 * Time to protect a booting VM. It dirties all of its memory, and the initial copy must converge without a long pause.
 * The standby's host joins a few seconds into the boot.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { round } from "../lab/clients/latency-stats.ts";
import { withLab } from "../lab/hosts.ts";
import { readResyncs } from "../lab/resyncs.ts";
import { assert, present } from "../../src/lib/assert.ts";
import type { Bench } from "./bench.ts";
import type { BenchResult } from "./row.ts";

/** Boot phases: kernel decompression, service startup, database startup. */
const bootedSeconds = [2, 10, 20] as const;
const stopMsMax = 100;
const timeoutMs = 300_000;

export async function measureBooting(bench: Bench): Promise<BenchResult[]> {
  const waits: number[] = [];
  const stops: number[] = [];
  const copies: unknown[] = [];
  for (const seconds of bootedSeconds) {
    const { waitedSeconds, stopsMs, copy } = await protectBooting(bench, seconds);
    bench.log(
      `  after ${seconds} s: protected within ${waitedSeconds} s, longest stop ${round(Math.max(...stopsMs))} ms`,
    );
    waits.push(waitedSeconds);
    stops.push(Math.max(...stopsMs));
    copies.push(copy);
  }
  const stopMs = round(Math.max(...stops));
  return [
    {
      row: {
        name: "Debian guest that boots: from the standby's arrival until it is protected",
        unit: "s",
        p50: round(present(waits.toSorted((one, other) => one - other)[1], "the median")),
        max: round(Math.max(...waits)),
        target: `no stop above ${stopMsMax} ms`,
        met: stopMs <= stopMsMax,
        detail: { stopMs },
      },
      samples: { waits, stops, copies },
    },
  ];
}

function protectBooting(
  bench: Bench,
  seconds: number,
): Promise<{ readonly waitedSeconds: number; readonly stopsMs: readonly number[]; readonly copy: unknown }> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "debian", "booting");
    const cluster = await bench.prepare(lab, [guest], {});
    cluster.startQuorum();
    cluster.startAgent("a");
    await cluster.waitFor("the guest runs", ([view]) => view?.report?.state === "alone", timeoutMs);
    await sleep(seconds * 1000);
    const fromMs = Date.now();
    cluster.startAgent("b");
    await cluster.waitUntilProtected(timeoutMs);
    const toMs = Date.now();
    const engine = await bench.readEngineSamples(lab, [guest.name], { fromMs, toMs });
    const stopsMs = [...(engine.get("hold") ?? []), ...(engine.get("pause") ?? [])];
    const copy = readResyncs(lab, "a").at(-1);
    assert(copy !== undefined, "nothing was copied");
    return { waitedSeconds: round((toMs - fromMs) / 1000), stopsMs, copy };
  });
}
