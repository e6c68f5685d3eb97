/** Builds programs from their Go modules. Go verifies each module against its public checksum database. */
import { execFile } from "node:child_process";
import { cpSync, existsSync, globSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { cachePath } from "../images.ts";
import type { GoModules } from "./program-sources.ts";

const run = promisify(execFile);

/** Fetched if the machine's Go is of an older minor version, as Debian's is. */
const TOOLCHAIN = "go1.27.3";

type Go = (...args: readonly string[]) => Promise<string>;

/** Writes the programs to `output`. They are static, so they also run in an image that has nothing else. */
export async function buildFromModules(modules: GoModules, version: string, output: string): Promise<void> {
  const { packages, stamps = {}, tags = [], siblings, plugins } = modules;
  const directory = join(output, "module");
  mkdirSync(directory);
  const go = await provideGo(directory);
  await go("mod", "init", "twinrun.dev/lab");
  if (siblings !== undefined) {
    const { GoMod } = JSON.parse(await go("list", "-m", "-json", `${siblings.of}@v${version}`)) as { GoMod: string };
    const names = readFileSync(GoMod, "utf8").match(/\S+(?= => [.])/g) ?? [];
    await go("mod", "edit", ...names.map((name) => `-replace=${name}=${name}@v${siblings.version}`));
  }
  await go("get", ...[...Object.values(packages), ...(plugins ?? [])].map((path) => `${path}@v${version}`));
  const variables = Object.entries(stamps).map(([name, value]) => `-X ${name}=${value}`);
  // Without debugging tables a program is a third smaller, and compiles a fifth sooner.
  const flags = ["-trimpath", "-gcflags=all=-dwarf=false", `-ldflags=-s -w ${variables.join(" ")}`];
  for (const [name, path] of Object.entries(packages)) {
    const target = plugins === undefined ? path : writeMain(directory, path, plugins);
    await go("build", ...flags, `-tags=${tags.join()}`, "-o", join(output, name), target);
  }
  rmSync(directory, { recursive: true });
}

function writeMain(directory: string, path: string, plugins: readonly string[]): string {
  const imports = [`program "${path}"`, ...plugins.map((plugin) => `_ "${plugin}"`)].map((each) => `import ${each}`);
  writeFileSync(join(directory, "main.go"), ["package main", ...imports, "func main() { program.Run() }\n"].join("\n"));
  return ".";
}

async function provideGo(cwd: string): Promise<Go> {
  const bind =
    (program: string, settings: NodeJS.ProcessEnv = {}): Go =>
    async (...args) => {
      const env = { ...process.env, GOTOOLCHAIN: "local", CGO_ENABLED: "0", ...settings };
      return (await run(program, args, { cwd, env })).stdout.trim();
    };
  await run("bash", [join(import.meta.dirname, "../../../config/tools/setup.sh"), "golang-go"]);
  const installed = bind("go");
  const minorOf = (version: string): number => parseInt(version.split(".")[1] ?? "");
  if (minorOf(await installed("env", "GOVERSION")) >= minorOf(TOOLCHAIN)) {
    return installed;
  }
  const root = join(cachePath(), "kubernetes", TOOLCHAIN);
  if (!existsSync(root)) {
    await fetchToolchain(installed, root);
  }
  return bind(join(root, "bin/go"), { GOROOT: root });
}

/** A toolchain is a module too. Modules have neither permissions nor nested go.mod files, so the copy gets those back. */
async function fetchToolchain(go: Go, root: string): Promise<void> {
  const platform = (await go("env", "GOOS", "GOARCH")).replace("\n", "-");
  const module = `golang.org/toolchain@v0.0.1-${TOOLCHAIN}.${platform}`;
  const { Dir } = JSON.parse(await go("mod", "download", "-json", module)) as { Dir: string };
  const copy = `${root}.new`;
  rmSync(copy, { recursive: true, force: true });
  cpSync(Dir, copy, { recursive: true });
  await run("chmod", ["-R", "u+wx", copy]);
  for (const path of globSync(`${copy}/src/**/_go.mod`)) {
    renameSync(path, join(dirname(path), "go.mod"));
  }
  renameSync(copy, root);
}
