/** Command-line flags of the web console's server. */
import type { ProgramSpec } from "../../lib/flag-table.ts";

export const CONSOLE_PROGRAM = {
  name: "node src/main/console.ts",
  summary: "Serves the web console in a cluster.",
  flags: {
    config: { value: "FILE", help: "the configuration file; required unless --compile is given" },
    compile: { help: "load all code to fill NODE_COMPILE_CACHE, then exit" },
  },
} as const satisfies ProgramSpec;
