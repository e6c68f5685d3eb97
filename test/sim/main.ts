/**
 * Runs simulations. Each seed simulates a pair (world.ts), its recovery points (point-world.ts), and the
 * cutover of a live protection (switch-run.ts).
 *
 * usage: node test/sim/main.ts --seed N                              one run, with a log to read
 *        node test/sim/main.ts --seeds N [--from M] [--workers W]    many; prints the first failing seeds and how to replay
 *
 * Exit status 1 when a run violates an invariant.
 */
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { parseArgs } from "node:util";
import { blackoutCases, planBlackout } from "./blackout.ts";
import { type Counts, zeroCounts } from "./checks.ts";
import { PointWorld } from "./point-world.ts";
import { planQuorumLoss, quorumLosses } from "./quorum-loss.ts";
import { simulateSwitch, type SwitchRun } from "./switch-run.ts";
import { type Outcome, World, type WorldOptions } from "./world.ts";

type Totals = Counts & { seeds: number; events: number; faults: number; replies: number; virtualMs: number };
type Failed = { readonly seed: number; readonly violation: string };
type Batch = {
  readonly totals: Totals;
  readonly points: readonly PointWorld["counts"][];
  readonly switches: readonly SwitchRun[];
  readonly failed: readonly Failed[];
  readonly slowestMs: number;
  readonly outageMs: number;
};
type Range = { readonly from: number; readonly count: number };

/** Each kind of loss of the quorum's store comes once in this many seeds. */
const QUORUM_LOSS_PERIOD = 200;
/** The same for each case of a blackout. */
const BLACKOUT_PERIOD = 101;
/** One seed in this many uses a pair store, with each kind of witness in turn. */
const PAIR_STORE_PERIOD = 7;
const WITNESS_KINDS = ["quorum", "s3", "quorum", "s3", "none"] as const;

/**
 * Two thirds of the seeds use FaultTolerant, one sixth HighAvailability, and one sixth alternate between both. About half of each
 * have durable commits.
 */
function worldOf(seed: number, options: WorldOptions = {}): World {
  const isHighlyAvailable = seed % 3 === 0;
  const mode = isHighlyAvailable ? "HighAvailability" : "FaultTolerant";
  const loss = quorumLosses[seed % QUORUM_LOSS_PERIOD];
  if (loss !== undefined) {
    return new World(seed, { ...options, mode, ...planQuorumLoss(loss) });
  }
  const blackout = blackoutCases[seed % BLACKOUT_PERIOD];
  if (blackout !== undefined) {
    return new World(seed, { ...options, mode, ...planBlackout(blackout) });
  }
  const durableCommits = seed % 11 < 6;
  const witness = seed % PAIR_STORE_PERIOD === 0 ? WITNESS_KINDS[seed % WITNESS_KINDS.length] : undefined;
  return new World(seed, {
    ...options,
    mode,
    durableCommits,
    witness,
    changesMode: isHighlyAvailable && seed % 2 === 0,
  });
}

const PRINTED_FAILURES_MAX = 10;
const BATCH_SEEDS = 50;

const print = (line: string): void => {
  process.stdout.write(`${line}\n`);
};

async function runSeeds({ from, count }: Range): Promise<Batch> {
  const totals = zeroTotals();
  const failed: Failed[] = [];
  const points: PointWorld["counts"][] = [];
  const switches: SwitchRun[] = [];
  let slowestMs = 0;
  let outageMs = 0;
  for (let seed = from; seed < from + count; seed += 1) {
    const outcome = await worldOf(seed).run();
    addOutcome(totals, outcome);
    slowestMs = Math.max(slowestMs, outcome.recoveredMs ?? 0);
    outageMs = Math.max(outageMs, outcome.outageMs);
    const pointWorld = new PointWorld(seed);
    const switchRun = simulateSwitch(seed);
    const violation = outcome.violation ?? pointWorld.run() ?? switchRun.violation;
    switches.push(switchRun);
    points.push(pointWorld.counts);
    if (violation !== undefined) {
      failed.push({ seed, violation });
    }
  }
  return { totals, points, switches, failed, slowestMs, outageMs };
}

function zeroTotals(): Totals {
  return { ...zeroCounts, seeds: 0, events: 0, faults: 0, replies: 0, virtualMs: 0 };
}

function addOutcome(totals: Totals, outcome: Outcome): void {
  totals.seeds += 1;
  for (const key of Object.keys(totals) as (keyof Totals)[]) {
    if (key !== "seeds") {
      totals[key] += outcome[key];
    }
  }
}

