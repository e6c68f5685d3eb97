/**
 * Writes dist/, the programs of the npm package as JavaScript, because Node runs no TypeScript below a directory node_modules.
 *
 * npm starts it (`prepare` in package.json) before it packs a checkout or installs one from git. Types become spaces, as when Node
 * runs a .ts file, so lines and columns in an error are those of the source. Only what the programs load is written: no tests. In
 * a checkout start.sh runs the sources, however old dist/ is. The pages of the web console are built, too.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { dirname, join, resolve } from "node:path";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";
import { copyNodeLibrary } from "../platform/linux/node-library.ts";

/** The entry points of twinrun.sh and kubectl-twinrun.sh. */
const PROGRAMS = [
  "main/accept-content.ts",
  "main/agent.ts",
  "main/join.ts",
  "main/kubectl-twinrun.ts",
  "main/pair.ts",
  "main/pki.ts",
  "main/prober.ts",
  "main/quorum.ts",
  "main/vault.ts",
  "main/watchdog.ts",
];

const root = resolve(import.meta.dirname, "../..");
const target = join(root, "dist");

/** A file of ours that is imported, or started as a process or worker: `from "../lib/failure.ts"`, `new URL("engine.ts"`. */
const MODULE_REFERENCE = /(\bfrom |\bimport |\bimport\(|\bnew URL\()"([^":]+)[.]ts"/g;

exitIfHelpRequested("usage: node src/main/package.ts\n\nWrites dist/ for the npm package, and builds the console.");
rmSync(target, { recursive: true, force: true });
const files = new Set(PROGRAMS);
// Iteration also visits entries that are added during the loop.
for (const path of files) {
  const code = stripTypeScriptTypes(readFileSync(join(root, "src", path), "utf8"));
  const compiled = code.replaceAll(MODULE_REFERENCE, (_use, before: string, name: string) => {
    files.add(join(dirname(path), `${name}.ts`));
    return `${before}"${name}.js"`;
  });
  const written = join(target, path.replace(/ts$/, "js"));
  mkdirSync(dirname(written), { recursive: true });
  writeFileSync(written, compiled);
}

copyNodeLibrary(root);

const vite = [join(root, "node_modules/vite/bin/vite.js"), "build", "--config", join(root, "config/tools/vite.mjs")];
execFileSync(process.execPath, vite, { cwd: root, stdio: "inherit" });
