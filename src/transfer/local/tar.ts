/** Builds a tar archive in memory. */
import { listTarParts, type TarFile } from "../core/tar-writer.ts";

export { type TarFile };

export const encodeTar = (files: readonly TarFile[], modifiedMs: number): Buffer =>
  Buffer.concat(listTarParts(files, modifiedMs));
