/** Runs the programs that a release needs. */
import { spawnSync } from "node:child_process";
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
