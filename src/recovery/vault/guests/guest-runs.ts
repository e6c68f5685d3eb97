/**
 * Runs: the directories in `runs`, each with a guest's writes after one start at the vault. The guest's record names
 * only the current run. Earlier ones are found through the manifest of their point, which lists the overlays.
 */
import { readdir, stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { ignoreMissing } from "../store/durable-files.ts";
import { type DiskFile, topOverlayOf, rebaseOverlays } from "../store/overlay-files.ts";
import { PointFiles, readPointManifests } from "../store/point-files.ts";
import type { PointManifest } from "../store/point-manifest.ts";
import type { GuestRecord, GuestRunRecord } from "./guest-record.ts";
import { VaultRefusal } from "./vault-refusal.ts";

export type StoredRun = {
  readonly name: string;
  readonly record: GuestRunRecord;
  /** True if `start`, `export` and `failback` use this run by default. */
  readonly isCurrent: boolean;
  readonly usedBytes: number;
  readonly writtenAt: string;
};

type Guest = { readonly name: string; readonly directory: string; readonly record: GuestRecord };

const RUNS_DIRECTORY = "runs";
const STAT_BLOCK_BYTES = 512;

export const runDirectoryOf = (guestDirectory: string, name: string): string =>
  resolve(guestDirectory, RUNS_DIRECTORY, name);

/** Undefined for the overlay of a boot test. */
export const runNameOf = (overlay: string): string | undefined =>
  basename(dirname(dirname(overlay))) === RUNS_DIRECTORY ? basename(dirname(overlay)) : undefined;

/** The oldest first. */
export async function listStoredRuns(guest: Guest): Promise<readonly StoredRun[]> {
  const names = await listNames(guest.directory);
  const points = names.length === 0 ? [] : await readPointManifests(join(guest.directory, "store"));
  const runs = await Promise.all(names.map((name) => readRun(guest, name, points).catch(ignoreMissing)));
  return runs.filter((run) => run !== undefined);
}

export async function findRun(guest: Guest, name: string): Promise<StoredRun> {
  const run = (await listStoredRuns(guest)).find((each) => each.name === name);
  if (run === undefined) {
    throw new VaultRefusal("NotFound", `${guest.name} has no run ${name}; \`twinrun vault runs\` lists all`);
  }
  return run;
}

/**
 * Runs are stored with absolute paths. This corrects them after the vault's directory was moved or restored elsewhere, and returns
 * the corrected record. The store must be closed.
 */
export async function relocateRuns(directory: string, record: GuestRecord): Promise<GuestRecord> {
  const relocate = (path: string): string => {
    const name = runNameOf(path);
    return name === undefined ? path : join(runDirectoryOf(directory, name), basename(path));
  };
  if ((await listNames(directory)).length > 0) {
    const store = join(directory, "store");
    const points = await PointFiles.open(store);
    for (const point of points.all.filter(({ overlays }) => overlays.some((path) => relocate(path) !== path))) {
      const moved = { ...point, overlays: point.overlays.map(relocate) };
      await rebaseOverlays(store, moved); // First, so that an interruption repeats it.
      await points.change(point.number, () => moved);
    }
  }
  const { start } = record;
  if (start === null || start.run === null) {
    return record;
  }
  const move = (disks: readonly DiskFile[]): readonly DiskFile[] =>
    disks.map(({ id, path }) => ({ id, path: relocate(path) }));
  const runDirectory = runDirectoryOf(directory, basename(start.run.directory));
  const run = { ...start.run, directory: runDirectory, disks: move(start.run.disks), cuts: start.run.cuts?.map(move) };
  return runDirectory === start.run.directory ? record : { ...record, start: { ...start, run } };
}

const listNames = async (directory: string): Promise<readonly string[]> =>
  ((await readdir(join(directory, RUNS_DIRECTORY)).catch(ignoreMissing)) ?? []).sort();

async function readRun(guest: Guest, name: string, points: readonly PointManifest[]): Promise<StoredRun | undefined> {
  const directory = runDirectoryOf(guest.directory, name);
  const current = guest.record.start?.run;
  const record = current?.directory === directory ? current : await rebuildRecord(directory, points);
  if (record === undefined) {
    return undefined;
  }
  const files = await Promise.all([...(record.cuts ?? []), record.disks].flat().map(({ path }) => stat(path)));
  return {
    name,
    record,
    isCurrent: record === current,
    usedBytes: files.reduce((sum, { blocks }) => sum + blocks * STAT_BLOCK_BYTES, 0),
    writtenAt: new Date(Math.max(...files.map(({ mtimeMs }) => mtimeMs))).toISOString(),
  };
}

async function rebuildRecord(directory: string, points: readonly PointManifest[]): Promise<GuestRunRecord | undefined> {
  const point = points.find(({ overlays }) => overlays.some((path) => dirname(path) === directory));
  if (point === undefined) {
    return undefined;
  }
  const disks = point.disks.map(({ id }, index) => ({ id, path: join(directory, `disk-${index}.qcow2`) }));
  const topOverlays = disks.map(({ id, path }) => ({ id, path: topOverlayOf(path) }));
  const files = await readdir(directory);
  const run = { point: point.number, pointAt: point.at, directory, disks, isWanted: false };
  return topOverlays.every(({ path }) => files.includes(basename(path)))
    ? { ...run, disks: topOverlays, cuts: [disks] }
    : run;
}
