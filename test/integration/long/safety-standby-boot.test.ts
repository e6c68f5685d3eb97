/** Both hosts of a VM with durable commits are lost, and only the standby's returns. Nobody tells it to boot the VM. */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { planTiming } from "../../../src/replication/core/timing.ts";
import { sendGuestCommand } from "../../lab/guest-commands.ts";
import { pairHosts } from "../../lab/placement.ts";
import {
  countBoots,
  expectEnd,
  expectUnnoticed,
  runGuestScenario,
  type Scenario,
  waitForBoots,
  waitForPrimary,
  waitTimeoutMs,
  waitUntilOn,
} from "../guest-scenario.ts";

const checkpoint = { durableCommits: true };

async function serveClients(scenario: Scenario): Promise<void> {
  await expectUnnoticed(scenario, () => Promise.resolve());
  await scenario.cluster.waitFor(
    "the standby has all commits",
    ([view]) => view?.sides.b?.report?.content?.hasAllCommits === true,
    waitTimeoutMs,
  );
}

test.each(["FaultTolerant", "HighAvailability"] as const)(
  "[blackout-standby-boots] %s: the standby boots the VM after a blackout, and the former primary returns as its standby",
  (mode) =>
    runGuestScenario({ mode, checkpoint }, async (scenario) => {
      const { cluster, guest } = scenario;
      await serveClients(scenario);
      await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
      cluster.powerOn("b");
      await waitForPrimary(scenario, "b");
      await waitForBoots(guest, 2);
      cluster.powerOn("a");
      await waitUntilOn(scenario, "b");
      await expectUnnoticed(scenario, () => Promise.resolve());
      expect((await cluster.readGuest(guest.name)).report?.override).toBeUndefined();
    }),
  3 * waitTimeoutMs,
);

test(
  "the standby does not boot a VM that was shut down",
  () =>
    runGuestScenario({ checkpoint }, async (scenario) => {
      const { lab, cluster, guest } = scenario;
      await serveClients(scenario);
      await sendGuestCommand(lab, guest, "poweroff");
      await expectEnd(scenario);
      await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
      cluster.powerOn("b");
      await cluster.waitFor("b waits", ([view]) => view?.sides.b?.report?.state === "waiting", waitTimeoutMs);
      await sleep(planTiming().bootGraceMs + 5_000);
      const { report } = (await cluster.readGuest(guest.name)).sides.b ?? {};
      expect([report?.state, report?.content?.hasAllCommits, countBoots(guest)]).toEqual(["waiting", undefined, 1]);
    }),
  3 * waitTimeoutMs,
);
