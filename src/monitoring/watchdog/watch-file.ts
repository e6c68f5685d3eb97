/**
 * What the watchdog knows, for the next process and for the verbs: one file of JSON, written whole, and on the disk before
 * anything is said. Without it a watchdog that was restarted would forget what is open, and nobody would be told of its end.
 */
import { mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Notified } from "./core/notices.ts";
import { type WatchState } from "./core/watch-state.ts";

export type WatchRecord = {
  readonly version: 1;
  readonly state: WatchState;
  /** What is open, and what was over a while ago. */
  readonly notices: readonly Notified[];
};

const FILE = "watchdog.json";

export function writeWatchFile(directory: string, record: WatchRecord): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const path = join(directory, FILE);
  writeFileSync(`${path}.new`, `${JSON.stringify(record)}\n`, { mode: 0o600, flush: true });
  renameSync(`${path}.new`, path);
}

/** Undefined where there is none, or one of a version that this program does not know. */
export function readWatchFile(
  directory: string,
): { readonly record: WatchRecord; readonly writtenAtMs: number } | undefined {
  const path = join(directory, FILE);
  try {
    const record = JSON.parse(readFileSync(path, "utf8")) as WatchRecord; // Only this program writes there.
    return (record.version as number) === 1 ? { record, writtenAtMs: statSync(path).mtimeMs } : undefined;
  } catch {
    return undefined;
  }
}
