/** Backs up, loses and restores the file store of the lab's quorum, and recovers from that as the manual describes. */
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { assert } from "../../src/lib/assert.ts";
import { requestOverride, requestVolumeRelease } from "./agent-client.ts";
import type { Cluster, Problem } from "./cluster.ts";
import type { PairHost } from "./placement.ts";

/** The content of each record's file, by its name. */
export type QuorumBackup = ReadonlyMap<string, Buffer>;

export const recordLost: Problem = { type: "QuorumReachable", reason: "RecordLost", names: ["force-owner"] };

export const volumesRetired: Problem = { type: "InSync", reason: "VolumesRetired", names: ["release-volumes"] };

const directoryOf = ({ lab }: Cluster): string => join(lab.diskDirectory("q"), "quorum");
const listRecords = (cluster: Cluster): string[] =>
  readdirSync(directoryOf(cluster)).filter((name) => name.endsWith(".record"));

export const backUpQuorum = (cluster: Cluster): QuorumBackup =>
  new Map(listRecords(cluster).map((name) => [name, readFileSync(join(directoryOf(cluster), name))]));

/** Without a backup the quorum restarts with an empty store. */
export async function replaceQuorumStore(cluster: Cluster, backup: QuorumBackup = new Map()): Promise<void> {
  await cluster.quorum.stop("SIGKILL");
  for (const name of listRecords(cluster)) {
    rmSync(join(directoryOf(cluster), name));
  }
  for (const [name, content] of backup) {
    writeFileSync(join(directoryOf(cluster), name), content);
  }
  cluster.startQuorum();
}

/** Resolves when the quorum has recorded the override. */
export async function forceOwnerOnHost(
  cluster: Cluster,
  host: PairHost,
  guest: string,
  timeoutMs: number,
): Promise<void> {
  const reason = `the quorum was lost at ${new Date().toISOString()}`;
  const { accepted, message } = await requestOverride(cluster.lab.runDirectory(host), guest, reason);
  assert(accepted, message);
  await cluster.waitFor(
    `${host} is made the owner of ${guest}`,
    (views) => views.some(({ name, sides }) => name === guest && sides[host]?.report?.override?.why === reason),
    timeoutMs,
  );
}

/** Waits until an override has retired the replica, and lets the primary overwrite it. */
export async function releaseOnHost(cluster: Cluster, host: PairHost, guest: string, timeoutMs: number): Promise<void> {
  await cluster.waitForProblem(host, guest, volumesRetired, timeoutMs);
  const { accepted, message } = await requestVolumeRelease(cluster.lab.runDirectory(host), guest);
  assert(accepted, message);
}
