/** Runs acceptance cases on the cluster in KUBECONFIG, and prints a summary. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { messageOf } from "../../src/lib/failure.ts";
import { Narrator } from "../demo/narrator.ts";
import type { Case, CaseContext } from "./case.ts";
import { selectCases } from "./catalog.ts";
import { Commands, repositoryRoot } from "./commands.ts";
import { Guest } from "./guest.ts";
import { Installation } from "./installation.ts";
import { Manifest } from "./manifest.ts";
import { parseSettings, type Settings } from "./settings.ts";
import { Skip } from "./skip.ts";
import { TestVm } from "./test-vm.ts";

type Outcome = { readonly tag: "passed" | "skipped" | "FAILED"; readonly cause: string };
type Result = Outcome & { readonly name: string; readonly seconds: number };

const narrator = new Narrator();
const cleanup: Case = { name: "cleanup", description: "Delete the VM", run: ({ vm }) => vm.remove() };

/** Returns the exit status: 1 if a case has failed, and 2 if none could start. */
export async function runAcceptanceSuite(environment: NodeJS.ProcessEnv): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-acceptance-"));
  try {
    const settings = parseSettings(environment);
    return await runCases(selectCases(settings.cases), createContext(settings, directory));
  } catch (error) {
    narrator.warn(messageOf(error));
    return 2;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function createContext(settings: Settings, directory: string): CaseContext {
  const text = readFileSync(resolve(repositoryRoot, settings.manifestPath), "utf8");
  const manifest = new Manifest(text.replaceAll("docker.io/twinrun/", `${settings.registry}/`), settings.manifestPath);
  const commands = new Commands(narrator, settings.timeoutSeconds);
  const installation = new Installation(commands, settings);
  const guest = new Guest(commands, settings, manifest.namespace);
  const vm = new TestVm(commands, manifest, installation, guest);
  return { settings, manifest, commands, installation, guest, vm, directory };
}

async function runCases(cases: readonly Case[], context: CaseContext): Promise<number> {
  const { commands, guest, installation, settings } = context;
  await commands.show('mkdir -p build/bin && ln -sf "$PWD/src/main/kubectl-twinrun.sh" build/bin/kubectl-twinrun');
  narrator.log("$ export PATH=$PWD/build/bin:$PATH");
  const versions = await installation.listVersions();
  // The present case fails in order, so that it uncordons its node. A second signal ends the process.
  const interruption = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"]) {
    process.once(signal, () => {
      interruption.abort();
      commands.interrupt();
    });
  }
  const results: Result[] = [];
  for (const each of settings.skipsCleanup ? cases : [...cases, cleanup]) {
    if (each === cleanup || !interruption.signal.aborted) {
      const startedAtMs = Date.now();
      const outcome = await runCase(each, context);
      results.push({ ...outcome, name: each.name, seconds: Math.round((Date.now() - startedAtMs) / 1_000) });
    }
  }
  guest.disconnect();
  narrator.table("Cluster", versions);
  printResults(results, guest);
  return interruption.signal.aborted || results.some(({ tag }) => tag === "FAILED") ? 1 : 0;
}

async function runCase({ name, description, run }: Case, context: CaseContext): Promise<Outcome> {
  const { commands, guest, vm } = context;
  narrator.announce(`${name}: ${description}`);
  try {
    await run(context);
    guest.check();
    return { tag: "passed", cause: "" };
  } catch (error) {
    const cause = messageOf(error);
    if (error instanceof Skip) {
      narrator.log(`skipped: ${cause}`);
      return { tag: "skipped", cause };
    }
    narrator.warn(`FAILED: ${cause}`);
    guest.disconnect();
    // The next case may replace the VM, with its status and the logs of its pods.
    await commands
      .show(
        `mkdir -p build/logs && kubectl twinrun support-bundle ${vm.scope} --file - >build/logs/acceptance-${name}.tar`,
      )
      .catch(() => narrator.warn("no support bundle was written"));
    return { tag: "FAILED", cause };
  }
}

function printResults(results: readonly Result[], { reports }: Guest): void {
  narrator.table("What the client saw", [
    ["checked replies, by connection", reports.map(({ repliesCount }) => repliesCount).join(", ")],
    ["longest wait, including pauses", `${Math.max(0, ...reports.map(({ longestWaitMs }) => longestWaitMs))} ms`],
  ]);
  narrator.table(
    "Cases",
    results.map(({ name, tag, seconds, cause }) => [
      name,
      `${tag.padEnd(7)} ${String(seconds).padStart(4)} s  ${cause.replaceAll(/\s+/g, " ")}`.trimEnd(),
    ]),
  );
}
