/** The shim's files form no cycle. The compiler's symbol tables show what each uses, including the libc calls that one replaces. */
import { expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { globSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

type Uses = ReadonlyMap<string, readonly string[]>;

function readUses(): Uses {
  using cleanUps = new DisposableStack();
  const cwd = mkdtempSync(join(tmpdir(), "twinrun-shim-files-"));
  cleanUps.defer(() => rmSync(cwd, { recursive: true }));
  execFileSync("gcc", ["-std=gnu23", "-c", ...globSync(new URL("shim/*.c", import.meta.url).pathname)], { cwd });
  const listSymbols = (file: string, kind: string): string[] =>
    execFileSync("nm", ["--extern-only", "--just-symbols", kind, file], { cwd, encoding: "utf8" }).match(/\S+/g) ?? [];
  const files = readdirSync(cwd);
  const owners = new Map(files.flatMap((file) => listSymbols(file, "--defined-only").map((name) => [name, file])));
  return new Map(
    files.map((file) => [file, listSymbols(file, "--undefined-only").flatMap((name) => owners.get(name) ?? [])]),
  );
}

function findCycle(uses: Uses, path: readonly string[]): readonly string[] | undefined {
  const last = path.at(-1);
  if (last !== undefined && path.indexOf(last) < path.length - 1) {
    return path.slice(path.indexOf(last));
  }
  const next = new Set(last === undefined ? uses.keys() : uses.get(last));
  return [...next].map((file) => findCycle(uses, [...path, file])).find((cycle) => cycle !== undefined);
}

test("the shim's files form no cycle, and none uses shim.c", () => {
  const uses = readUses();
  expect(findCycle(uses, [])).toBeUndefined();
  expect([...uses.values()].flat()).not.toContain("shim.o");
  expect(findCycle(new Map(uses).set("shared.o", ["shim.o"]), [])).toContain("shim.o");
});
