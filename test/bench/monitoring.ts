/** Cost of monitoring 50 VMs with one probe each: in the prober, in agents and engines, and in the operator. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { ROUND_MS } from "../../src/monitoring/core/slowdown/monitoring-round.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { BALLOON_AGE_MS_MAX, TOTALS_AGE_MS_MAX } from "../../src/replication/core/engine-totals.ts";
import { readAgentStats } from "../lab/agent-client.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { withLab } from "../lab/hosts.ts";
import { pairHosts } from "../lab/placement.ts";
import type { Bench } from "./bench.ts";
import { MONITORED_COUNT, type ProberCost, type RoundCost } from "./monitoring-cost.ts";
import { readThreadsMs } from "./cpu-time.ts";
import { type BenchResult, median } from "./row.ts";

const percentMax = 1;
const turnsCount = 12;
const queriesPerTurn = 4;
/** An agent queries its engine only when its cached totals are stale. */
const queryIntervalMs = TOTALS_AGE_MS_MAX + 50;

export async function measureMonitoring(bench: Bench): Promise<BenchResult[]> {
  const responses = await measureEngines(bench);
  bench.log("the engines are measured; probers and rounds follow");
  const durations = [bench.durationMs(120), bench.durationMs(60)];
  const probers = await runLoad<ProberCost[]>(["unshare", "--net"], "prober-load.ts", durations);
  const rounds = await runLoad<RoundCost[]>([], "round-load.ts", [bench.count(12)]);
  const toPercent = (roundMs: readonly number[]): number =>
    (100 * roundMs.reduce((sum, ms) => sum + ms)) / roundMs.length / ROUND_MS;
  const http = present(probers[0], "the cost of HTTP probes").percent;
  const agents = toPercent(rounds.map(({ agentsMs }) => agentsMs));
  // In steady state there is one query per lifetime of the balloon statistics; totals-reader.system.test.ts checks that.
  const engines = (100 * MONITORED_COUNT * Math.max(0, median(responses))) / BALLOON_AGE_MS_MAX;
  const operator = toPercent(rounds.map(({ operatorMs }) => operatorMs));
  const parts = { http, agents, engines, operator };
  return [
    ...probers.map((cost) => summarize(`prober, ${cost.protocol}`, cost.percent, { cost })),
    summarize(
      "prober, resident memory",
      Math.max(...probers.map((cost) => cost.residentMebibytes)),
      { probers },
      "MiB",
    ),
    summarize("both agents' answers", agents, { rounds }),
    summarize("the engines' and QEMUs' answers", engines, { answers: responses }),
    evaluate(summarize("prober and figures, with HTTP probes", http + agents + engines, parts)),
    summarize("the operator's parsing and judging", operator, { rounds }),
    summarize("all together", http + agents + engines + operator, parts),
  ];
}

function summarize(name: string, value: number, samples: BenchResult["samples"], unit = "% of a core"): BenchResult {
  const row = { name: `monitoring of ${MONITORED_COUNT} guests: ${name}`, unit, p50: round(value) };
  return { row: { ...row, target: "none", met: true }, samples };
}

const evaluate = ({ row, samples }: BenchResult): BenchResult => ({
  row: { ...row, target: `≤ ${percentMax}`, met: (row.p50 ?? Infinity) <= percentMax },
  samples,
});

/** Runs the load in a separate process, to isolate its CPU time and compiled code. */
async function runLoad<T>(wrapper: readonly string[], script: string, args: readonly number[]): Promise<T> {
  const [program, ...rest] = [...wrapper, process.execPath, join(import.meta.dirname, script)];
  return JSON.parse((await promisify(execFile)(program, [...rest, ...args.map(String)])).stdout) as T;
}

/** CPU milliseconds that one query adds to both engines and QEMUs of an idle VM, from turns with and without queries. */
function measureEngines(bench: Bench): Promise<number[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", "probed");
    const cluster = await bench.protect(lab, [guest]);
    const { sides } = await cluster.readGuest(guest.name);
    const enginePids = pairHosts.map((host) => present(sides[host]?.enginePid, `the engine on host ${host}`));
    const readSides = async (): Promise<{ mainLoopsMs: number }> => {
      const responses = await Promise.all(
        pairHosts.map((host) => readAgentStats(lab.runDirectory(host), [guest.name])),
      );
      const loops = responses.flatMap((stats) => stats?.guests[0]?.mainLoop?.runMs ?? []);
      assert(loops.length === pairHosts.length, "an agent has no stats of its QEMU");
      return { mainLoopsMs: loops.reduce((sum, ms) => sum + ms) };
    };
    const readUsedMs = async (): Promise<number> =>
      enginePids.reduce((sum, pid) => sum + readThreadsMs(pid), (await readSides()).mainLoopsMs);
    const runTurn = async (isQuerying: boolean): Promise<number> => {
      const beforeMs = await readUsedMs();
      for (let count = 0; count < queriesPerTurn; count += 1) {
        await Promise.all([sleep(queryIntervalMs), isQuerying && readSides()]);
      }
      return (await readUsedMs()) - beforeMs;
    };
    const added: number[] = [];
    for (let count = bench.count(turnsCount); count > 0; count -= 1) {
      added.push(((await runTurn(true)) - (await runTurn(false))) / queriesPerTurn);
    }
    return added;
  });
}
