/** Directory of a guest in a vault: creates it at the first contact, and loads it when the vault starts. */
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { GuestHistory } from "./guest-history.ts";
import {
  type GuestRecord,
  isGuestRecordCopied,
  readGuestRecord,
  withStartConfirmation,
  writeGuestRecord,
} from "./guest-record.ts";
import { memoryStoreOf } from "./memory-store.ts";
import { GuestStore } from "../store/guest-store.ts";
import { readStoreEncryption } from "../store/store-record.ts";
import type { StoredPoint } from "../store/stored-point.ts";
import type { Hello } from "./point-sink.ts";
import { copiesDirectory } from "../s3/copy-record.ts";
import { relocateRuns } from "./guest-runs.ts";

export type VaultGuestDirectory = {
  readonly record: GuestRecord;
  readonly points: readonly StoredPoint[];
  readonly memoryPoints: readonly StoredPoint[];
  readonly history: GuestHistory;
  /** Undefined without a store. */
  readonly isEncrypted?: boolean | undefined;
};

export const NO_SENDER = "";

export async function loadGuestDirectory(directory: string): Promise<VaultGuestDirectory> {
  const stored = await readGuestRecord(directory);
  const isRestored = await isGuestRecordCopied(directory, stored);
  const checked = isRestored ? withStartConfirmation(stored, "Pending") : stored;
  if (isRestored) {
    // The bucket may have later layers of the same names, so the next S3 copy must be a full one.
    await rm(copiesDirectory(storeOf(directory)), { recursive: true, force: true });
  }
  const record = await relocateRuns(directory, checked);
  if (record !== checked) {
    await writeGuestRecord(directory, record);
  } else if (isRestored || stored.file === undefined) {
    // A vault with a full volume must still serve its points. Its next start repeats the check.
    await writeGuestRecord(directory, record).catch(() => undefined);
  }
  // A vault that was killed before it created the guest's first store has left a record and no points.
  const points = await GuestStore.readPoints(storeOf(directory)).catch(ignoreMissing);
  const memoryPoints = await GuestStore.readPoints(memoryStoreOf(directory)).catch(ignoreMissing);
  return {
    record,
    points,
    memoryPoints,
    history: await GuestHistory.load(directory),
    isEncrypted: await readStoreEncryption(storeOf(directory)),
  };
}

export async function createGuestDirectory(
  directory: string,
  site: string,
  hello: Hello,
  identity: Pick<GuestRecord, "operatorUid" | "sequence">,
): Promise<VaultGuestDirectory> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const now = new Date().toISOString();
  const record: GuestRecord = {
    version: 1,
    site,
    ...recordFieldsOf(hello),
    ...identity,
    sender: NO_SENDER,
    generation: 0,
    firstHeardAt: now,
    heardAt: now,
    machines: [],
    usedBytes: 0,
    start: null,
  };
  await writeGuestRecord(directory, record);
  const history = await GuestHistory.load(directory);
  return { record, points: [], memoryPoints: [], history };
}

/** The directory of a guest's store. */
export const storeOf = (directory: string): string => join(directory, "store");

type HelloFields = Pick<GuestRecord, "guest" | "disks" | "objectiveSeconds" | "testEveryDays" | "sourceAheadMs">;

export const recordFieldsOf = ({ guest, disks, objectiveSeconds, testEveryDays, nowMs }: Hello): HelloFields => ({
  guest,
  disks,
  objectiveSeconds,
  testEveryDays,
  sourceAheadMs: nowMs - Date.now(),
});

function ignoreMissing(error: unknown): readonly StoredPoint[] {
  if ((error as NodeJS.ErrnoException).code === "ENOENT") {
    return [];
  }
  throw error;
}
