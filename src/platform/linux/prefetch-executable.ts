/** Executable lookup and prefetch. */
import { readFile } from "node:fs/promises";
import { delimiter, join } from "node:path";

/**
 * Returns the program's path, and reads it into the page cache outside the event loop. `execFile` holds the loop until the kernel has
 * opened the program, which on a disk that stalls would stop the agent's heartbeats.
 */
export async function prefetchExecutable(name: string, searchPath: string): Promise<string | undefined> {
  for (const directory of searchPath.split(delimiter).filter((each) => each !== "")) {
    const executable = join(directory, name);
    if ((await readFile(executable).catch(() => undefined)) !== undefined) {
      return executable;
    }
  }
  return undefined;
}
