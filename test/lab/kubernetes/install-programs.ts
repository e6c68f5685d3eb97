/**
 * Installs the programs of program-sources.ts into the cache, each version once. An interrupted build resumes from Go's own cache.
 *
 * usage: install-programs.ts [SOURCE...]      a key of `programSources`, or `debian`. All but helm4 if none is named.
 *                                             TWINRUN_KUBERNETES selects the release of `kubernetes`. Prints the directories.
 */
import { execFile } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { assert } from "../../../src/lib/assert.ts";
import { cachePath, lockFile } from "../images.ts";
import { buildFromModules } from "./go-build.ts";
import { directoryOf, type ProgramSource, programSources, readKubernetesRelease } from "./program-sources.ts";
import { debianRoot } from "./programs.ts";

const run = promisify(execFile);

type LogLine = (line: string) => void;

/** Returns the directory with the programs. */
export function installPrograms(source: ProgramSource, log: LogLine): Promise<string> {
  const { name, version, go } = source;
  return provideDirectory(directoryOf(source), async (output) => {
    if (!(await installFromConda(source, output, log))) {
      log(`compiling ${name} ${version} from its Go modules (once; up to ${name === "kubernetes" ? 9 : 2} minutes)`);
      await buildFromModules(go, version, output);
    }
  });
}

/** The directory appears only when it is complete. One lock serves all, because a single build keeps every core busy. */
async function provideDirectory(path: string, fill: (output: string) => Promise<void>): Promise<string> {
  if (existsSync(path)) {
    return path;
  }
  mkdirSync(dirname(path), { recursive: true });
  const unlock = await lockFile(join(cachePath(), "kubernetes/programs.lock"), () => undefined);
  try {
    if (!existsSync(path)) {
      const output = `${path}.new`;
      rmSync(output, { recursive: true, force: true });
      mkdirSync(output);
      await fill(output);
      renameSync(output, path);
    }
    return path;
  } finally {
    await unlock();
  }
}

/** False if conda-forge lacks the programs, or the machine lacks micromamba. They need no library of their environment. */
async function installFromConda(source: ProgramSource, output: string, log: LogLine): Promise<boolean> {
  const { name, version, go, conda } = source;
  if (conda === undefined) {
    return false;
  }
  const scratch = join(output, "conda");
  try {
    await run("micromamba", [
      ...["create", "--yes", "--quiet", "--no-deps", "--always-copy", "--override-channels", "--channel=conda-forge"],
      ...[`--root-prefix=${scratch}/packages`, `--prefix=${scratch}/all`, ...conda.map((each) => `${each}=${version}`)],
    ]);
    for (const program of Object.keys(go.packages)) {
      renameSync(join(scratch, "all/bin", program), join(output, program));
    }
    log(`installed ${name} ${version} from conda-forge`);
    return true;
  } catch (error) {
    log(`cannot install ${name} ${version} with micromamba: ${String(error)}`);
    return false;
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Installing the packages would change this machine's own container tools. */
const unpackDebianPackages = (log: LogLine): Promise<string> =>
  provideDirectory(debianRoot(), async (cwd) => {
    log("unpacking runc and busybox from Debian's packages");
    await run("apt-get", ["download", "runc", "busybox-static"], { cwd });
    for (const file of readdirSync(cwd)) {
      await run("dpkg", ["--extract", file, "."], { cwd });
      rmSync(join(cwd, file));
    }
  });

if (import.meta.main) {
  const log: LogLine = (line) => process.stderr.write(`setup: ${line}\n`);
  const known = ["debian", ...Object.keys(programSources)];
  const names = process.argv.length > 2 ? process.argv.slice(2) : known.filter((name) => name !== "helm4");
  for (const name of names) {
    assert(known.includes(name), `${name} is one of ${known.join(", ")}`);
    const describe = Object.entries(programSources).find(([key]) => key === name)?.[1];
    const installed = describe ? installPrograms(describe(readKubernetesRelease()), log) : unpackDebianPackages(log);
    process.stdout.write(`${await installed}\n`);
  }
}
