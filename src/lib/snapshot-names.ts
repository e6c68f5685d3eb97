/** Names of snapshots. A name begins with a letter, so that it is never mistaken for the number of a recovery point. */
export const SNAPSHOTS_MAX = 32;
export const SNAPSHOT_NAME_HINT = 'up to 63 lower-case letters, digits, "-" and ".", beginning with a letter';

export const isSnapshotName = (text: string): boolean => /^[a-z][-a-z0-9.]{0,62}$/.test(text);
export const isPointNumber = (text: string): boolean => /^[1-9]\d{0,9}$/.test(text);

/** Such as `snapshot-20260131-083000`, in UTC. */
export const formatSnapshotName = (prefix: string, atMs: number): string =>
  `${prefix}-${new Date(atMs).toISOString().slice(0, 19).replaceAll(/[-:]/g, "").replace("T", "-")}`;
