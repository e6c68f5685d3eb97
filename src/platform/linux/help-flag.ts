/** The `--help` flag of all programs. */
import { writeSync } from "node:fs";

/** Prints the usage and exits with status 0 for `--help` or `-h` anywhere, or `help` as the first argument. */
export function exitIfHelpRequested(usage: string): void {
  const args = process.argv.slice(2);
  if (args[0] === "help" || args.includes("--help") || args.includes("-h")) {
    writeSync(1, `${usage}\n`);
    process.exit(0);
  }
}
