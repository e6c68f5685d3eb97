/** Ownership of a pause: only a user resumes a user's pause, and only the engine resumes its own. */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { expectUnnoticed, waitTimeoutMs, runGuestScenario, withMonitor } from "./guest-scenario.ts";

const guest = { options: { secondMonitor: true }, mode: "HighAvailability" } as const;

test(
  "a user's pause is reported and ended by the user; a guest whose other side may boot cannot be resumed",
  () =>
    runGuestScenario(guest, async (scenario) => {
      const { cluster } = scenario;
      const waitForGuestState = (expected: string | undefined): Promise<unknown> =>
        cluster.waitFor(
          `its state is ${String(expected)}`,
          ([view]) => view?.report?.guestState === expected,
          waitTimeoutMs,
        );
      await expectUnnoticed(scenario, async () => {
        await withMonitor(scenario, "a", async (monitor) => {
          await monitor.execute("stop", {});
          await waitForGuestState("Paused");
          expect((await monitor.execute("query-status", {})).status).toBe("paused");
          await monitor.execute("cont", {});
          await waitForGuestState(undefined);
        });
      });

      await cluster.quorum.stop("SIGKILL");
      await cluster.powerOff("b");
      await cluster.waitFor(
        "the guest waits for the quorum",
        ([view]) => view?.sides.a?.report?.state === "arbitrating",
        waitTimeoutMs,
      );
      await withMonitor(scenario, "a", async (monitor) => {
        for (let round = 0; round < 5; round++) {
          await monitor.execute("cont", {}); // As KubeVirt does with each guest that it finds paused.
          while ((await monitor.execute("query-status", {})).status !== "paused") {
            await sleep(20);
          }
        }
      });
      cluster.startQuorum();
      await cluster.waitFor("it continues alone", ([view]) => view?.sides.a?.report?.state === "alone", waitTimeoutMs);
      await withMonitor(scenario, "a", async (monitor) => {
        expect((await monitor.execute("query-status", {})).running).toBe(true);
      });
    }),
  2 * waitTimeoutMs,
);
