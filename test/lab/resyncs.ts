/** Resync helpers: read completed resyncs from engine logs, and dirty a known part of a guest's disk. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { assert } from "../../src/lib/assert.ts";
import { requestStart } from "./agent-client.ts";
import { sendGuestCommand } from "./guest-commands.ts";
import type { Cluster } from "./cluster.ts";
import { guestPorts, syncedLayout } from "./guests.ts";
import type { Lab } from "./hosts.ts";
import { nodeName } from "./lab-certificates.ts";
import { otherHost, pairHosts, type PairHost, type PlacedGuest } from "./placement.ts";

export type LoggedResync = {
  readonly ram: string;
  /** delta, changes, hashes or full. */
  readonly disks: string;
  /** The IDs of the disks that were read as a whole. */
  readonly compared?: readonly string[];
  readonly seconds: number;
  readonly mib: number;
  readonly atMs: number;
};

/** Reads the resyncs completed by engines of `host`, oldest first. */
export function readResyncs(lab: Lab, host: PairHost): readonly LoggedResync[] {
  const path = join(lab.logDirectory, `agent-${host}.log`);
  const lines = existsSync(path) ? readFileSync(path, "utf8").split("\n") : [];
  return lines
    .filter((line) => ["ram", "disks", "seconds", "mib"].every((field) => line.includes(`"${field}":`)))
    .map((line) => {
      const { time, ...resync } = JSON.parse(line) as LoggedResync & { readonly time: string };
      return { ...resync, atMs: Date.parse(time) };
    });
}

/** Shuts the guest OS down, and waits until the VM has ended on both hosts. */
export async function shutDownGuest(cluster: Cluster, guest: PlacedGuest): Promise<void> {
  await sendGuestCommand(cluster.lab, guest, "poweroff -f"); // A shell (guest-shell.ts) needs the flag.
  await cluster.waitFor(
    `${guest.name} is off`,
    (views) =>
      views.some(
        ({ name, sides }) => name === guest.name && pairHosts.every((host) => sides[host]?.supervision === "ended"),
      ),
    120_000,
  );
}

export async function startGuest({ lab }: Cluster, guest: PlacedGuest): Promise<void> {
  for (const host of pairHosts) {
    const { accepted, message } = await requestStart(lab.runDirectory(host), guest.name);
    assert(accepted, message);
  }
}

/** Waits until the activity log of the primary on `host` has a position in the session that the standby has. */
export async function waitForActivityLog(cluster: Cluster, guest: PlacedGuest, host: PairHost): Promise<void> {
  const standby = otherHost(host);
  const paths = [
    join(cluster.lab.diskDirectory(host), "state/changes", `${guest.name}@${nodeName(host)}.activity`),
    join(cluster.lab.diskDirectory(standby), guest.name, `${guest.name}@${nodeName(standby)}.changes`),
  ];
  const isStored = (): boolean => {
    const [own, peer] = paths.map(readSession);
    return own !== undefined && own === peer;
  };
  await cluster.waitFor(`the activity log of ${guest.name} has a position`, isStored, 60_000);
}

function readSession(path: string): string | undefined {
  try {
    return /"session":"([^"]+)"/.exec(readFileSync(path, "utf8"))?.[1];
  } catch {
    return undefined;
  }
}

const GRANULE_SECTORS = 128;
/** Granules of 64 KiB in the region of one connection of the synced service. */
const GRANULES_EACH = syncedLayout.sectorsEach / GRANULE_SECTORS;

/** Makes the guest write one sector in each of `granules` granules of its disk, through the last connections of its service. */
export async function touchGranules(lab: Lab, guest: PlacedGuest, granules: number): Promise<void> {
  const connections = Array.from({ length: Math.ceil(granules / GRANULES_EACH) }, (_, index) => index + 1);
  const touch = (fromEnd: number): Promise<string> => {
    const port = guestPorts.synced + syncedLayout.connectionsMax - fromEnd;
    const script = [
      `exec 3<>/dev/tcp/${guest.address}/${port}`,
      `for ((n = 0; n < ${syncedLayout.sectorsEach}; n += ${GRANULE_SECTORS}))`,
      `do echo $n >&3; read -r -u 3 reply || exit 1; done`,
    ];
    return lab.execute("c", ["bash", "-c", script.join("; ")]);
  };
  await Promise.all(connections.map(touch));
}
