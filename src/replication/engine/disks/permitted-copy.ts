/** Limits a copy of whole granules to what may be overwritten: in a disputed one, the sectors that the VM has written. */
import { present } from "../../../lib/assert.ts";
import { Failure } from "../../../lib/failure.ts";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import type { DiskChangeRecord } from "./change-record.ts";
import { GRANULE_BYTES } from "./dirty-map.ts";
import type { CopyStream } from "./disk-copy.ts";
import type { DiskPermit } from "./disk-permits.ts";
import type { ByteRange } from "./sector-mask.ts";

/** The standby cannot get all of the VM's writes without losing its version of disputed data. */
export class DisputedCopyFailure extends Failure<{ readonly code: "DisksDisputed" }> {
  constructor() {
    super(
      { code: "DisksDisputed" },
      "the replicas differ, and a resync would overwrite the standby's version of that data (see the condition DisksHealthy); " +
        "no switchover is possible, so only an override can select the standby",
    );
  }
}

/** Allocates nothing, because it sees every granule of every resync, also those of holes. */
function isWhollyPermitted(permit: DiskPermit["permit"], offset: number, bytes: number): boolean {
  let at = 0;
  while (at < bytes && permit(offset + at, "Granule") !== undefined) {
    at += GRANULE_BYTES;
  }
  return at >= bytes;
}

/** Give the result only granules that a change record lists, or whose disk has a proof. */
export function limitCopy(
  stream: CopyStream,
  permits: readonly DiskPermit[],
  changes: Pick<DiskChangeRecord, "listWritten">,
): CopyStream {
  /** Undefined if the whole range may be overwritten. */
  const listParts = (disk: number, offset: number, bytes: number): readonly ByteRange[] | undefined => {
    const { permit } = present(permits[disk], "a permit");
    if (isWhollyPermitted(permit, offset, bytes)) {
      return undefined;
    }
    const granules = Array.from({ length: Math.ceil(bytes / GRANULE_BYTES) }, (_, index) => ({
      offset: offset + index * GRANULE_BYTES,
      bytes: Math.min(GRANULE_BYTES, bytes - index * GRANULE_BYTES),
    }));
    const isPermitted = (granule: ByteRange): boolean => permit(granule.offset, "Granule") !== undefined;
    const listSectors = (granule: ByteRange): readonly ByteRange[] => {
      const written = changes.listWritten(disk, granule.offset / GRANULE_BYTES);
      if (written === undefined || permit(granule.offset, "Sectors") === undefined) {
        throw new DisputedCopyFailure();
      }
      return written;
    };
    return granules.flatMap((granule) => (isPermitted(granule) ? [granule] : listSectors(granule)));
  };
  return {
    sendDisk: (disk, offset, data) => {
      const parts = listParts(disk, offset, data.length);
      if (parts === undefined) {
        stream.sendDisk(disk, offset, data);
        return;
      }
      // The stream releases the buffer of each part that it has sent, so the parts cannot share a pooled one.
      for (const part of parts) {
        const at = part.offset - offset;
        stream.sendDisk(disk, part.offset, Buffer.from(data.subarray(at, at + part.bytes)));
      }
      payloadMemory.release(data);
    },
    sendDiskZero: (disk, offset, bytes) => {
      for (const part of listParts(disk, offset, bytes) ?? [{ offset, bytes }]) {
        stream.sendDiskZero(disk, part.offset, part.bytes);
      }
    },
    backpressure: () => stream.backpressure(),
  };
}
