/**
 * The watchdog's state file, for restarts and subcommands: a JSON file and a copy, each written atomically and flushed
 * before any notification. Without it a restarted watchdog would lose its open incidents, and never report their
 * resolution.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, statSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { replaceFileSync } from "../../platform/linux/atomic-file.ts";
import type { QueuedNotification } from "./core/notification-queue.ts";
import type { WatchState } from "./core/watch-state.ts";
import { messageOf } from "../../lib/failure.ts";

export type WatchRecord = {
  readonly version: 1;
  readonly state: WatchState;
  /** The notification queue: open and recently resolved incidents. */
  readonly notices: readonly QueuedNotification[];
};

export type StoredWatch = {
  readonly found: { readonly record: WatchRecord; readonly writtenAtMs: number } | undefined;
  /** Files that exist but are damaged, inaccessible or of an unknown version. */
  readonly unreadable: readonly { readonly path: string; readonly why: string }[];
};

const FILES = ["watchdog.json", "watchdog.copy.json"];

const incident = z.object({ subject: z.string(), startedAtMs: z.number(), notice: z.object({}) });
/** Only the watchdog writes the files, so a shallow schema is enough to recognize them. */
const recordSchema = z.object({
  version: z.literal(1),
  state: z.object({
    sources: z.array(z.object({ name: z.string() })),
    incidents: z.array(incident),
    past: z.array(incident),
    everRan: z.array(z.string()),
    steppedAtMs: z.number(),
  }),
  notices: z.array(z.object({ incident })),
});

export function writeWatchFile(directory: string, record: WatchRecord): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const text = `${JSON.stringify(record)}\n`;
  for (const path of FILES.map((file) => join(directory, file))) {
    replaceFileSync(path, text, { flush: true });
  }
}

/** Reads the first file that is usable. */
export function readWatchFile(directory: string): StoredWatch {
  const unreadable: StoredWatch["unreadable"][number][] = [];
  for (const path of FILES.map((file) => join(directory, file))) {
    try {
      const record: unknown = JSON.parse(readFileSync(path, "utf8"));
      if (recordSchema.safeParse(record).success) {
        return { found: { record: record as WatchRecord, writtenAtMs: statSync(path).mtimeMs }, unreadable };
      }
      unreadable.push({ path, why: "it is not a state file of version 1" });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") {
        unreadable.push({ path, why: messageOf(error) });
      }
    }
  }
  return { found: undefined, unreadable };
}

/** Renames the files, so that the next write does not destroy what an administrator or a newer version could still read. */
export function preserveUnreadable(files: StoredWatch["unreadable"], nowMs: number): void {
  for (const { path } of files.filter((file) => existsSync(file.path))) {
    renameSync(path, `${path}.unreadable-${nowMs}`);
  }
}
