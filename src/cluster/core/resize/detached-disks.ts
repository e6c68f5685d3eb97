/**
 * Disks that a resize has detached. The standby's claim may be stale, or empty if its replica was replaced since. Attached on that
 * side, it would overwrite the good copy.
 */
import type { ResizeNote } from "../../../api/resize-notes.ts";
import { type GuestSource, listWritableVolumes } from "../guest/guest-source.ts";
import { type PairView, peerOf } from "../guest/pair-view.ts";
import { readItemName } from "../objects/vm-hardware.ts";
import { findOwnerSide } from "../guest/power-view.ts";

const listNames = (source: GuestSource): readonly string[] => listWritableVolumes(source).map(readItemName);

const listOnlyIn = (one: GuestSource, other: GuestSource): readonly string[] =>
  listNames(one).filter((name) => !listNames(other).includes(name));

/** Undefined if the change detaches nothing. */
export function planDetachedNote(view: PairView, current: GuestSource, next: GuestSource): ResizeNote["detached"] {
  const owner = findOwnerSide(view);
  const nodes = [owner.node, peerOf(view, owner).node];
  const entries = listOnlyIn(current, next).map((name) => [name, nodes] as const);
  return entries.length === 0 ? undefined : { ...view.notes.resize?.detached, ...Object.fromEntries(entries) };
}

/** Explains why a disk cannot be attached again on the present owner. */
export function findStaleDisk(view: PairView, current: GuestSource, next: GuestSource): string | undefined {
  const standby = peerOf(view, findOwnerSide(view)).node;
  const detached = new Map(Object.entries(view.notes.resize?.detached ?? {}));
  const hasReplica = (node: string): boolean => view.sides.some((side) => side.node === node);
  const stale = listOnlyIn(next, current).find((name) => detached.get(name)?.find(hasReplica) === standby);
  return stale === undefined
    ? undefined
    : `the data of detached disk ${stale} is on ${standby}; switch over to that node first`;
}
