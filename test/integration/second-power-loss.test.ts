/** The new owner loses power just after it got the VM. When both hosts return, its disk overwrites the other one. */
import { expect, test } from "@jest/globals";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { pairHosts, type PairHost } from "../lab/placement.ts";
import { waitTimeoutMs, waitUntilOn } from "./guest-scenario.ts";
import { writeNumber } from "./numbered-writes.ts";
import { type Pair, sharePair } from "./shared-pair.ts";

// With the page cache, QEMU itself would sync the image when it loads a state.
const withPair = sharePair({
  volatileCaches: true,
  options: { directDisk: true },
  environment: { TWINRUN_FAIL_POINTS: "1" },
});

async function waitUntilGone(path: string): Promise<void> {
  const deadlineMs = Date.now() + waitTimeoutMs;
  while (existsSync(path)) {
    expect(Date.now()).toBeLessThan(deadlineMs);
    await sleep(2);
  }
}

/** Makes the standby's engine die at a step, so that it syncs nothing between then and the power loss. Returns its process ID. */
async function armFailPoint({ lab, cluster, guest, standby }: Pair, step: string): Promise<number> {
  const path = join(lab.runDirectory(standby), guest.name, "fail-point");
  writeFileSync(path, `${step} both`);
  await waitUntilGone(path);
  return present((await cluster.readGuest(guest.name)).sides[standby]?.enginePid, "an engine");
}

function listMissing({ guest }: Pair, host: PairHost, numbers: readonly number[]): number[] {
  const image = readFileSync(present(guest.specs[host].disks[0], "a disk").path);
  return numbers.filter((number) => !image.includes(`0 ${number}\n`));
}

let lastNumber = 1000;

test.each([
  ["FaultTolerant", "failover", "got the grant"],
  ["FaultTolerant", "failover", "resumed the VM"],
  ["FaultTolerant", "switchover", "got the grant"],
  ["HighAvailability", "failover", "got the grant"],
] as const)(
  "[second-power-loss] %s: no confirmed write is lost if the target of a %s loses power when it has %s",
  (mode, move, moment) =>
    withPair(
      async (pair) => {
        const { cluster, guest, primary, standby } = pair;
        const enginePid = await armFailPoint(pair, moment === "got the grant" ? "activate" : "activated");
        const confirmed = Array.from({ length: 10 }, () => (lastNumber += 8));
        for (const number of confirmed) {
          await writeNumber(pair, number);
        }
        await Promise.all([
          move === "failover" ? cluster.powerOff(primary) : cluster.switchOver(primary, guest.name),
          waitUntilGone(`/proc/${enginePid}`).then(() => cluster.powerOff(standby)),
        ]);

        pairHosts.forEach((host) => cluster.powerOn(host));
        await waitUntilOn(pair, standby);
        expect(pairHosts.map((host) => listMissing(pair, host, confirmed))).toEqual([[], []]);
      },
      { mode },
    ),
  4 * waitTimeoutMs,
);