/** Distributes batches to idle workers. */
async function runMany(seeds: number, from: number, workersCount: number): Promise<readonly Batch[]> {
  const batches: Batch[] = [];
  let next = from;
  const take = (): Range | undefined => {
    const count = Math.min(BATCH_SEEDS, from + seeds - next);
    const range = { from: next, count };
    next += count;
    return count > 0 ? range : undefined;
  };
  const runWorker = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const worker = new Worker(new URL(import.meta.url), { workerData: "sim" });
      const feed = (): void => {
        const range = take();
        if (range === undefined) {
          void worker.terminate().then(() => {
            resolve();
          });
        } else {
          worker.postMessage(range);
        }
      };
      worker.on("message", (batch: Batch) => {
        batches.push(batch);
        feed();
      });
      worker.on("error", reject);
      feed();
    });
  await Promise.all(Array.from({ length: workersCount }, runWorker));
  return batches;
}

function report(batches: readonly Batch[], seconds: number): number {
  const totals = zeroTotals();
  for (const batch of batches) {
    for (const key of Object.keys(totals) as (keyof Totals)[]) {
      totals[key] += batch.totals[key];
    }
  }
  const failed = batches.flatMap((batch) => batch.failed).sort((one, other) => one.seed - other.seed);
  for (const { seed, violation } of failed.slice(0, PRINTED_FAILURES_MAX)) {
    print(`seed ${seed}: ${violation.split("\n")[0] ?? ""}\n  replay: node test/sim/main.ts --seed ${seed}`);
  }
  const slowestMs = Math.max(0, ...batches.map((batch) => batch.slowestMs));
  const outageMs = Math.max(0, ...batches.map((batch) => batch.outageMs));
  const { seeds, faults, takeovers, switchovers, coldBoots, virtualMs } = totals;
  const hours = (virtualMs / 3_600_000).toFixed(1);
  print(`${seeds} seeds in ${seconds.toFixed(1)} s (${(seeds / seconds).toFixed(0)}/s): ${hours} h of virtual time,`);
  print(`  ${totals.events} events, ${faults} faults, ${totals.epochs} epochs, ${totals.replies} replies`);
  print(
    `  ${takeovers} takeovers (${switchovers} planned), ${totals.deltas} delta and ${totals.fullCopies} full copies`,
  );
  print(`  ${coldBoots} boots from disk (unprotected, or two faults)`);
  print(
    `  slowest return of protection ${inSeconds(slowestMs)}, longest wait of a client after one fault ${inSeconds(outageMs)}`,
  );
  const points = batches.flatMap((batch) => batch.points);
  const sum = (key: keyof PointWorld["counts"]): number => points.reduce((all, counts) => all + counts[key], 0);
  print(`  ${sum("points")} recovery points through ${sum("faults")} faults of pair, WAN link and vault;`);
  print(`  ${sum("Refused")} couriers refused for their term, ${sum("Superseded")} told that the guest runs elsewhere`);
  print(`  ${formatSwitches(batches.flatMap((batch) => batch.switches))}`);
  print(failed.length === 0 ? "all hold" : `${failed.length} seeds FAILED`);
  return failed.length === 0 ? 0 : 1;
}

function formatSwitches(runs: readonly SwitchRun[]): string {
  const faults = runs.reduce((all, run) => all + run.faults, 0);
  const outcomes = [...Map.groupBy(runs, ({ outcome }) => outcome)].map(([fate, { length }]) => `${fate} in ${length}`);
  return `${runs.length} switches of live protection through ${faults} faults; the guest\n  ${outcomes.sort().join(", ")}`;
}

function inSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

async function runOne(seed: number): Promise<number> {
  const { violation: pairViolation, ...stats } = await worldOf(seed, { log: print }).run();
  const pointWorld = new PointWorld(seed);
  const switchRun = simulateSwitch(seed, { log: print });
  const violation = pairViolation ?? pointWorld.run() ?? switchRun.violation;
  print(JSON.stringify({ ...stats, traces: undefined, recovery: pointWorld.counts, switch: switchRun }));
  if (violation !== undefined) {
    print(`seed ${seed} FAILED: ${violation}`);
    return 1;
  }
  return 0;
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      seed: { type: "string" },
      seeds: { type: "string" },
      from: { type: "string", default: "1" },
      workers: { type: "string", default: "2" },
    },
  });
  if (values.seed !== undefined) {
    return runOne(Number(values.seed));
  }
  const startedMs = performance.now();
  const batches = await runMany(Number(values.seeds ?? "1000"), Number(values.from), Number(values.workers));
  return report(batches, (performance.now() - startedMs) / 1000);
}

if (isMainThread) {
  process.exitCode = await main();
} else if (workerData === "sim") {
  parentPort?.on("message", (range: Range) => {
    void runSeeds(range).then((batch) => {
      parentPort?.postMessage(batch);
    });
  });
}
