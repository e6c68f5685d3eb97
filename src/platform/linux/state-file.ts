/**
 * State files that survive an agent restart, written atomically. They are not flushed, because the state that they
 * describe does not survive a reboot.
 */
import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import type { Log } from "../telemetry/log.ts";
import { replaceFileSync } from "./atomic-file.ts";

export function writeStateFile(path: string, value: unknown): void {
  replaceFileSync(path, `${JSON.stringify(value)}\n`, { suffix: `.${process.pid}.new` });
}

/**
 * Best-effort write of state that only the next agent needs. A full file system must not crash this agent, and with it
 * all engines of the node. Returns false on failure.
 */
export function tryWriteStateFile(path: string, value: unknown, log: Log): boolean {
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    writeStateFile(path, value);
    return true;
  } catch (error) {
    log.error({ error, path }, "cannot save state for the next agent: free up space in the run directory");
    return false;
  }
}

/** Undefined if the file is missing or unreadable. */
export function readStateFile(path: string): unknown {
  try {
    return JSON.parse(readFileSync(path, "utf8"));
  } catch {
    return undefined;
  }
}

export function removeStateFile(path: string): void {
  rmSync(path, { force: true });
}
