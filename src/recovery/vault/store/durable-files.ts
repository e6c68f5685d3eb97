/** Atomic and durable writes of small files. */
import { access, readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { replaceFile, syncPath, TEMPORARY_SUFFIX } from "../../../platform/linux/atomic-file.ts";

/** Resolves when the new content is durable; until then the old content stays. */
export async function writeDurably(path: string, text: string): Promise<void> {
  await replaceFile(path, text, { flush: true });
  await syncPath(dirname(path));
}

/** All files must be in one directory. */
export async function removeDurably(paths: readonly string[]): Promise<void> {
  const [first] = paths;
  if (first === undefined) {
    return;
  }
  for (const path of paths) {
    await rm(path, { force: true });
  }
  await syncPath(dirname(first));
}

/** The files of a directory, without temporary ones. */
export async function listCompleteFiles(directory: string): Promise<readonly string[]> {
  return (await readdir(directory)).filter((name) => !name.endsWith(TEMPORARY_SUFFIX)).sort();
}

/** Removes the leftovers of interrupted writes. No write may be in progress. */
export async function removeIncompleteFiles(directory: string): Promise<void> {
  const incomplete = (await readdir(directory)).filter((name) => name.endsWith(TEMPORARY_SUFFIX));
  await removeDurably(incomplete.map((name) => join(directory, name)));
}

export async function isFile(path: string): Promise<boolean> {
  return access(path).then(
    () => true,
    (error: unknown) => (error as NodeJS.ErrnoException).code !== "ENOENT",
  );
}

/** Ignores ENOENT: `readFile(path).catch(ignoreMissing)`. */
export function ignoreMissing(error: unknown): undefined {
  if ((error as NodeJS.ErrnoException).code !== "ENOENT") {
    throw error;
  }
}
