/**
 * Compares the plans of this checkout with those of a commit, to show that a refactoring has changed none. corpus.ts has the inputs.
 *
 * usage: node test/scenario/plans/main.ts --corpus DIRECTORY --commit REVISION [--variants N] [--every N]
 *
 * --variants also plans N variants of each input, which combine operations that no scenario combines. --every takes each Nth input.
 * Exit status 1 when a plan differs.
 */
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual, parseArgs } from "node:util";
import { checkout } from "../../../config/release/version.ts";
import type { Observed } from "../../../src/cluster/core/guest/plan-types.ts";
import { messageOf } from "../../../src/lib/failure.ts";
import { planProtectedVm } from "../../../src/operator/core/protected-vm.ts";
import { extractCommit } from "../../e2e/releases.ts";
import { readCorpus } from "./corpus.ts";
import { varyInput } from "./variants.ts";

type Planner = typeof planProtectedVm;

const DIFFERENCES_SHOWN_MAX = 5;
const print = (line: string): void => void process.stdout.write(`${line}\n`);

async function loadPlanner(commit: string): Promise<Planner> {
  const tree = mkdtempSync(join(tmpdir(), "twinrun-plans-"));
  try {
    extractCommit(commit, tree, "src", "package.json");
    symlinkSync(join(checkout, "node_modules"), join(tree, "node_modules"));
    const path = join(tree, "src/operator/core/protected-vm.ts");
    return ((await import(path)) as { planProtectedVm: Planner }).planProtectedVm;
  } finally {
    rmSync(tree, { recursive: true, force: true });
  }
}

function encodePlan(planner: Planner, observed: Observed): string {
  try {
    return JSON.stringify(planner(observed));
  } catch (error) {
    return JSON.stringify({ error: messageOf(error) });
  }
}

/** Describes the first difference. The order of an object's fields does not count, but that of actions and events does. */
function findDifference(before: unknown, after: unknown, path = "plan"): string | undefined {
  if (isDeepStrictEqual(before, after)) {
    return undefined;
  }
  if (typeof before !== "object" || typeof after !== "object" || before === null || after === null) {
    return `${path}\n  - ${JSON.stringify(before)}\n  + ${JSON.stringify(after)}`;
  }
  return Object.keys({ ...before, ...after })
    .map((name) => findDifference(Reflect.get(before, name), Reflect.get(after, name), `${path}.${name}`))
    .find((difference) => difference !== undefined);
}

const { corpus, commit, ...counts } = parseArgs({
  options: {
    corpus: { type: "string" },
    commit: { type: "string" },
    variants: { type: "string", default: "0" },
    every: { type: "string", default: "1" },
  },
}).values;
const [variantsCount, every] = [Number(counts.variants), Number(counts.every)];
if (corpus === undefined || commit === undefined || !(variantsCount >= 0 && every >= 1)) {
  throw new Error("usage: --corpus DIRECTORY --commit REVISION [--variants N] [--every N]");
}
const earlier = await loadPlanner(commit);
const samples = [...readCorpus(corpus)].filter((_, index) => index % every === 0);
let [plansCount, differencesCount] = [0, 0];
for (const [index, { origin, observed }] of samples.entries()) {
  const variants = Array.from({ length: variantsCount }, (_, n) => varyInput(observed, index * variantsCount + n));
  for (const input of [{ observed, name: "as recorded" }, ...variants]) {
    const [before, after] = [encodePlan(earlier, input.observed), encodePlan(planProtectedVm, input.observed)];
    const difference = before === after ? undefined : findDifference(JSON.parse(before), JSON.parse(after));
    plansCount += 1;
    if (difference !== undefined && (differencesCount += 1) <= DIFFERENCES_SHOWN_MAX) {
      print(`${origin}, ${input.name}: ${difference}`);
    }
  }
}
const { user, system } = process.cpuUsage();
print(`${plansCount} plans, ${differencesCount} of them different, in ${Math.round((user + system) / 1e6)} s of CPU`);
process.exitCode = differencesCount === 0 && plansCount > 0 ? 0 : 1;
