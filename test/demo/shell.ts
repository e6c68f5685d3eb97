/** Shell that prints each command as it runs, so that users can repeat it. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import type { Narrator } from "./narrator.ts";

const root = join(import.meta.dirname, "../..");

export class Shell {
  readonly #narrator: Narrator;
  readonly #environmentFile: string;

  /** `environmentFile` is sourced once it exists, as a user would do. */
  constructor(narrator: Narrator, environmentFile = "") {
    this.#narrator = narrator;
    this.#environmentFile = environmentFile;
  }

  /** Prints a command and runs it in the repository root with visible output. Throws if it fails. */
  async show(line: string): Promise<void> {
    this.#narrator.log(`$ ${line}`);
    const file = this.#environmentFile;
    const environment = file === "" ? "" : `[ ! -e ${file} ] || . ./${file};`;
    // Suppress the directory messages of a recursive make.
    const script = `unset MAKELEVEL MAKEFLAGS MFLAGS; ${environment} ${line}`;
    const child = spawn("sh", ["-c", script], { cwd: root, stdio: ["ignore", "inherit", "inherit"] });
    const status = await new Promise((resolve) => child.on("exit", resolve));
    if (status !== 0) {
      throw new Error(`${line}: exit status ${String(status)}`);
    }
  }
}
