import { expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";

const modules = ["vault-service.ts"];
const programs = readdirSync(import.meta.dirname).filter(
  (name) => /^[^.]+[.]ts$/.test(name) && !modules.includes(name),
);
const help = { status: 0, stdout: expect.stringMatching(/usage/i), stderr: "" };

const run = (interpreter: string, file: string, args: readonly string[]): object =>
  spawnSync(interpreter, [join(import.meta.dirname, file), ...args], { encoding: "utf8", timeout: 120_000 });

test.each(programs)("%s answers --help", (program) => {
  expect(run(process.execPath, program, ["--help"])).toMatchObject(help);
});

test.each(["--help", "pki -h", "pki help", "quorum --store lease --help"])("twinrun %s prints the usage", (line) => {
  expect(run("sh", "twinrun.sh", line.split(" "))).toMatchObject(help);
});
