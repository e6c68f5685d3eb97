/** A resync whose memory copy takes long, as that of a large VM does. */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { DETECTION_TIMEOUT_MS } from "../../../src/replication/core/timing.ts";
import type { PairHost } from "../../lab/placement.ts";
import { forceOwnerOnHost } from "../../lab/quorum-store.ts";
import { runGuestScenario, type Scenario, waitTimeoutMs } from "../guest-scenario.ts";
import { tryWrite, writeNumber } from "../numbered-writes.ts";

const hasNumber = ({ guest }: Scenario, number: number): boolean =>
  readFileSync(present(guest.specs.b.disks[0], "a disk").path).includes(`0 ${number}\n`);

/** Gives an engine no CPU for more than twice the detection timeout, and until `work` is done. */
async function stall({ cluster, guest }: Scenario, host: PairHost, work?: () => Promise<void>): Promise<void> {
  const pid = present((await cluster.readGuest(guest.name)).sides[host]?.enginePid, "an engine");
  process.kill(pid, "SIGSTOP");
  await sleep(2.5 * DETECTION_TIMEOUT_MS)
    .then(work)
    .finally(() => process.kill(pid, "SIGCONT"));
}

test(
  "[memory-resync-override] a memory copy outlasts stalls of both engines, and meanwhile the standby's disks boot, but only with an override",
  () =>
    runGuestScenario({ failover: { detectionTimeoutMs: DETECTION_TIMEOUT_MS } }, async (scenario) => {
      const { cluster, guest } = scenario;
      const waitForStandby = (state: string, content?: string): Promise<unknown> =>
        cluster.waitFor(
          `the standby is ${state} ${content ?? ""}`,
          ([view]) => {
            const report = view?.sides.b?.report;
            return report?.state === state && (content === undefined || report.content?.state === content);
          },
          waitTimeoutMs,
        );
      cluster.reassign(guest.name, { checkpoint: { resyncMiBPerSecond: 1 } });
      await cluster.powerOff("b");
      await writeNumber(scenario, 1001);
      const sinceMs = Date.now();
      const listStates = (): string[] => cluster.listTransitions(guest.name, sinceMs).map(({ to }) => to);
      cluster.powerOn("b");
      // Only the log orders transitions. A report can be read within the millisecond of the one that it shows.
      const hasBegun = (): boolean => ["syncing", "receiving"].every((state) => listStates().includes(state));
      await cluster.waitFor("the copy has begun", hasBegun, waitTimeoutMs);

      const statesBefore = listStates();
      await stall(scenario, "b", async () => expect(await tryWrite(scenario, 1002)).toBe(true));
      await stall(scenario, "a");
      await writeNumber(scenario, 1003);
      expect(listStates()).toEqual(statesBefore);

      await waitForStandby("receiving", "Consistent");
      await cluster.waitFor("the last write has arrived", () => hasNumber(scenario, 1003), waitTimeoutMs);
      expect(await cluster.readGuest(guest.name)).toMatchObject({ isProtected: false, report: { state: "syncing" } });
      await cluster.powerOff("a");
      await waitForStandby("waiting", "Consistent");
      await forceOwnerOnHost(cluster, "b", guest.name, waitTimeoutMs);
      await writeNumber(scenario, 1004);
      expect([1001, 1002, 1003, 1004].filter((number) => !hasNumber(scenario, number))).toEqual([]);

      // The former primary may have confirmed writes that had not arrived.
      cluster.powerOn("a");
      await cluster.waitForProblem(
        "b",
        guest.name,
        { type: "InSync", names: ["override has discarded"] },
        waitTimeoutMs,
      );
    }),
  4 * waitTimeoutMs,
);
