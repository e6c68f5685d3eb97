/** Executable lookup and prefetch. */
import { readFile } from "node:fs/promises";
import { delimiter, join } from "node:path";

/**
 * Returns the executable's path, and reads it into the page cache outside the event loop. `execFile` blocks the loop until the
 * kernel has opened the file, which on a stalled disk would stop the agent's heartbeats.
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
