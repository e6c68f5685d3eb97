/** Seeded fuzzing of the engine's parsers of shared memory. Each target has its own invariants, and these hold for all of them. */
import { expect, test } from "@jest/globals";
import { readdirSync } from "node:fs";
import { runInNewContext } from "node:vm";
import { fuzzActivityLog } from "./engine/activity-log.ts";
import { fuzzCheckpoint } from "./engine/checkpoint.ts";
import { fuzzDirtyLog } from "./engine/dirty-log.ts";
import { FuzzedPod } from "./engine/fuzzed-pod.ts";
import { fuzzOutputRing } from "./engine/output-ring.ts";
import { fuzzShimHeader } from "./engine/shim-header.ts";
import { fuzzWriteRing } from "./engine/write-ring.ts";

/** Returns the cause if the engine has refused the input. */
type Target = (pod: FuzzedPod) => string | undefined;

const targets: Readonly<Record<string, Target>> = {
  "shim-header": fuzzShimHeader,
  "output-ring": fuzzOutputRing,
  "write-ring": fuzzWriteRing,
  "dirty-log": fuzzDirtyLog,
  "activity-log": fuzzActivityLog,
  checkpoint: fuzzCheckpoint,
};
const onlySeed = process.env["TWINRUN_FUZZ_SEED"];
const seedsCount = Number(process.env["TWINRUN_FUZZ_SEEDS"] ?? 300);
const seeds = onlySeed === undefined ? Array.from({ length: seedsCount }, (_, index) => index + 1) : [Number(onlySeed)];

/** Returns true if the input was accepted. */
function runSeed(target: Target, seed: number): boolean {
  using pod = new FuzzedPod(seed);
  // Jest's own timeout cannot interrupt a synchronous loop.
  const refusal = runInNewContext("run()", { run: () => target(pod) }, { timeout: 60_000 }) as string | undefined;
  if (refusal !== undefined) {
    expect({ refusal, isFaulty: pod.isFaulty }).toEqual({ refusal, isFaulty: true });
    expect(refusal).toMatch(/^(QEMU|this QEMU|the shim)\b/);
  }
  return refusal === undefined;
}

const countDescriptors = (): number => readdirSync("/proc/self/fd").length;

test.each(Object.entries(targets))(
  "%s",
  async (name, target) => {
    let [acceptedCount, descriptorsMax] = [0, Infinity];
    for (const seed of seeds) {
      try {
        acceptedCount += Number(runSeed(target, seed));
        // The process opens a few descriptors for itself at their first use.
        descriptorsMax = Math.min(descriptorsMax, countDescriptors() + 4);
        expect(countDescriptors()).toBeLessThanOrEqual(descriptorsMax);
      } catch (cause) {
        const command = `TWINRUN_FUZZ_SEED=${seed} make unit TEST=test/fuzz/engine-fuzz.system.test.ts`;
        throw new Error(`seed ${seed} of ${name} has failed; repeat it with: ${command}`, { cause });
      }
      await new Promise(setImmediate);
    }
    // A target whose inputs are all refused tests only the parser's first check, and one without refusals tests none.
    const leastCount = Math.floor(seeds.length / 20);
    expect(Math.min(acceptedCount, seeds.length - acceptedCount)).toBeGreaterThanOrEqual(leastCount);
  },
  60_000 + 1_000 * seeds.length,
);
