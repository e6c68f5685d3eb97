/**
 * Small files that survive the agent: written whole or not at all (a temporary file, then a rename). They are not
 * flushed to a disk: what they speak of dies with the host, and a record of an earlier boot counts for nothing.
 */
import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import { type Log } from "../telemetry/log.ts";
import { replaceFileSync } from "./atomic-file.ts";

export function writeStateFile(path: string, value: unknown): void {
  replaceFileSync(path, `${JSON.stringify(value)}\n`, { suffix: `.${process.pid}.new` });
}

/**
 * The same for what only a later agent would miss: a file system that is full must not end this one, and every engine of its node
 * with it. False when it is not written.
 */
export function keepStateFile(path: string, value: unknown, log: Log): boolean {
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    writeStateFile(path, value);
    return true;
  } catch (error) {
    log.error({ error, path }, "cannot be kept for the next agent: make room in the run directory");
    return false;
  }
}

/** Undefined when there is none, or none that can be read: both mean that nothing is known. */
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
