/** Runs the programs that a release needs. */
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Failure } from "../../src/lib/failure.ts";
import { checkout } from "./version.ts";

export class ReleaseFailure extends Failure<{
  readonly code:
    "InvalidRegistry" | "UncommittedChanges" | "WrongTag" | "AlreadyReleased" | "OutdatedFiles" | "CommandFailed";
}> {}

/** Returns the standard output, trimmed. With `isVerbose` all output goes to the terminal instead. */
export function run(program: string, args: readonly string[], { cwd = checkout, isVerbose = false } = {}): string {
  const output = isVerbose ? "inherit" : "pipe";
  const { status, stdout, stderr, error } = spawnSync(program, args, {
    cwd,
    stdio: ["ignore", output, output],
    encoding: "utf8",
    maxBuffer: 64 * 2 ** 20,
  });
  if (status !== 0) {
    const reason = error?.message ?? (isVerbose ? "see above" : stderr.trim());
    throw new ReleaseFailure({ code: "CommandFailed" }, `${program} ${args.join(" ")} failed: ${reason}`);
  }
  return isVerbose ? "" : stdout.trim();
}

/** `editable` are files that users are meant to change. */
export function writeChecksums(directory: string, editable: readonly string[] = []): void {
  const names = readdirSync(directory).filter((name) => !editable.includes(name));
  const sums = run("sha256sum", names.sort(), { cwd: directory });
  writeFileSync(join(directory, "SHA256SUMS"), `${sums}\n`);
}

/** Runs a make target's work with a scratch directory in build, and reports an expected error in one line. */
export function runBuild(name: string, build: (scratch: string) => void): void {
  mkdirSync(join(checkout, "build"), { recursive: true });
  const scratch = mkdtempSync(join(checkout, "build", `${name}-`));
  try {
    build(scratch);
  } catch (error) {
    if (!(error instanceof ReleaseFailure)) {
      throw error;
    }
    process.stderr.write(`${name}: ${error.message} (${error.detail.code})\n`);
    process.exitCode = 1;
  } finally {
    rmSync(scratch, { recursive: true });
  }
}
