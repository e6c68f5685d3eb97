/**
 * `make demo CHAPTER=hosts`: runs two hosts, a quorum and a client in local namespaces, injects faults under two
 * guests, and prints the clients' results. Exits with 1 if a client sees an error or a step does not complete.
 *
 *   node test/demo/chapters/hosts.ts [--measure SECONDS] [--keep-logs DIRECTORY] [--traces DIRECTORY] [--json FILE]
 */
import { rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { checkTraces, createCluster, quickFailover, type TraceVerdict } from "../../lab/cluster.ts";
import { withLab, type Lab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { sumVerdicts } from "../../lab/load.ts";
import { placeGuest } from "../../lab/placement.ts";
import {
  type Check,
  checkClients,
  createAbortedCheck,
  checkPgbench,
  concludeDemo,
  concludeOnSignal,
} from "../checks.ts";
import { Narrator } from "../narrator.ts";
import { HostsScenario, type ScenarioResult } from "../hosts-scenario.ts";

/** Read by `make traces`. */
const defaultTraceDirectory = join(import.meta.dirname, "../../../build/demo");
const narrator = new Narrator();
const log = (line: string): void => {
  narrator.log(line);
};
const { values: flags } = parseArgs({
  options: {
    measure: { type: "string", default: "8" },
    "keep-logs": { type: "string" },
    json: { type: "string" },
    traces: { type: "string" },
  },
});

async function runDemo(lab: Lab): Promise<readonly Check[]> {
  const [busybox, debian] = [await provideImage("busybox", log), await provideImage("debian", log)];
  const shop = placeGuest(lab, { name: "shop", kind: "debian", image: debian, index: 0 }, "a");
  const counter = placeGuest(lab, { name: "counter", kind: "busybox", image: busybox, index: 1 }, "a");
  const traceDirectory = resolve(flags.traces ?? defaultTraceDirectory);
  if (flags.traces === undefined) {
    rmSync(traceDirectory, { recursive: true, force: true });
  }
  const cluster = await createCluster(lab, {
    guests: [shop, counter],
    firstPrimary: "a",
    failover: quickFailover,
    traceDirectory,
  });
  const scenario = new HostsScenario({ cluster, shop, counter, narrator, measureMs: 1000 * Number(flags.measure) });
  try {
    const result = await scenario.run();
    await cluster.stop();
    const traces = await checkTraces(traceDirectory);
    printResult(result, traces);
    if (flags.json !== undefined) {
      writeFileSync(flags.json, JSON.stringify(result, null, 2));
    }
    return listChecks(result, traces);
  } catch (cause) {
    return [createAbortedCheck(narrator.step, cause)];
  } finally {
    if (flags["keep-logs"] !== undefined) {
      cluster.saveLogs(flags["keep-logs"]);
      narrator.log(`logs are in ${flags["keep-logs"]}`);
    }
  }
}

function listChecks(result: ScenarioResult, traces: TraceVerdict): readonly Check[] {
  const { witnesses, underFire, alone, protected: withProtection, differingBlocks } = result;
  const differing = differingBlocks.filter(({ count }) => count > 0);
  return [
    checkClients(sumVerdicts(witnesses)),
    checkPgbench("on an unprotected VM", alone.pgbench),
    checkPgbench("on a protected VM", withProtection.pgbench),
    checkPgbench("while its QEMU is killed", underFire),
    {
      description: "the disks of both hosts are identical at the end",
      isMet: differing.length === 0,
      observed: differing.map(({ disk, count }) => `${count} blocks of ${disk} differ`).join(", "),
    },
    {
      description: "the protocol's model accepts every step of the engines",
      isMet: traces.accepted,
      observed: traces.lines[0] ?? "",
    },
  ];
}

function printResult(result: ScenarioResult, traces: TraceVerdict): void {
  const verdicts = sumVerdicts(result.witnesses);
  const { alone, protected: withProtection, underFire } = result;
  narrator.table("What the clients saw", [
    ["connections opened / survived", `${verdicts.connections} / ${verdicts.survived}`],
    ["replies, each checked", String(verdicts.replies)],
    ["lost / duplicated / reordered", `${verdicts.lost} / ${verdicts.duplicated} / ${verdicts.reordered}`],
    ["connections broken / wrong replies", `${verdicts.broken} / ${verdicts.wrong}`],
    ["transactions lost (pgbench through kill -9)", `${underFire.lostCount} of ${underFire.transactionsCount}`],
    ["accounts, tellers, branches, history", underFire.sumsAgree ? "agree" : "DISAGREE"],
    ...result.differingBlocks.map(
      ({ disk, count }) => [`disk ${disk}, A against B`, count === 0 ? "equal" : `${count} blocks DIFFER`] as const,
    ),
    ["every step of the engines, replayed in the model", traces.accepted ? "accepted" : "REFUSED"],
  ]);
  narrator.table(
    "Faults and failovers",
    result.incidents.map(({ what, guest, takeover, clientWaitMs }) => [
      `${what}, ${guest}`,
      (takeover === undefined
        ? "no failover needed"
        : `failover in ${takeover.totalMs} ms, including ${takeover.detectionMs} ms for detection`) +
        `; longest client wait ${clientWaitMs === 0 ? "below 100" : clientWaitMs.toFixed(0)} ms`,
    ]),
  );
  narrator.table("Protection overhead", [
    compare("synced request, 1 client (per s)", alone.synced.perSecond, withProtection.synced.perSecond),
    [
      "  p50 latency",
      `${alone.synced.latency.p50Ms} ms unprotected, ${withProtection.synced.latency.p50Ms} ms protected`,
    ],
    compare("redis SET, 50 clients (per s)", alone.redis.perSecond, withProtection.redis.perSecond),
    compare("pgbench, 2 clients (tps)", alone.pgbench.tps, withProtection.pgbench.tps),
    ...result.added.map(
      ({ guest, p50Ms, p99Ms }) =>
        [
          `added latency, ${guest}`,
          `${p50Ms.toFixed(1)} ms p50, ${p99Ms.toFixed(1)} ms p99 (reported by the engine)`,
        ] as const,
    ),
  ]);
  for (const line of traces.accepted ? [] : traces.lines.slice(0, 20)) {
    narrator.warn(line);
  }
  for (const { name, guest, result: outcome } of result.witnesses) {
    for (const fault of outcome.faults) {
      narrator.warn(`${guest}, ${name}, connection ${fault.connection}: ${fault.kind}: ${fault.detail}`);
    }
  }
}

function compare(name: string, alone: number, withProtection: number): readonly [string, string] {
  const share = alone === 0 ? "-" : `${((100 * withProtection) / alone).toFixed(0)} %`;
  return [name, `${alone.toFixed(1)} unprotected, ${withProtection.toFixed(1)} protected (${share})`];
}

concludeOnSignal(narrator);
process.exitCode = concludeDemo(narrator, await withLab({ log }, runDemo));
