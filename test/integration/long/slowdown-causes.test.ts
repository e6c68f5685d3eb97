/** Each cause of latency is injected once into real pairs. The monitor is scored on the prober's and agents' reports. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "@jest/globals";
import { type EvaluatedRun, evaluateRecording, scoreRuns } from "../../monitoring/evaluation.ts";
import { CAUSES } from "../../monitoring/lab/causes.ts";
import { recordInjections } from "../../monitoring/lab/injections.ts";
import { type Recording, readRecording } from "../../monitoring/lab/recording.ts";

/** The target for a busy machine, because nobody knows what else runs beside a test. */
const RECALL_MIN = 0.6;

let recording: Recording;
let runs: readonly EvaluatedRun[];

beforeAll(async () => {
  // The file stays, so that `make scores` can show why a run has failed.
  const directory = new URL("../../../build/recordings", import.meta.url).pathname;
  const path = join(directory, "slowdown-causes.jsonl.gz");
  mkdirSync(directory, { recursive: true });
  const log = (): void => undefined;
  await recordInjections({ path, machine: "quiet", causes: CAUSES, strengths: ["strong"], runsCount: 1, log });
  recording = readRecording(path);
  ({ runs } = evaluateRecording(recording));
}, 30 * 60_000);

test("every cause affects users, and the shop stays in sync", () => {
  expect(runs.filter(({ isNoticeable }) => isNoticeable).map(({ cause }) => cause)).toEqual(
    CAUSES.map(({ name }) => name),
  );
  const states = recording.entries.flatMap((entry) =>
    entry.kind === "round" ? entry.nodes.flatMap(({ guests }) => guests.filter(({ guest }) => guest === "shop")) : [],
  );
  expect(new Set(states.map(({ state }) => state))).toEqual(new Set(["protected", "holding"]));
});

test("most causes are named, and none wrongly", () => {
  const wrong = runs.filter(({ outcome }) => outcome === "wrong");
  expect(wrong.map(({ cause, slowdown }) => `${cause}: ${slowdown?.says ?? ""}`)).toEqual([]);
  expect(scoreRuns(runs).recall).toBeGreaterThanOrEqual(RECALL_MIN);
});

test("without the responsible layer's metrics no other layer is blamed", () => {
  const blamed = runs.flatMap(({ cause, ablatedFinding }) =>
    ablatedFinding === undefined ? [] : [`${cause}: ${ablatedFinding.says}`],
  );
  expect(blamed).toEqual([]);
});
