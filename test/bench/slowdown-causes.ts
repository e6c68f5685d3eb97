/** Accuracy of the slowdown diagnosis. Each cause of latency is injected once, at full strength, into real pairs. */
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { assert } from "../../src/lib/assert.ts";
import { evaluateRecording, scoreRuns } from "../monitoring/evaluation.ts";
import { CAUSES } from "../monitoring/lab/causes.ts";
import { recordInjections } from "../monitoring/lab/injections.ts";
import { type Recording, readRecording } from "../monitoring/lab/recording.ts";
import type { Bench } from "./bench.ts";
import type { BenchResult } from "./row.ts";

/** The target for a busy machine, because other programs may run beside the benchmark. */
const RECALL_PERCENT_MIN = 60;

export async function measureSlowdownCauses({ log }: Bench): Promise<BenchResult[]> {
  // The file stays, so that `make scores` can show why a target was missed.
  const directory = join(import.meta.dirname, "../../build/recordings");
  const path = join(directory, "slowdown-causes.jsonl.gz");
  mkdirSync(directory, { recursive: true });
  rmSync(path, { force: true });
  await recordInjections({ path, machine: "quiet", causes: CAUSES, strengths: ["strong"], runsCount: 1, log });
  const recording = readRecording(path);
  assert(hasStayedInSync(recording), "the shop stayed in sync");
  const { runs } = evaluateRecording(recording);
  const percent = 100 * (scoreRuns(runs).recall ?? 0);
  const recall = { name: "slowdown causes named", unit: "%", p50: percent, target: `≥ ${RECALL_PERCENT_MIN}` };
  const expectingNone = {
    "injected slowdowns that users did not notice": runs.filter(({ isNoticeable }) => !isNoticeable),
    "slowdown causes named wrongly": runs.filter(({ outcome }) => outcome === "wrong"),
    "other layers blamed without the responsible layer's metrics": runs.filter(
      ({ ablatedFinding }) => ablatedFinding !== undefined,
    ),
  };
  return [
    { row: { ...recall, met: percent >= RECALL_PERCENT_MIN }, samples: {} },
    ...Object.entries(expectingNone).map(([name, found]) => ({
      row: { name, unit: "runs", p50: found.length, target: "0", met: found.length === 0 },
      samples: { causes: found.map(({ cause }) => cause) },
    })),
  ];
}

const hasStayedInSync = ({ entries }: Recording): boolean =>
  entries
    .flatMap((entry) => (entry.kind === "round" ? entry.nodes.flatMap(({ guests }) => guests) : []))
    .every(({ guest, state }) => guest !== "shop" || state === "protected" || state === "holding");
