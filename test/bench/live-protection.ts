/**
 * The longest wait of a client while its guest is protected without a restart, beside the wait while libvirt's own live migration
 * with storage moves an equal guest between the same nodes. They take turns on the lab's cluster, each time with a new guest.
 *
 * What counts is the time from the request until 3 s after the guest runs at the target. The standby that is made afterwards has
 * no counterpart in a migration, so the wait on the whole way to Protected is a figure of its own.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { MigrationWatch } from "../e2e/migration-watch.ts";
import { OrdinaryMachine } from "../e2e/ordinary-machine.ts";
import type { Platform } from "../e2e/platform.ts";
import { waitUntil } from "../e2e/wait-until.ts";
import { startClient } from "../lab/clients/client-process.ts";
import { clientClockMs } from "../lab/clients/client-session.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Bench } from "./bench.ts";
import { withPlatform } from "./cluster.ts";
import { migrateByLibvirt, removeReceiver } from "./libvirt-migration.ts";
import { listLoads, type LoadName, loads, restSeconds } from "./moves.ts";
import { type BenchResult, quantilesOf } from "./row.ts";
import { longestWaitIn, readClientSamples } from "./samples.ts";

/** Waits of either kind differ by a factor of two from round to round. */
const roundsCount = 9;
const afterSwitchMs = 3_000;
const targetRatio = 1.2;

/** Time at which the VM ran on the target, by the clients' clock. `pauseMs` is the pause that Twinrun reports. */
type Move = { readonly switchedAtMs: number; readonly pauseMs?: number | undefined };
type Waits = { readonly untilSwitchedMs: number; readonly wholeWayMs: number };
type Turn = { readonly waits: ReadonlyMap<LoadName, Waits>; readonly pauseMs: number | undefined };

export function measureLiveProtection(bench: Bench): Promise<BenchResult[]> {
  return withPlatform(bench, async (platform) => {
    const turns = { twinrun: [] as Turn[], libvirt: [] as Turn[] };
    for (let index = 0; index < 2 * bench.count(roundsCount); index += 1) {
      // Each goes first in every second round.
      const by = [1, 2].includes(index % 4) ? "twinrun" : "libvirt";
      const machine = await OrdinaryMachine.start(platform, {
        name: `mover${index}`,
        address: `10.77.0.${70 + index}`,
      });
      const turn = await measureTurn(platform, machine, () => movers[by](platform, machine, bench));
      bench.log(`  ${by}, ${machine.source} to ${machine.target}: ${JSON.stringify(Object.fromEntries(turn.waits))}`);
      turns[by].push(turn);
      if (by === "libvirt") {
        await removeReceiver(platform, machine);
      }
      await machine.remove();
    }
    return listLoads().flatMap((load) => summarize(load, turns.twinrun, turns.libvirt));
  });
}

const movers = {
  libvirt: async (platform: Platform, machine: OrdinaryMachine): Promise<Move> => {
    await migrateByLibvirt(platform, machine);
    return { switchedAtMs: clientClockMs() };
  },
  twinrun: async (platform: Platform, machine: OrdinaryMachine, { log }: Bench): Promise<Move> => {
    const watch = new MigrationWatch(platform, machine, log);
    try {
      await machine.protect();
      // Polling the API server would take CPU time from the switch, and libvirt's turn has no such load.
      const switchedAtMs = await waitUntil("the guest has moved", () => watch.movedAtMs);
      const { status } = await machine.waitUntilProtected();
      return { switchedAtMs, pauseMs: status?.liveProtection?.pauseMs };
    } finally {
      await watch.stop();
    }
  },
};

/** Runs one client per load throughout. Any fault that a client sees invalidates the measurement. */
async function measureTurn(platform: Platform, machine: OrdinaryMachine, move: () => Promise<Move>): Promise<Turn> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-bench-"));
  const clientOptions = { host: machine.address, connectionsCount: 2, thinkMs: 20 };
  const clients = listLoads().map((load) =>
    startClient(platform.lab, "counted", { ...clientOptions, ...loads[load], samplesPath: join(directory, load) }),
  );
  try {
    await waitUntil("the clients have replies", () => clients.every(({ progress }) => progress.repliesCount > 0));
    await sleep(restSeconds * 1_000);
    const fromMs = clientClockMs();
    const { switchedAtMs, pauseMs } = await move();
    const toMs = switchedAtMs + afterSwitchMs;
    await sleep(Math.max(0, toMs - clientClockMs()));
    const faults = (await Promise.all(clients.map((client) => client.stop()))).flatMap((result) => result.faults);
    assert(faults.length === 0, `clients saw faults: ${JSON.stringify(faults)}`);
    const waitsOf = (load: LoadName): Waits => {
      const samples = readClientSamples(join(directory, load));
      const wholeWayMs = longestWaitIn(samples, { fromMs, toMs: Infinity });
      return { untilSwitchedMs: longestWaitIn(samples, { fromMs, toMs }), wholeWayMs };
    };
    return { waits: new Map(listLoads().map((load) => [load, waitsOf(load)])), pauseMs };
  } finally {
    await Promise.allSettled(clients.map((client) => client.stop()));
    rmSync(directory, { recursive: true });
  }
}

function summarize(load: LoadName, twinrun: readonly Turn[], libvirt: readonly Turn[]): BenchResult[] {
  const pick = (turns: readonly Turn[], span: keyof Waits): number[] =>
    turns.map(({ waits }) => present(waits.get(load), `waits under ${load}`)[span]);
  const own = pick(libvirt, "untilSwitchedMs");
  const unprotected = quantilesOf(own);
  const rows = [
    { span: "untilSwitchedMs", until: "3 s after the switch", hasTarget: true },
    { span: "wholeWayMs", until: "it is protected", hasTarget: false },
  ] as const;
  return rows.map(({ span, until, hasTarget }) => {
    const samples = pick(twinrun, span);
    const { p50, max, count } = quantilesOf(samples);
    const ratio = round(p50 / unprotected.p50);
    const row = {
      name: `live protection under ${load}, the longest wait of a client until ${until}`,
      unit: "ms",
      p50,
      max,
      unprotected: unprotected.p50,
      ratio,
      target: hasTarget ? `p50 ≤ ${targetRatio} × libvirt's migration` : "none",
      met: !hasTarget || ratio <= targetRatio,
      detail: { roundsCount: count, unprotected, pausesMs: twinrun.map(({ pauseMs }) => pauseMs) },
    };
    return { row, samples: { samples, unprotected: own } };
  });
}
