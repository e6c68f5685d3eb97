/**
 * On-disk format of the synced service (test/lab/images/busybox/serve-synced.sh): number N of connection C in sector
 * C * 16384 + N % 16384 as the text "C N". The same check serves the running guest and the raw image of a stopped one.
 */
import { closeSync, openSync, readSync } from "node:fs";
import { syncedLayout } from "../guests.ts";
import type { ReplyVerdict } from "./client-session.ts";

export type SyncedRange = {
  /** Device name in the guest. */
  readonly disk: "vda" | "vdb";
  readonly firstSector: number;
  readonly sectorsCount: number;
};

/** The sectors that connection `connection` has used when `acknowledged` numbers were acknowledged. */
export function syncedRange(connection: number, acknowledged: number, disksCount: number): SyncedRange {
  return {
    disk: disksCount > 1 && connection % 2 === 1 ? "vdb" : "vda",
    firstSector: connection * syncedLayout.sectorsEach,
    sectorsCount: acknowledged === 0 ? 0 : Math.min(acknowledged + 1, syncedLayout.sectorsEach),
  };
}

/** The greatest number that a connection has written; 0 if there is none. `sectors` begins at its first sector. */
export function findNewestNumber(sectors: Buffer, connection: number): number {
  const line = new RegExp(`^${connection} ([0-9]+)\n`);
  const numbers = Array.from({ length: syncedLayout.sectorsEach }, (_, index) => {
    const at = index * syncedLayout.sectorBytes;
    return Number(line.exec(sectors.toString("latin1", at, at + 16))?.[1] ?? 0);
  });
  return Math.max(...numbers);
}

/**
 * Reports acknowledged numbers missing from their sectors. `sectors` begins at the connection's first sector. The numbers are the
 * first `acknowledged` multiples of `stride`.
 */
export function findMissingNumber(
  sectors: Buffer,
  connection: number,
  acknowledged: number,
  stride = 1,
): ReplyVerdict | undefined {
  const { sectorsEach, sectorBytes } = syncedLayout;
  const textOf = (number: number): string => {
    const start = (number % sectorsEach) * sectorBytes;
    return sectors.toString("latin1", start, start + sectorBytes).replace(/[\n\0]+$/, "");
  };
  // One unacknowledged number may have overwritten the oldest.
  const oldest = Math.max(1, acknowledged - sectorsEach + 2);
  const numbers = Array.from(
    { length: Math.max(0, acknowledged - oldest + 1) },
    (_, index) => (oldest + index) * stride,
  );
  // A client that still writes may have reused more sectors since its count was read.
  const isPresent = (number: number): boolean =>
    [number, number + sectorsEach * stride].some((each) => textOf(number) === `${connection} ${each}`);
  const missing = numbers.filter((number) => !isPresent(number));
  const [first] = missing;
  if (first === undefined) {
    return undefined;
  }
  const found = textOf(first) === "" ? "nothing" : JSON.stringify(textOf(first).slice(0, 40));
  // These details distinguish a local hole, a lost tail and a short read.
  const extent = `${missing.length} of ${numbers.length} are missing up to ${missing.at(-1) ?? first}`;
  const read = `${Math.floor(sectors.length / sectorBytes)} sectors were read`;
  const detail = `number ${first} was acknowledged, its sector holds ${found}; ${extent}; ${read}`;
  return { kind: "lost", detail };
}

/** Runs the same check on local raw images. `imagePaths` are the guest's disks in order. */
export function findMissingInImage(
  imagePaths: readonly string[],
  connection: number,
  acknowledged: number,
  stride = 1,
): ReplyVerdict | undefined {
  const { disk, firstSector, sectorsCount } = syncedRange(connection, acknowledged * stride, imagePaths.length);
  const path = imagePaths[disk === "vda" ? 0 : 1] ?? "";
  const sectors = Buffer.alloc(sectorsCount * syncedLayout.sectorBytes);
  const file = openSync(path, "r");
  try {
    readSync(file, sectors, 0, sectors.length, firstSector * syncedLayout.sectorBytes);
  } finally {
    closeSync(file);
  }
  return findMissingNumber(sectors, connection, acknowledged, stride);
}
