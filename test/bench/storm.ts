/**
 * Protection of a VM that rewrites 500 MiB of memory as fast as it can. Either it becomes protected, throttled within
 * its configured limit, or the reason is reported within a minute. It is never paused for long.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { round } from "../lab/clients/figures.ts";
import { type GuestView } from "../lab/cluster.ts";
import { askGuest } from "../lab/guest-acts.ts";
import { withLab } from "../lab/hosts.ts";
import { type Bench } from "./bench.ts";
import { type Figure } from "./row.ts";

const hotMiB = 500;
const memoryMiB = 1_280;
/** An emulated VM dirties about 100 MiB/s, so this corresponds to a 1 Gbit/s link for a real one. */
const linkMiBPerSecond = 40;
const patienceMs = 240_000;
/** Extra run time after the outcome, to check that a protected VM stays protected. */
const afterSeconds = 15;
const stopMsMax = 100;
const answerSecondsMax = 60;

export async function measureStorm(bench: Bench): Promise<Figure[]> {
  return [await weather(bench, 50), await weather(bench, 90)];
}

type Answer = { readonly isProtected: boolean; readonly message: string };

function findAnswer([view]: readonly GuestView[]): Answer | undefined {
  const { report } = view ?? {};
  const inSync = report?.conditions.find(({ type }) => type === "InSync");
  const isProtected = report?.state === "protected";
  return inSync !== undefined && (isProtected || inSync.reason === "NotConverging")
    ? { isProtected, message: inSync.message }
    : undefined;
}

function weather(bench: Bench, maxSlowdownPercent: number): Promise<Figure> {
  return withLab({ say: bench.say }, async (lab) => {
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
    await askGuest(lab, guest, `storm ${hotMiB}`, patienceMs);
    const fromMs = Date.now();
    cluster.startAgent("b");
    let answer: Answer | undefined;
    await cluster.waitFor(
      "the VM is protected, or the reason is reported",
      (views) => (answer = findAnswer(views)) !== undefined,
      patienceMs,
    );
    const seconds = round((Date.now() - fromMs) / 1000);
    await sleep(bench.durationMs(afterSeconds));
    const after = findAnswer(await cluster.readGuests());
    const engine = await bench.readEngineSamples(lab, [guest.name], { fromMs, toMs: Date.now() });
    const stops = [...(engine.get("hold") ?? []), ...(engine.get("pause") ?? [])];
    const stopMs = round(Math.max(...stops));
    bench.say(`  storm, slowed down by ${maxSlowdownPercent} % at most: after ${seconds} s ${JSON.stringify(answer)}`);
    const isSteady = after?.isProtected === answer?.isProtected;
    return {
      row: {
        name: `longest stop of a guest that changes ${hotMiB} MiB over and over, slowed down by ${maxSlowdownPercent} % at most`,
        unit: "ms",
        max: stopMs,
        target: `≤ ${stopMsMax}, and protected or told why not within ${answerSecondsMax} s`,
        met: stopMs <= stopMsMax && seconds <= answerSecondsMax && isSteady,
        detail: { seconds, ...answer, after, stopsCount: stops.length },
      },
      samples: Object.fromEntries(engine),
    };
  });
}
