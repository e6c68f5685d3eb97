/** The failure of a standby's disk, with the fix. */
import { Failure } from "../../../lib/failure.ts";
import { formatDiskFault } from "./disk-faults.ts";

export type StandbyDiskFailureDetail = {
  readonly code: "StandbyDiskFailed";
  readonly disk: string;
  readonly path: string;
  readonly errno: string;
};
export class StandbyDiskFailure extends Failure<StandbyDiskFailureDetail> {}

export type DiskOperation = "reading" | "writing" | "extending";

export function createDiskFailure(
  { id, path }: { readonly id: string; readonly path: string },
  operation: DiskOperation,
  cause: unknown,
): StandbyDiskFailure {
  const { code: errno = "unknown", message } = cause as NodeJS.ErrnoException;
  const remedy = `${operation === "extending" ? "enlarge" : "free"} or replace the standby's volume, then it is resynced`;
  const faultMessage = formatDiskFault(id, `${operation} ${path} failed: ${message}; ${remedy}`);
  return new StandbyDiskFailure({ code: "StandbyDiskFailed", disk: id, path, errno }, faultMessage, { cause });
}
