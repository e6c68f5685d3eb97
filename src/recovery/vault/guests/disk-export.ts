/** Opens a disk of a point, or of a stopped run, for `vault export`. */
import { basename } from "node:path";
import type { VaultFrameParts } from "../../core/wire/vault-wire.ts";
import type { StoredDisk, StoredPoint } from "../store/stored-point.ts";
import { findRun, type StoredRun } from "./guest-runs.ts";
import type { GuestStarts } from "./guest-starts.ts";
import { isExplicitSelector, type PointSelector, selectPoint } from "./point-selection.ts";
import { streamPart } from "./point-stream.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { VaultRefusal } from "./vault-refusal.ts";
import { isFirmwareDisk, TPM_FIRMWARE_DISK } from "../../../lib/firmware-image.ts";

type Request = {
  readonly point: PointSelector;
  readonly run?: string | undefined;
  readonly disk: string | null;
  readonly onProgress: (line: string) => void;
};
type OpenExport = {
  readonly at: string;
  readonly disk: StoredDisk;
  readonly frames: AsyncIterable<VaultFrameParts>;
  readonly end: () => Promise<void>;
};

export async function openDiskExport(guest: VaultGuest, starts: GuestStarts, request: Request): Promise<OpenExport> {
  const run = await chooseRun(guest, starts, request);
  const selector = run === undefined ? request.point : { ...request.point, number: run.record.point };
  const point = selectPoint(guest, selector, request.onProgress);
  const disk = chooseDisk(guest, point, request.disk);
  requireExportable(disk, run);
  const { store, release } = await guest.store.acquire();
  let unlock: (() => void) | undefined;
  try {
    unlock = run && starts.lockForReading(guest, run.record);
    const overlays = run && [...(run.record.cuts ?? []), run.record.disks];
    const reader = await store.openPoint(point.number, { overlays, allowsDamage: point.damage !== undefined });
    const end = (): Promise<void> =>
      reader.close().finally(() => {
        unlock?.();
        release();
      });
    const frames = streamPart(reader, point.disks.indexOf(disk), { offset: 0, bytes: disk.bytes });
    return { at: run?.writtenAt ?? point.at, disk, frames, end };
  } catch (error) {
    unlock?.();
    release(error);
    throw error;
  }
}

function requireExportable(disk: StoredDisk, run: StoredRun | undefined): void {
  if (run !== undefined && disk.id === TPM_FIRMWARE_DISK) {
    throw new VaultRefusal(
      "NotAllowed",
      "the TPM state is exported only from a recovery point: select one with --point",
    );
  }
}

async function chooseRun(guest: VaultGuest, starts: GuestStarts, request: Request): Promise<StoredRun | undefined> {
  if (request.run !== undefined) {
    return findRun(guest, request.run);
  }
  const current = guest.record.start?.run ?? undefined;
  if (current === undefined || isExplicitSelector(request.point)) {
    return undefined;
  }
  if (current.isWanted) {
    request.onProgress(
      `warning: ${guest.name} is running here, and the image is missing its latest writes: stop it to export them`,
    );
    return undefined;
  }
  const run = await findRun(guest, basename(current.directory));
  // A point gets the run's data into the S3 copies. It may be a full copy, and the export must work without space for that.
  const { freeBytes, usedBytes } = await guest.store.use((store) => store.usage());
  if (freeBytes > usedBytes + run.usedBytes) {
    await starts.commitStoppedRun(guest).catch((error: unknown) => {
      guest.log.warn({ error }, "cannot create a recovery point from the exported run");
    });
  }
  return run;
}

function chooseDisk({ name }: VaultGuest, { disks }: StoredPoint, requested: string | null): StoredDisk {
  const hasOneDisk = disks.filter(({ id }) => !isFirmwareDisk(id)).length === 1;
  const disk = disks.find(({ id }) => (requested === null ? hasOneDisk : id === requested));
  if (disk === undefined) {
    const ids = disks.map(({ id }) => id).join(", ");
    throw new VaultRefusal("NotFound", `select one of the disks of ${name} with --disk: ${ids}`);
  }
  return disk;
}
