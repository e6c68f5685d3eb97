/** Selects the tests that run against the mutants of a file. Jest's own search would select most of the project's tests. */
import { posix } from "node:path";

/** For each file, the files that import its values. */
export type Importers = ReadonlyMap<string, readonly string[]>;

/** Each mutant loads all selected files. */
const MAX_TEST_FILES = 3;

export function listImporters(files: readonly { readonly path: string; readonly text: string }[]): Importers {
  const importers = new Map<string, string[]>();
  for (const { path, text } of files) {
    for (const [, name = ""] of text.matchAll(/^import (?!type )[^;]*?"([.][^"]+)";/gm)) {
      const imported = posix.join(posix.dirname(path), name);
      importers.set(imported, [...(importers.get(imported) ?? []), path]);
    }
  }
  return importers;
}

/** Returns the tests with the file's own name. Without any, it returns those that reach the file through the fewest imports. */
export function findNearestTests(file: string, tests: readonly string[], importers: Importers): string[] {
  const own = tests.filter((test) => test.replace(/([.]system)?[.]test[.]ts$/, ".ts") === file);
  if (own.length > 0) {
    return own;
  }
  const seen = new Set([file]);
  let level = [file];
  while (level.length > 0) {
    level = [...new Set(level.flatMap((each) => importers.get(each) ?? []))].filter((each) => !seen.has(each));
    level.forEach((each) => seen.add(each));
    const found = tests.filter((test) => level.includes(test));
    if (found.length > 0) {
      return found.sort((a, b) => countSteps(file, a) - countSteps(file, b)).slice(0, MAX_TEST_FILES);
    }
  }
  return [];
}

const countSteps = (from: string, to: string): number => posix.relative(from, to).split("/").length;
