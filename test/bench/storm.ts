/**
 * Protection of a VM that rewrites 500 MiB of memory as fast as it can. Either it becomes protected, throttled within
 * its configured limit, or the reason is reported within a minute. It is never paused for long.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { round } from "../lab/clients/latency-stats.ts";
import type { GuestView } from "../lab/cluster.ts";
import { queryGuest } from "../lab/guest-commands.ts";
import { withLab } from "../lab/hosts.ts";
import type { Bench } from "./bench.ts";
import type { BenchResult } from "./row.ts";

const hotMiB = 500;
const memoryMiB = 1_280;
/** An emulated VM dirties about 100 MiB/s, so this corresponds to a 1 Gbit/s link for a real one. */
const linkMiBPerSecond = 40;
const timeoutMs = 240_000;
/** Extra run time after the outcome, to check that a protected VM stays protected. */
const afterSeconds = 15;
const stopMsMax = 100;
const outcomeSecondsMax = 60;

export async function measureStorm(bench: Bench): Promise<BenchResult[]> {
  return [await measureWithLimit(bench, 50), await measureWithLimit(bench, 90)];
}

type Outcome = { readonly isProtected: boolean; readonly message: string };

function findOutcome([view]: readonly GuestView[]): Outcome | undefined {
  const { report } = view ?? {};
  const inSync = report?.conditions.find(({ type }) => type === "InSync");
  const isProtected = report?.state === "protected";
  return inSync !== undefined && (isProtected || inSync.reason === "NotConverging")
    ? { isProtected, message: inSync.message }
    : undefined;
}

function measureWithLimit(bench: Bench, maxSlowdownPercent: number): Promise<BenchResult> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", "storm", { options: { memoryMiB, usedMiB: 0 } });
    const cluster = await bench.prepare(lab, [guest], {
      checkpoint: { maxSlowdownPercent },
      failover: { detectionTimeoutMs: 2_000 },
    });
    cluster.startQuorum();
    cluster.startAgent("a");
    await bench.waitForServices(lab, guest);
    for (const network of ["replication1", "replication2"] as const) {
      lab.narrowLink(network, { mibPerSecond: linkMiBPerSecond, bufferMs: 50 });
    }
    await queryGuest(lab, guest, `storm ${hotMiB}`, timeoutMs);
    const fromMs = Date.now();
    cluster.startAgent("b");
    let outcome: Outcome | undefined;
    await cluster.waitFor(
      "the VM is protected, or the reason is reported",
      (views) => (outcome = findOutcome(views)) !== undefined,
      timeoutMs,
    );
    const seconds = round((Date.now() - fromMs) / 1000);
    await sleep(bench.durationMs(afterSeconds));
    const after = findOutcome(await cluster.readGuests());
    const engine = await bench.readEngineSamples(lab, [guest.name], { fromMs, toMs: Date.now() });
    const stops = [...(engine.get("hold") ?? []), ...(engine.get("pause") ?? [])];
    const stopMs = round(Math.max(...stops));
    bench.log(`  storm, slowed down by ${maxSlowdownPercent} % at most: after ${seconds} s ${JSON.stringify(outcome)}`);
    const isSteady = after?.isProtected === outcome?.isProtected;
    return {
      row: {
        name: `longest stop of a guest that changes ${hotMiB} MiB over and over, slowed down by ${maxSlowdownPercent} % at most`,
        unit: "ms",
        max: stopMs,
        target: `≤ ${stopMsMax}, and protected or told why not within ${outcomeSecondsMax} s`,
        met: stopMs <= stopMsMax && seconds <= outcomeSecondsMax && isSteady,
        detail: { seconds, ...outcome, after, stopsCount: stops.length },
      },
      samples: Object.fromEntries(engine),
    };
  });
}
