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
const PROMPTING = /^kubectl twinrun (failover|retired release|replace-server|maintenance \S+ begin) .*/gm;

/** The shell blocks under the heading of a numbered step. On a page with several procedures, `procedure` is the heading of one. */
export function readStep(page: string, step: number, procedure?: string): readonly string[] {
  return procedure === undefined
    ? readBlocks(page, `${step}. `)
    : listBlocks(findSection(readSection(page, procedure), `### ${step}. `, procedure), "sh");
}

/** The blocks of one language under a heading. */
export function readBlocks(page: string, heading: string, language = "sh"): readonly string[] {
  return listBlocks(readSection(page, heading), language);
}

function readSection(page: string, heading: string): string {
  return findSection(readFileSync(join(root, "docs/guides", page), "utf8"), `## ${heading}`, page);
}

/** The text from a heading, such as `## Install`, to the next one of its level. */
function findSection(text: string, heading: string, textName: string): string {
  const [level = ""] = heading.split(" ");
  const section = text.split(new RegExp(`^(?=${level} )`, "m")).find((each) => each.startsWith(heading));
  return present(section, `${textName} has a heading ${heading}`);
}

function listBlocks(section: string, language: string): readonly string[] {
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
