/** npm builds the package by itself from what is committed here, in a clone that has neither node_modules nor anything built. */
import { expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { collectOutput } from "../../lab/command-output.ts";
import { expectNone, root } from "../../repository.ts";

/** npm installs all packages for development first. */
const installMsMax = 1_200_000;

test(
  "[git-install] npm install git+file://… gives programs that run in an empty folder, with the shim and without tests",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-git-"));
    const run = (program: string, ...args: string[]): Promise<string> =>
      collectOutput(
        spawn(program, args, { cwd: directory, stdio: ["ignore", "pipe", "pipe"] }),
        [program, ...args],
        "here",
      );
    try {
      const quiet = ["--prefer-offline", "--no-audit", "--no-fund", "--loglevel=error"];
      await run("npm", "install", ...quiet, "--prefix", ".", `git+${pathToFileURL(root).href}`);
      const paths = readdirSync(join(directory, "node_modules/twinrun"), { recursive: true, encoding: "utf8" });
      expect(paths).toEqual(expect.arrayContaining(["build/twinrun-shim.so", "build/console/index.html"]));
      expectNone(paths.filter((path) => /[.]ts$|[.]test[.]/.test(path)));
      expect(await run("npx", "--offline", "kubectl-twinrun", "help")).toContain("doctor");
      await expect(run("npx", "--offline", "twinrun", "quorum")).rejects.toThrow(/--listen/);
      await expect(run("npx", "--offline", "twinrun", "agent")).rejects.toThrow(/\bnode: /);
    } finally {
      rmSync(directory, { recursive: true });
    }
  },
  installMsMax,
);
