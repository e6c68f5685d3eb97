/** A power loss of both hosts, for a lab with volatile caches. */
import { present } from "../../src/lib/assert.ts";
import { runCommand } from "../lab/hosts.ts";
import { otherHost, type PairHost } from "../lab/placement.ts";
import type { Scenario } from "./guest-scenario.ts";

/**
 * The standby fails first, so that a primary that does not wait for it still confirms writes. A kernel may write any cache back at
 * any time. Here it does so for the standby's disk `writtenBackDisk`, which then is ahead of the others unless the standby has
 * ordered their writes.
 */
export async function cutPowerOfBoth(
  { cluster, guest }: Scenario,
  standby: PairHost,
  writtenBackDisk: number,
): Promise<void> {
  runCommand(["sync", present(guest.specs[standby].disks[writtenBackDisk], "a disk").path]);
  await Promise.all([cluster.powerOff(standby), cluster.powerOff(otherHost(standby))]);
}
