/** Time from the loss of a node to the notification, and the watchdog's memory usage. */
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import { TELL_EVERY_MS } from "../../src/monitoring/api/watchdog-report.ts";
import { withThirdPlace } from "../fixtures/monitoring/third-place.ts";
import { type Bench } from "./bench.ts";
import { readMebibytes } from "./processor-time.ts";
import { type Figure, quantilesOf } from "./row.ts";

const RUNS = 5;
const SECONDS_MAX = 30;
const MEBIBYTES_MAX = 60;

type Run = { readonly seconds: number; readonly residentMiB: number; readonly ownMiB: number };

export async function measureWatchdog(bench: Bench): Promise<Figure[]> {
  const figures: Figure[] = [];
  for (const guestsCount of [10, 100]) {
    bench.say(`a node with ${guestsCount} guests is lost`);
    const count = bench.count(RUNS);
    const runs = await Promise.all(Array.from({ length: count }, (_, index) => loseNode(guestsCount, index / count)));
    const describe = (name: string, unit: string, limit: number, field: keyof Run): Figure => {
      const { p50, max } = quantilesOf(runs.map((run) => run[field]));
      const row = { name: `watchdog, ${guestsCount} guests: ${name}`, unit, p50, max, target: `max ≤ ${limit}` };
      return { row: { ...row, met: max <= limit }, samples: { runs } };
    };
    figures.push(
      describe("a lost node until the notice", "s", SECONDS_MAX, "seconds"),
      describe("resident memory", "MiB", MEBIBYTES_MAX, "residentMiB"),
      describe("resident memory without shared files", "MiB", MEBIBYTES_MAX, "ownMiB"),
    );
  }
  return figures;
}

/** The node dies after `share` of the time between two of its reports, because the watchdog counts from the last report. */
function loseNode(guestsCount: number, share: number): Promise<Run> {
  return withThirdPlace({ guestsCount }, async (place) => {
    await sleep(share * TELL_EVERY_MS);
    const lostAtMs = Date.now();
    place.sites.dead.add("node-a");
    const { atMs } = await place.waitForNotice(1);
    place.sites.dead.clear();
    await place.waitForNotice(2);
    assert(place.listNotices().length === 2, "one notification of the failure and one of the recovery");
    const { pid } = place.watchdog;
    const [residentMiB, ownMiB] = [readMebibytes(pid, "VmRSS"), readMebibytes(pid, "RssAnon")];
    return { seconds: (atMs - lostAtMs) / 1_000, residentMiB, ownMiB };
  });
}
