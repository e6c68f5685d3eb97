/** Client wait while a VM moves between hosts, by any method. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import { startClient } from "../lab/clients/client-process.ts";
import type { CountedOptions } from "../lab/clients/counted.ts";
import type { Lab } from "../lab/hosts.ts";
import type { PlacedGuest } from "../lab/placement.ts";
import { longestWaitIn, readClientSamples, type Interval } from "./samples.ts";

/** Pause between two moves, so that the previous one has settled. */
export const restSeconds = 3;
const lastRepliesMs = 1_000;

export type Moves<Move extends Interval> = {
  readonly moves: readonly Move[];
  /** The longest wait of a client in each move, in milliseconds. */
  readonly gaps: readonly number[];
  readonly repliesCount: number;
};

/**
 * Client loads. `echo`: a running process responds from memory. `synced writes`: the guest starts a process for each
 * request, which writes and flushes. Under emulation, the first one after a move finds an empty translation cache.
 */
export const loads = {
  echo: { memoryOnly: true },
  "synced writes": { memoryOnly: false },
} as const satisfies Record<string, Partial<CountedOptions>>;
export type LoadName = keyof typeof loads;
export const listLoads = (): readonly LoadName[] => Object.keys(loads) as LoadName[];

type MoveOptions = { readonly lab: Lab; readonly guest: PlacedGuest; readonly times: number; readonly load: LoadName };

/** Runs four client connections throughout. Any fault that they see invalidates the measurement. */
export async function measureMoves<Move extends Interval>(
  { lab, guest, times, load }: MoveOptions,
  move: () => Promise<Move>,
): Promise<Moves<Move>> {
  const samplesPath = join(lab.logDirectory, `${load}.samples`);
  const clientOptions = { host: guest.address, connectionsCount: 4, thinkMs: 20, samplesPath };
  const client = startClient(lab, "counted", { ...clientOptions, ...loads[load] });
  const moves: Move[] = [];
  for (let time = 0; time < times; time += 1) {
    moves.push(await move());
  }
  await sleep(lastRepliesMs);
  const { faults, repliesCount } = await client.stop();
  assert(faults.length === 0, `clients saw faults: ${JSON.stringify(faults)}`);
  const samples = readClientSamples(samplesPath);
  return { moves, gaps: moves.map((span) => longestWaitIn(samples, span)), repliesCount };
}
