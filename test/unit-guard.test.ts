/** With TWINRUN_UNIT=1, a file that needs more than Node fails unless its name says so (config/tools/unit-guard.mjs). */
import { expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";

const root = join(import.meta.dirname, "..");
const samples = {
  "node.test.ts": ["passed", 'spawnSync(process.execPath, ["--version"])'],
  "program.system.test.ts": ["passed", 'spawnSync("true")'],
  "program.test.ts": ["failed", 'execFile("true")'],
  "proc.test.ts": ["failed", 'readFileSync("/proc/self/stat")'],
  "native.test.ts": ["failed", 'await import("koffi")'],
  "address.test.ts": ["failed", 'createServer().listen(0, "127.0.0.2").unref()'],
} as const;

test("a unit test that needs more than Node fails, even if it catches the error", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-unit-"));
  try {
    symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
    for (const [name, [, call]] of Object.entries(samples)) {
      const source = `
        import { execFile, spawnSync } from "node:child_process";
        import { readFileSync } from "node:fs";
        import { createServer } from "node:net";
        test("sample", async () => { try { ${call}; } catch {} });`;
      writeFileSync(join(directory, name), source);
    }
    const config = {
      rootDir: directory,
      cacheDirectory: join(directory, "cache"),
      testEnvironment: join(root, "config/tools/environment.mjs"),
      extensionsToTreatAsEsm: [".ts"],
      transform: {},
      watchman: false,
    };
    const jest = ["--experimental-vm-modules", join(root, "node_modules/jest/bin/jest.js"), "--runInBand", "--json"];
    const { stdout } = spawnSync(process.execPath, [...jest, "--config", JSON.stringify(config)], {
      env: { ...process.env, TWINRUN_UNIT: "1" },
      encoding: "utf8",
    });
    const { testResults } = JSON.parse(stdout) as { testResults: { name: string; status: string }[] };
    expect(Object.fromEntries(testResults.map(({ name, status }) => [basename(name), status]))).toEqual(
      Object.fromEntries(Object.entries(samples).map(([name, [status]]) => [name, status])),
    );
  } finally {
    rmSync(directory, { recursive: true });
  }
});
