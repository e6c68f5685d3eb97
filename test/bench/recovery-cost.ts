/**
 * Cost of recovery points for a protected VM: throughput, host CPU time and failover time; see
 * turns.ts.
 *
 * The guest is the small one. Whenever points are turned on its disk is compared with the vault, so only a small disk allows many
 * turns. Each of its requests waits for a synced write, and a database's own background work does not blur the results.
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import { startClient } from "../lab/clients/client-process.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { startRemoteVault } from "../lab/remote-vault.ts";
import { withLab } from "../lab/hosts.ts";
import { isFlawless, startWitnesses, stopWitnesses, sumVerdicts } from "../lab/load.ts";
import type { Bench } from "./bench.ts";
import { startCpuMeter } from "./cpu-time.ts";
import { summarizeOverhead, idleSenders, switchPoints } from "./recovery-turns.ts";
import type { BenchResult } from "./row.ts";
import { processCrash, injectOnce, takeoverGuestName } from "./takeover.ts";
import { compareTurns, countRates, listTurns, meanOf, type TakenTurn, type TurnSamples } from "./turns.ts";

const measuredSeconds = 140;
/** Two turns with points are consecutive, so with the shortest RPO they contain a point. */
const turnMs = 2_000;
const objectiveSeconds = 5;
const warmUpMs = 4_000;
const costPercentMax = 2;

export function measureRecoveryCost(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", "small");
    const cluster = await bench.protect(lab, [guest]);
    const order = { vault: await startRemoteVault(lab), objectiveSeconds };
    const samplesPath = join(lab.logDirectory, "turns.samples");
    const client = startClient(lab, "counted", { host: guest.address, samplesPath });
    await sleep(warmUpMs);
    const turns: TakenTurn[] = [];
    const shares: TurnSamples = { with: [], without: [] };
    for (const turn of listTurns(bench.durationMs(measuredSeconds))) {
      await switchPoints(cluster, guest.name, turn === "with" ? order : undefined);
      idleSenders(lab);
      const [stopCpuMeter, fromMs] = [startCpuMeter(lab), Date.now()];
      await sleep(turnMs);
      turns.push({ turn, fromMs, toMs: Date.now() });
      const own = Object.entries(stopCpuMeter()).filter(([name]) => name.startsWith("a ") && !name.includes("qemu"));
      shares[turn].push(round(own.reduce((sum, [, percent]) => sum + percent, 0)));
    }
    const { faults } = await client.stop();
    assert(faults.length === 0 && (await cluster.readGuest(guest.name)).primary === "a", "the guest had a fault");
    return [
      summarizeLoss(countRates(samplesPath, turns)),
      summarizeOverhead("processor time of the running host, without QEMU", "% of a core", shares),
    ];
  });
}

export function measureRecoveryTakeover(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", takeoverGuestName);
    const cluster = await bench.protect(lab, [guest]);
    const order = { vault: await startRemoteVault(lab), objectiveSeconds };
    const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
    const times: TurnSamples = { with: [], without: [] };
    for (const turn of listTurns(bench.durationMs(measuredSeconds))) {
      await switchPoints(cluster, guest.name, turn === "with" ? order : undefined);
      await sleep(500);
      const { totalMs, detectionMs } = await injectOnce(cluster, processCrash);
      times[turn].push(totalMs);
      bench.log(`  ${turn} points: ${totalMs} ms, ${detectionMs} of them until it was noticed`);
    }
    assert(isFlawless(sumVerdicts(await stopWitnesses(witnesses))), "clients saw faults");
    return [summarizeOverhead(processCrash.name, "ms", times)];
  });
}

function summarizeLoss(rates: TurnSamples): BenchResult {
  const { added, noise } = compareTurns(rates);
  const percentOf = (rate: number): number => round((100 * rate) / meanOf(rates.without));
  const [loss, noisePercent] = [percentOf(-added), percentOf(noise)];
  return {
    row: {
      name: "recovery points: requests with a synced write that a protected guest loses",
      unit: "%",
      p50: loss,
      target: `≤ ${costPercentMax}; the noise is ${noisePercent}`,
      // Turns that differ too much prove nothing.
      met: loss <= costPercentMax && Math.min(noisePercent, loss + noisePercent) <= costPercentMax,
      detail: {
        noise: noisePercent,
        turnsCount: rates.with.length,
        with: round(meanOf(rates.with)),
        without: round(meanOf(rates.without)),
      },
    },
    samples: rates,
  };
}
