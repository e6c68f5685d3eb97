/** Storage of a {@link RestoreRecord}: `GUEST.restore.json` in the node's state directory, with `version: 1`. */
import { mkdirSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import { hasErrorCode } from "../../lib/failure.ts";
import { replaceFileSync, syncPathSync } from "../../platform/linux/atomic-file.ts";
import type { RestoreRecord } from "../core/node/restore-state.ts";

/** A record that cannot be read may be that of a partial restore. */
export function readRestoreRecord(path: string): RestoreRecord {
  try {
    const { version, ...record } = JSON.parse(readFileSync(path, "utf8")) as RestoreRecord & {
      readonly version: number;
    };
    return version === 1 ? record : { isPartial: true };
  } catch (error) {
    return { isPartial: !hasErrorCode(error, "ENOENT") };
  }
}

export function writeRestoreRecord(path: string, record: RestoreRecord): void {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  replaceFileSync(path, `${JSON.stringify({ version: 1, ...record })}\n`, { flush: true });
  syncPathSync(dirname(path));
  syncPathSync(dirname(dirname(path)));
}
