/** Where the files of an import are: on the disk of the command line's computer, or among those that a user gave to a page. */
import { type RunningHash } from "../../lib/sha.ts";
import { type Digest } from "../core/ova-manifest.ts";

/** Where an image is: a file, or a part of one (a disk within an OVA). */
export type ImagePlace = { readonly path: string; readonly part?: { readonly offset: number; readonly bytes: number } };

export type FoundFile = {
  /** The name without a folder. */
  readonly name: string;
  readonly path: string;
  readonly bytes: number;
  readonly modifiedMs: number;
};

export type FileSource = {
  /** Throws an ImageFailure for what is no file. */
  find(path: string): Promise<FoundFile>;
  /** The other files of the same folder. */
  listBeside(file: FoundFile): Promise<readonly FoundFile[]>;
  /** Fewer bytes at the end of the file. */
  read(path: string, offset: number, bytes: number): Promise<Uint8Array>;
  startHash(algorithm: Digest["algorithm"]): RunningHash;
};
