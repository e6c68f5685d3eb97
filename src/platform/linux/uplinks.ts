/**
 * Uplink status: the node's local view of its network path to the guests' clients.
 *
 * A configured uplink is either a network interface, whose carrier is read, or, for custom checks, the absolute path of a file
 * that starts with 1 while the path works. A missing or disabled interface is down.
 */
import { readFileSync } from "node:fs";
import type { UplinkSources } from "../../lib/uplink-sources.ts";

export type UplinkStatus = { readonly name: string; readonly up: boolean };

/** `problem`: why the uplink of one of the guest's NICs cannot be derived. */
export type GuestUplinks = { readonly uplinks: readonly UplinkStatus[]; readonly problem?: string | undefined };

function readState(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return "";
  }
}

export function readUplinks(names: readonly string[]): readonly UplinkStatus[] {
  return names.map((name) => {
    const path = name.startsWith("/") ? name : `/sys/class/net/${name}/carrier`;
    return { name, up: readState(path).startsWith("1") };
  });
}

/** Reads `operstate`, because a read of `carrier` waits for the lock of all network configuration. */
export const isPathUp = (path: readonly string[]): boolean =>
  path.every((name) => ["up", "unknown"].includes(readState(`/sys/class/net/${name}/operstate`).trim()));

export const isAnyUplinkDown = ({ configured, derived }: UplinkSources): boolean =>
  readUplinks(configured).some(({ up }) => !up) || derived.some((paths) => !paths.some(isPathUp));
