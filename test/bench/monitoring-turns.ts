/** Throughput loss of a protected VM while its agents are polled for layer stats; see turns.ts. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import { readAgentStats } from "../lab/agent-client.ts";
import { startClient } from "../lab/clients/client-process.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { withLab } from "../lab/hosts.ts";
import { pairHosts } from "../lab/placement.ts";
import type { Bench } from "./bench.ts";
import type { BenchResult } from "./row.ts";
import { compareTurns, countRates, listTurns, meanOf, type TakenTurn, type TurnSamples } from "./turns.ts";

const measuredSeconds = 80;
/** The agents are polled once per turn, five times as often as by the operator. */
const turnMs = 1_000;
const warmUpMs = 4_000;

export function measureMonitoringTurns(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", "probed");
    await bench.protect(lab, [guest]);
    const pollAgents = async (): Promise<void> => {
      const responses = await Promise.all(
        pairHosts.map((host) => readAgentStats(lab.runDirectory(host), [guest.name])),
      );
      assert(
        responses.every((respond) => respond?.guests.length === 1),
        "both agents have stats of the VM",
      );
    };
    const samplesPath = join(lab.logDirectory, "turns.samples");
    const client = startClient(lab, "counted", { host: guest.address, samplesPath });
    await Promise.all([sleep(warmUpMs), pollAgents()]);
    const turns: TakenTurn[] = [];
    for (const turn of listTurns(bench.durationMs(measuredSeconds))) {
      const fromMs = Date.now();
      await Promise.all([sleep(turnMs), turn === "with" && pollAgents()]);
      turns.push({ turn, fromMs, toMs: Date.now() });
    }
    assert((await client.stop()).faults.length === 0, "the client saw no fault");
    return [summarize(countRates(samplesPath, turns))];
  });
}

function summarize(rates: TurnSamples): BenchResult {
  const { added, noise } = compareTurns(rates);
  const percentOf = (rate: number): number => round((100 * rate) / meanOf(rates.without));
  const name = "monitoring: requests with a synced write that a protected guest loses to the figures";
  const target = `≤ the noise of ${percentOf(noise)}`;
  return { row: { name, unit: "%", p50: percentOf(-added), target, met: -added <= noise }, samples: rates };
}
