/** The VM shuts down on A while it is protected. B is then told to start it, without an override. */
import { expect, test } from "@jest/globals";
import { readFileSync, writeFileSync } from "node:fs";
import { present } from "../../../src/lib/assert.ts";
import { requestStart } from "../../lab/agent-client.ts";
import { sendGuestCommand } from "../../lab/guest-commands.ts";
import { type PairHost, pairHosts } from "../../lab/placement.ts";
import {
  expectUnnoticed,
  runGuestScenario,
  type Scenario,
  waitForBoots,
  waitForPrimary,
  waitTimeoutMs,
  waitUntilOn,
} from "../guest-scenario.ts";

const readDisk = ({ guest }: Scenario, host: PairHost): Buffer =>
  readFileSync(present(guest.specs[host].disks[0], "a disk").path);

async function stopCleanly(scenario: Scenario): Promise<void> {
  const { lab, cluster, guest } = scenario;
  await expectUnnoticed(scenario, () => Promise.resolve());
  await sendGuestCommand(lab, guest, "poweroff");
  await cluster.waitFor(
    "both replicas have ended",
    ([view]) => pairHosts.every((host) => view?.sides[host]?.supervision === "ended"),
    waitTimeoutMs,
  );
}

async function start({ lab, guest }: Scenario, host: PairHost, route: "start" | "start-here"): Promise<void> {
  expect(await requestStart(lab.runDirectory(host), guest.name, route)).toMatchObject({ accepted: true });
}

test.each(["FaultTolerant", "HighAvailability"] as const)(
  "%s: the standby starts the VM with all its writes, and the former primary returns as its standby",
  (mode) =>
    runGuestScenario({ mode }, async (scenario) => {
      const { cluster, guest } = scenario;
      await stopCleanly(scenario);
      await cluster.powerOff("a");
      expect(readDisk(scenario, "b").equals(readDisk(scenario, "a"))).toBe(true);
      await start(scenario, "b", "start-here");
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
  "the standby refuses once the primary has run the VM again",
  () =>
    runGuestScenario({}, async (scenario) => {
      const { cluster, guest } = scenario;
      await stopCleanly(scenario);
      await start(scenario, "a", "start");
      await waitForBoots(guest, 2);
      await cluster.powerOff("a");
      await start(scenario, "b", "start-here");
      const refusal = { type: "InSync", names: ["a may have run the VM since it stopped"] } as const;
      const { primary } = await cluster.waitForProblem("b", guest.name, refusal, waitTimeoutMs);
      expect(primary).toBeUndefined();
    }),
  3 * waitTimeoutMs,
);

test(
  "[stopped-owner-emptied] the standby starts the VM after the primary has found its volume empty",
  () =>
    runGuestScenario({}, async (scenario) => {
      const { cluster, guest } = scenario;
      await stopCleanly(scenario);
      const data = readDisk(scenario, "a");
      writeFileSync(present(guest.specs.a.disks[0], "a disk").path, Buffer.alloc(data.length));
      await start(scenario, "a", "start");
      await cluster.waitForProblem(
        "a",
        guest.name,
        { type: "InSync", names: ["is Empty", "start-here"] },
        waitTimeoutMs,
      );
      expect(readDisk(scenario, "b").equals(data)).toBe(true);
      await start(scenario, "b", "start-here");
      await waitUntilOn(scenario, "b");
      await waitForBoots(guest, 2);
      await expectUnnoticed(scenario, () => Promise.resolve());
      expect((await cluster.readGuest(guest.name)).report?.override).toBeUndefined();
    }),
  3 * waitTimeoutMs,
);
