/** Time from the loss of a node to the notification, and the watchdog's memory usage. */
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import { WATCHDOG_REPORT_INTERVAL_MS } from "../../src/monitoring/api/watchdog-report.ts";
import { withWitnessSite } from "../fixtures/monitoring/witness-site.ts";
import type { Bench } from "./bench.ts";
import { readMebibytes } from "./cpu-time.ts";
import { type BenchResult, quantilesOf } from "./row.ts";

const RUNS = 5;
const SECONDS_MAX = 30;
const MEBIBYTES_MAX = 60;

type Run = { readonly seconds: number; readonly residentMiB: number; readonly ownMiB: number };

export async function measureWatchdog(bench: Bench): Promise<BenchResult[]> {
  const results: BenchResult[] = [];
  for (const guestsCount of [10, 100]) {
    bench.log(`a node with ${guestsCount} guests is lost`);
    const count = bench.count(RUNS);
    const runs = await Promise.all(Array.from({ length: count }, (_, index) => loseNode(guestsCount, index / count)));
    const summarize = (name: string, unit: string, limit: number, field: keyof Run): BenchResult => {
      const { p50, max } = quantilesOf(runs.map((run) => run[field]));
      const row = { name: `watchdog, ${guestsCount} guests: ${name}`, unit, p50, max, target: `max ≤ ${limit}` };
      return { row: { ...row, met: max <= limit }, samples: { runs } };
    };
    results.push(
      summarize("a lost node until the notice", "s", SECONDS_MAX, "seconds"),
      summarize("resident memory", "MiB", MEBIBYTES_MAX, "residentMiB"),
      summarize("resident memory without shared files", "MiB", MEBIBYTES_MAX, "ownMiB"),
    );
  }
  return results;
}

/** The node dies after `share` of the time between two of its reports, because the watchdog counts from the last report. */
function loseNode(guestsCount: number, share: number): Promise<Run> {
  return withWitnessSite({ guestsCount }, async (witnessSite) => {
    await sleep(share * WATCHDOG_REPORT_INTERVAL_MS);
    const lostAtMs = Date.now();
    witnessSite.sites.dead.add("node-a");
    const { atMs } = await witnessSite.waitForNotification(1);
    witnessSite.sites.dead.clear();
    await witnessSite.waitForNotification(2);
    assert(witnessSite.listNotifications().length === 2, "one notification of the failure and one of the recovery");
    const { pid } = witnessSite.watchdog;
    const [residentMiB, ownMiB] = [readMebibytes(pid, "VmRSS"), readMebibytes(pid, "RssAnon")];
    return { seconds: (atMs - lostAtMs) / 1_000, residentMiB, ownMiB };
  });
}
