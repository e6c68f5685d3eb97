/** Runs the shell blocks of a manual page against the lab, so that a test follows the commands that users read. */
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { collectOutput } from "../lab/command-output.ts";
import { requirePrograms } from "../lab/kubernetes/programs.ts";
import type { Platform } from "./platform.ts";
import { log } from "./witness.ts";

const root = join(import.meta.dirname, "../..");

/** The plugin's commands that prompt. A test has no terminal. */
const PROMPTING = /^kubectl twinrun (failover|retired release|maintenance \S+ begin) .*/gm;

/** The shell blocks under the heading of a numbered step. */
export const readStep = (page: string, step: number): readonly string[] => readBlocks(page, `${step}. `);

/** The blocks of one language under a heading. */
export function readBlocks(page: string, heading: string, language = "sh"): readonly string[] {
  const sections = readFileSync(join(root, "docs/guides", page), "utf8").split(/^## /m);
  const section = present(
    sections.find((each) => each.startsWith(heading)),
    `${page} has a heading ${heading}`,
  );
  const blocks = [...section.matchAll(/^```(\w+)\n(.*?)^```/gms)];
  return blocks.flatMap(([, name, block = ""]) => (name === language ? [block] : []));
}

/** Returns the output, or rejects at the first command that fails. `values` replaces placeholders and example names. */
export async function runBlocks(
  { lab }: Platform,
  blocks: readonly string[],
  values: Readonly<Record<string, string>> = {},
): Promise<string> {
  const script = blocks
    .join("")
    .replaceAll(/\b(CLAIM|VOLUME|node-[ab])\b/g, (word) => values[word] ?? word)
    .replaceAll(PROMPTING, "$& --yes");
  const directory = mkdtempSync(join(tmpdir(), "twinrun-manual-"));
  try {
    symlinkSync(join(root, "src/main/kubectl-twinrun.sh"), join(directory, "kubectl-twinrun"));
    const programs = [...requirePrograms(["kubectl", "helm"]).values()];
    const path = [directory, ...programs.map((program) => dirname(program)), process.env["PATH"]].join(":");
    const env = { ...process.env, KUBECONFIG: lab.kubeconfigPath, PATH: path };
    log(script);
    const child = spawn("bash", ["-ec", script], { cwd: directory, env, stdio: ["ignore", "pipe", "pipe"] });
    const output = await collectOutput(child, [script], "here");
    log(output);
    return output;
  } finally {
    rmSync(directory, { recursive: true });
  }
}
