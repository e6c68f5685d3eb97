/** Ownership of a pause: only a user resumes a user's pause, and only the engine resumes its own. */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { expectUnnoticed, patienceMs, tellOfGuest, withMonitor } from "./guest-story.ts";

const guest = { options: { secondMonitor: true }, mode: "HighAvailability" } as const;

test(
  "a user's pause is reported and ended by the user; a guest whose other side may boot cannot be resumed",
  () =>
    tellOfGuest(guest, async (story) => {
      const { cluster } = story;
      const waitForGuestState = (wanted: string | undefined): Promise<unknown> =>
        cluster.waitFor(`its state is ${String(wanted)}`, ([view]) => view?.report?.guestState === wanted, patienceMs);
      await expectUnnoticed(story, async () => {
        await withMonitor(story, "a", async (monitor) => {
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
        patienceMs,
      );
      await withMonitor(story, "a", async (monitor) => {
        for (let round = 0; round < 5; round++) {
          await monitor.execute("cont", {}); // As KubeVirt does with each guest that it finds paused.
          while ((await monitor.execute("query-status", {})).status !== "paused") {
            await sleep(20);
          }
        }
      });
      cluster.startQuorum();
      await cluster.waitFor("it goes on alone", ([view]) => view?.sides.a?.report?.state === "alone", patienceMs);
      await withMonitor(story, "a", async (monitor) => {
        expect((await monitor.execute("query-status", {})).running).toBe(true);
      });
    }),
  2 * patienceMs,
);
