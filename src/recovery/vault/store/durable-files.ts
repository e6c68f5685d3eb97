/** Small files that are whole at any moment, also after a loss of power. */
import { access, open, readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";

const NEW_SUFFIX = ".new";

/** Resolves when the new text is there for good; until then the old one is. */
export async function writeDurably(path: string, text: string): Promise<void> {
  const newPath = path + NEW_SUFFIX;
  const file = await open(newPath, "w", 0o600);
  try {
    await file.writeFile(text);
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(newPath, path);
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

/** Flushes the content of a file, or the entries of a folder. */
export async function syncPath(path: string): Promise<void> {
  const file = await open(path, "r");
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/** The files of a folder, without those that are just being written. */
export async function listWholeFiles(directory: string): Promise<readonly string[]> {
  return (await readdir(directory)).filter((name) => !name.endsWith(NEW_SUFFIX)).sort();
}

/** Removes what writes that were broken off have left; nobody may write meanwhile. */
export async function removeBroken(directory: string): Promise<void> {
  const broken = (await readdir(directory)).filter((name) => name.endsWith(NEW_SUFFIX));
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
