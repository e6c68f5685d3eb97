/** Atomic file replacement: a reader sees the old content or the new, because a temporary file is written and then renamed. */
import { closeSync, fsyncSync, openSync, renameSync, writeFileSync } from "node:fs";
import { open, rename, writeFile } from "node:fs/promises";

export const TEMPORARY_SUFFIX = ".new";

type ReplaceOptions = {
  readonly mode?: number;
  /** Syncs the content before the rename. The rename itself is durable only after {@link syncPath} on the directory. */
  readonly flush?: boolean;
  /** The suffix of the temporary file. Concurrent writers need different suffixes. */
  readonly suffix?: string;
};

const DEFAULTS = { mode: 0o600, flush: false, suffix: TEMPORARY_SUFFIX };

export async function replaceFile(path: string, text: string, options?: ReplaceOptions): Promise<void> {
  const { suffix, ...writeOptions } = { ...DEFAULTS, ...options };
  await writeFile(path + suffix, text, writeOptions);
  await rename(path + suffix, path);
}

export function replaceFileSync(path: string, text: string, options?: ReplaceOptions): void {
  const { suffix, ...writeOptions } = { ...DEFAULTS, ...options };
  writeFileSync(path + suffix, text, writeOptions);
  renameSync(path + suffix, path);
}

/** Flushes the content of a file, or the entries of a directory, to the disk. */
export async function syncPath(path: string): Promise<void> {
  const file = await open(path, "r");
  await file.sync().finally(() => file.close());
}

export function syncPathSync(path: string): void {
  const descriptor = openSync(path, "r");
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
