/** A guest that QEMU ends because it crashed is not taken over: at its other side it would be in the same state. */
import { test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { QmpClient } from "../../../src/platform/qemu/qmp-client.ts";
import { tellGuest } from "../../lab/guest-acts.ts";
import { secondMonitorOf } from "../../lab/guests.ts";
import { expectEnd, patienceMs, tellOfGuest } from "../guest-story.ts";

test.each([
  { what: "tells a panic device that its kernel panics", act: "panic", devices: ["panic"] },
  { what: "is powered off by its watchdog", act: "hang", devices: ["watchdog"] },
] as const)(
  "a guest that $what ends on both sides, and on none starts again",
  async ({ act, devices }) => {
    await tellOfGuest({ options: { devices } }, async (story) => {
      await tellGuest(story.lab, story.guest, act);
      await expectEnd(story);
    });
  },
  2 * patienceMs,
);

test(
  "a guest that is paused after a panic is not taken over when its QEMU is killed, as libvirt does",
  async () => {
    await tellOfGuest({ options: { devices: ["panic-pauses"], secondMonitor: true } }, async (story) => {
      const { lab, cluster, guest } = story;
      await tellGuest(lab, guest, "panic");
      const monitor = await QmpClient.connect(secondMonitorOf(guest.specs.a));
      while ((await monitor.execute("query-status", {})).status !== "guest-panicked") {
        await sleep(100);
      }
      monitor.close();
      await cluster.endQemu("a", guest.name);
      await expectEnd(story);
    });
  },
  2 * patienceMs,
);
