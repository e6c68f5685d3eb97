/** Small files that are whole at any moment, also after a loss of power. */
import { access, readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { replaceFile, syncPath, TEMPORARY_SUFFIX } from "../../../platform/linux/atomic-file.ts";

/** Resolves when the new text is there for good; until then the old one is. */
export async function writeDurably(path: string, text: string): Promise<void> {
  await replaceFile(path, text, { flush: true });
  await syncPath(dirname(path));
}

/** Removes files that all lie in one folder. They are gone for good when it resolves. */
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

/** The files of a folder, without those that are just being written. */
export async function listWholeFiles(directory: string): Promise<readonly string[]> {
  return (await readdir(directory)).filter((name) => !name.endsWith(TEMPORARY_SUFFIX)).sort();
}

/** Removes what writes that were broken off have left; nobody may write meanwhile. */
export async function removeBroken(directory: string): Promise<void> {
  const broken = (await readdir(directory)).filter((name) => name.endsWith(TEMPORARY_SUFFIX));
  await removeDurably(broken.map((name) => join(directory, name)));
}

export async function isFile(path: string): Promise<boolean> {
  return access(path).then(
    () => true,
    (error: unknown) => (error as NodeJS.ErrnoException).code !== "ENOENT",
  );
}

/** For what may be gone: `readFile(path).catch(ignoreMissing)`. */
export function ignoreMissing(error: unknown): undefined {
  if ((error as NodeJS.ErrnoException).code !== "ENOENT") {
    throw error;
  }
}
