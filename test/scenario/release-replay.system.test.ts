/**
 * An upgrade with unchanged values does not change what the operator does. Each scenario of the previous release runs twice: with
 * its operator and chart, and with today's, under the defaults that the upgrade retains. The timelines must be the same.
 *
 * If they differ, put the change behind a row of charts/twinrun/files/stricter-defaults.yaml. Only a change that corrects a wrong
 * result, or that adds information, belongs in release-differences.yaml.
 */
import { globSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { parse } from "yaml";
import { listEarlierReleases } from "../../config/release/tags.ts";
import { checkout } from "../../config/release/version.ts";
import type { OperatorSettings } from "../../src/cluster/core/guest/plan-types.ts";
import { present } from "../../src/lib/assert.ts";
import type { parseOperatorFlags } from "../../src/operator/operator-flags.ts";
import type { ProtectedVmReconciler } from "../../src/operator/protected-vm-reconciler.ts";
import { findPodSpec, parseObjects, runHelmWithValues } from "../chart/chart.ts";
import { extractCommit } from "../e2e/releases.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { ovnConfigs } from "./ovn-scenario.ts";
import { OperatorScenario } from "./scenario.ts";

type Operator = {
  readonly reconcilerClass: typeof ProtectedVmReconciler;
  readonly settings: Partial<OperatorSettings>;
};
/** By release and scenario. */
type Differences = Readonly<Record<string, Readonly<Record<string, { readonly lines: string }>> | undefined>>;

/** The operators of earlier releases cannot run in the simulated cluster. */
const OLDEST_RELEASE = "0.3.0";
const TIMEOUT_MS = 600_000;
/** The simulated cluster and the scenarios' commands set these. */
const SIMULATED_SETTINGS = ["namespace", "guestsNamespace", "hookImage", "ports", "hardwarePolicy"];

const THREE_NODES = "node node-a ha=yes; node node-b ha=yes; node node-c ha=yes";
const ADOPTED = `${THREE_NODES}; vm db stopped lan on=node-a; apply db ref=db select=ha=yes; wait 20`;
/** Situations in which a retained default matters. They also run for the releases before the previous one. */
const ADDED_SCENARIOS: Readonly<Record<string, string>> = {
  "own-replica-maintenance": `${ADOPTED}; maintain node-a; wait 60; resume node-a; wait 40; virtctl stop db; wait 20`,
  "own-replica-outage": `${ADOPTED}; power node-a off; wait 120; power node-a on; wait 40; virtctl stop db; wait 20`,
  "own-replica-drain": `${ADOPTED}; drain node-a; wait 120; uncordon node-a; wait 40`,
  "own-replica-isolated": `${ADOPTED}; ${"power node-a off; wait 8; power node-a on; wait 40;".repeat(3)}`,
  "own-replica-label": `${ADOPTED}; label node-a ha; wait 90`,
  "primary-label": `${THREE_NODES}; apply web select=ha=yes; wait 20; label node-a ha; wait 90`,
  "ovn-hostname": `${THREE_NODES}; vm db stopped lan; edit vm shop/db {"spec":{"template":{"spec":{"hostname":"billing"}}}};
    apply db ref=db select=ha=yes; wait 30`,
};

const differences = parse(readFileSync(join(import.meta.dirname, "release-differences.yaml"), "utf8")) as Differences;

/** The operator in `tree`, with the settings that the chart there gives an installation that began with `version`. */
async function loadOperator(tree: string, version: string): Promise<Operator> {
  const template = ["template", "twinrun", join(tree, "charts/twinrun"), "-s", "templates/operator/deployment.yaml"];
  const objects = parseObjects(runHelmWithValues({ compatibilityVersion: version }, ...template).stdout);
  const { args = [], env = [] } = present(findPodSpec(objects, "Deployment twinrun-operator").containers[0], "a pod");
  const [{ parseOperatorFlags: parseFlags }, { ProtectedVmReconciler: reconcilerClass }] = (await Promise.all(
    ["operator-flags.ts", "protected-vm-reconciler.ts"].map((name) => import(join(tree, "src/operator", name))),
  )) as [{ parseOperatorFlags: typeof parseOperatorFlags }, { ProtectedVmReconciler: typeof ProtectedVmReconciler }];
  const { settings } = parseFlags(
    args.slice(args.indexOf("src/main/operator.ts") + 1),
    Object.fromEntries(env.map(({ name, value }) => [name, value])),
  );
  const ofChart = Object.entries(settings).filter(([name]) => !SIMULATED_SETTINGS.includes(name));
  return { reconcilerClass, settings: Object.fromEntries(ofChart) };
}

/** Returns the commands by name. */
function readScenarios(tree: string): Readonly<Record<string, string>> {
  const directory = join(tree, "test/scenario");
  const paths = globSync("*/commands", { cwd: directory });
  expect(paths.length).toBeGreaterThan(100);
  return Object.fromEntries(paths.map((path) => [dirname(path), readFileSync(join(directory, path), "utf8")]));
}

/**
 * Leaves out times, events and messages, which scripts must not rely on. A status line does not name its VM, and a GuestPair is also
 * applied for its notes, so only the first of equal lines counts for these.
 */
function summarizeTimeline(timeline: readonly string[]): readonly string[] {
  const lines = timeline.map((line) => line.replace(/^ *\d+s +/, "").replace(/ +/, " "));
  const states = lines.filter((line) => line.startsWith("status ")).map((line) => line.replace(/: .*/, ""));
  const actions = lines
    .filter((line) => !/^(event|status) /.test(line))
    .map((line) => line.replace(/ \(.*\)$/, ""))
    .filter((line, index, all) => !line.startsWith("operator apply GuestPair") || all.indexOf(line) === index);
  return [...actions, ...new Set(states.toSorted())];
}

async function replay(
  { reconcilerClass, settings }: Operator,
  name: string,
  commands: string,
): Promise<readonly string[]> {
  const scenario = new OperatorScenario(false, reconcilerClass);
  const { cluster } = scenario;
  cluster.settings = settings;
  if (name.startsWith("ovn-")) {
    cluster.findAttachment = () => ({ spec: { config: JSON.stringify(ovnConfigs.localnet) } });
  }
  await scenario.run(commands);
  const hostnames = cluster
    .listKind("VirtualMachineInstance")
    .map(({ metadata, spec }) => `VMI ${metadata.name} has the hostname ${String(spec?.["hostname"])}`);
  return [...summarizeTimeline(scenario.lines), ...hostnames];
}

/** The lines that only one timeline has, by their longest common subsequence. */
function diffLines(before: readonly string[], after: readonly string[]): string {
  const lengths = Array.from({ length: before.length + 1 }, () => new Uint32Array(after.length + 1));
  const common = (i: number, j: number): number => lengths[i]?.[j] ?? 0;
  for (let i = before.length - 1; i >= 0; i -= 1) {
    for (let j = after.length - 1; j >= 0; j -= 1) {
      const length = before[i] === after[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
      lengths[i]?.set([length], j);
    }
  }
  let [i, j, text] = [0, 0, ""];
  while (i < before.length || j < after.length) {
    if (before[i] === after[j]) {
      [i, j] = [i + 1, j + 1];
    } else if (i < before.length && common(i + 1, j) >= common(i, j + 1)) {
      text += `- ${before[i++] ?? ""}\n`;
    } else {
      text += `+ ${after[j++] ?? ""}\n`;
    }
  }
  return text;
}

const versions = listEarlierReleases()
  .map(({ version }) => version)
  .filter((version) => version.localeCompare(OLDEST_RELEASE, "en", { numeric: true }) >= 0);

describeWith(["helm"], import.meta.filename)("an upgrade", () => {
  describe.each(versions)("from %s", (version) => {
    let tree: string;
    beforeAll(() => {
      tree = mkdtempSync(join(tmpdir(), "twinrun-test-"));
      extractCommit(version, tree, "src", "charts", "test/scenario", "package.json");
      symlinkSync(join(checkout, "node_modules"), join(tree, "node_modules"));
    });
    afterAll(() => rmSync(tree, { recursive: true, force: true }));

    test(
      "changes no timeline, apart from the listed corrections",
      async () => {
        const [earlier, current] = [await loadOperator(tree, version), await loadOperator(checkout, version)];
        const added = Object.entries(ADDED_SCENARIOS).map(
          ([name, line]) => [name, line.replaceAll(";", "\n")] as const,
        );
        const scenarios = [...Object.entries(version === versions.at(-1) ? readScenarios(tree) : {}), ...added];
        const found: Record<string, string> = {};
        for (const [name, commands] of scenarios) {
          const lines = diffLines(await replay(earlier, name, commands), await replay(current, name, commands));
          Object.assign(found, lines === "" ? {} : { [name]: lines });
        }
        const listed = Object.entries(differences[version] ?? {}).map(([name, { lines }]) => [name, lines]);
        expect(found).toEqual(Object.fromEntries(listed));
      },
      TIMEOUT_MS,
    );
  });
});
