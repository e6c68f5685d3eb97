/** A guest that QEMU ends because it crashed is not taken over: at its other side it would be in the same state. */
import { test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { QmpClient } from "../../../src/platform/qemu/qmp-client.ts";
import { sendGuestCommand } from "../../lab/guest-commands.ts";
import { secondMonitorOf } from "../../lab/guests.ts";
import { expectEnd, waitTimeoutMs, runGuestScenario } from "../guest-scenario.ts";

test.each([
  { what: "tells a panic device that its kernel panics", act: "panic", devices: ["panic"] },
  { what: "is powered off by its watchdog", act: "hang", devices: ["watchdog"] },
] as const)(
  "a guest that $what ends on both sides, and on none starts again",
  async ({ act, devices }) => {
    await runGuestScenario({ options: { devices } }, async (scenario) => {
      await sendGuestCommand(scenario.lab, scenario.guest, act);
      await expectEnd(scenario);
    });
  },
  2 * waitTimeoutMs,
);

test(
  "a guest that is paused after a panic is not taken over when its QEMU is killed, as libvirt does",
  async () => {
    await runGuestScenario({ options: { devices: ["panic-pauses"], secondMonitor: true } }, async (scenario) => {
      const { lab, cluster, guest } = scenario;
      await sendGuestCommand(lab, guest, "panic");
      const monitor = await QmpClient.connect(secondMonitorOf(guest.specs.a));
      while ((await monitor.execute("query-status", {})).status !== "guest-panicked") {
        await sleep(100);
      }
      monitor.close();
      await cluster.terminateQemu("a", guest.name);
      await expectEnd(scenario);
    });
  },
  2 * waitTimeoutMs,
);
