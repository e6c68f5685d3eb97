/** Opens a file that the engine wrote for its courier. The engine removes it on exit. */
import { type FileHandle, open } from "node:fs/promises";
import { CourierFailure } from "./courier-failure.ts";

/** Throws a {@link CourierFailure} if the file cannot be opened. The next engine supplies its data again. */
export async function openSourceFile(path: string): Promise<FileHandle> {
  try {
    return await open(path);
  } catch (cause) {
    throw new CourierFailure({ code: "SourceGone" }, `the engine's ${path} cannot be read`, { cause });
  }
}
