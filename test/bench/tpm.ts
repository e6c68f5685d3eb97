/** What a TPM adds to a checkpoint's pause. Two VMs in the machine of Windows 11, one without the TPM, get a client in turns. */
import { round } from "../lab/clients/latency-stats.ts";
import { type Lab, withLab } from "../lab/hosts.ts";
import { type PlacedGuest, placeGuest } from "../lab/placement.ts";
import { requestWindowsGuest } from "../lab/windows-guest.ts";
import { type Bench, samplesOf } from "./bench.ts";
import { type BenchResult, median } from "./row.ts";
import { compareTurns, listTurns, type TurnSamples } from "./turns.ts";

const seconds = 120;
const turnSeconds = 3;
const warmUpSeconds = 8;
const ratioMax = 1.1;
/** Two VMs that boot at once can starve an engine, and a failover would invalidate the comparison. */
const failover = { detectionTimeoutMs: 5000 };

async function place(lab: Lab, index: number, tpm: "crb" | undefined): Promise<PlacedGuest> {
  const request = await requestWindowsGuest({ tpm, display: true });
  return placeGuest(lab, { ...request, name: tpm ?? "plain", kind: "busybox", index }, "a");
}

export function measureTpm(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guests = { with: await place(lab, 0, "crb"), without: await place(lab, 1, undefined) };
    await bench.protect(lab, Object.values(guests), { failover });
    const load = ({ address }: PlacedGuest, loadSeconds: number): Promise<unknown> =>
      bench.run(lab, "counted", { host: address, connectionsCount: 1 }, loadSeconds);
    await load(guests.with, warmUpSeconds);
    await load(guests.without, warmUpSeconds);
    const pauses: TurnSamples = { with: [], without: [] };
    for (const turn of listTurns(bench.durationMs(seconds))) {
      const { engine } = await bench.withEngineSamples(lab, [guests[turn]], () => load(guests[turn], turnSeconds));
      pauses[turn].push(median(samplesOf(engine, "pause")));
    }
    const [p50, withoutMs] = [median(pauses.with), median(pauses.without)];
    const row = {
      name: "pause per epoch with a TPM",
      unit: "ms",
      p50,
      ratio: round(p50 / withoutMs),
      target: `p50 ≤ ${ratioMax} × that without a TPM`,
      met: p50 <= ratioMax * withoutMs,
      detail: { withoutMs, ...compareTurns(pauses) },
    };
    return [{ row, samples: pauses }];
  });
}
