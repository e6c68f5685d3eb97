/**
 * File stamps: the evidence that an image was not modified between two moments.
 *
 * On a host the time is the ctime, which cannot be set back. In a pod it is the mtime, because the kubelet changes the ctime
 * whenever it mounts the volume. The identity has no device number, which may change with each mount.
 */
import { type Stats, statSync } from "node:fs";
import { findPodPid, pinFile } from "./pinned-path.ts";

export const stampImage = (
  stats: Stats,
  isInPod: boolean,
): { readonly identity: string; readonly writtenAtMs: number } => ({
  identity: `${stats.ino}:${stats.birthtimeMs}`,
  writtenAtMs: isInPod ? stats.mtimeMs : stats.ctimeMs,
});

/** A restore or failback reaches a pod's volumes through descriptors of the agent. */
const isOfPod = (name: string): boolean => findPodPid(name) !== undefined || /^\/proc\/\d+\/fd\/\d+$/.test(name);

/** Null for a block device, whose node records no writes. */
export function encodeFileStamp(name: string, stats: Stats): string | null {
  const { identity, writtenAtMs } = stampImage(stats, isOfPod(name));
  return stats.isFile() ? `${identity} ${stats.size} ${writtenAtMs}` : null;
}

const readFileStamp = (name: string): string | null => tryRead(name, (path) => encodeFileStamp(name, statSync(path)));

/** The stamp as 0.2.0 and 0.3.0 stored it. */
const readLegacyStamp = (name: string): string | null =>
  tryRead(name, (path) => {
    const { dev, ino, size, ctimeNs } = statSync(path, { bigint: true });
    return [dev, ino, size, ctimeNs].join(":");
  });

function tryRead(name: string, read: (path: string) => string | null): string | null {
  try {
    return pinFile(name).use(read);
  } catch {
    return null;
  }
}

type StampedFiles = readonly { readonly id: string; readonly path: string }[];
/** Keyed by the files' ids. */
type FileStamps = Readonly<Record<string, string | null>>;

export const readFileStamps = (files: StampedFiles): FileStamps =>
  Object.fromEntries(files.map(({ id, path }) => [id, readFileStamp(path)]));

/** False also if there is no proof. */
export const areUnmodified = (files: StampedFiles, stamps: FileStamps = {}): boolean =>
  files.every(
    ({ id, path }) =>
      typeof stamps[id] === "string" && [readFileStamp, readLegacyStamp].some((read) => read(path) === stamps[id]),
  );
