/**
 * Quorum outages. Without a quorum at the start the owner is unknown, so the guest does not run until the quorum
 * responds. During a later outage the pair keeps running. No switchover happens, because it could not be confirmed, and
 * a mode change or full copy waits for the quorum.
 */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { createCluster } from "../lab/cluster.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { isFlawless, startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../lab/load.ts";
import { pairHosts, placeGuest } from "../lab/placement.ts";
import { readResyncs } from "../lab/resyncs.ts";

const waitTimeoutMs = 300_000;

test(
  "[quorum-late] without a quorum the guest waits, and with the quorum it starts once and is protected; without it again it continues where it is",
  async () => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a" });
      pairHosts.forEach((host) => {
        cluster.startAgent(host);
      });
      const problem = { type: "QuorumReachable", reason: "Unreachable", names: ["10.77.3.3", "7400"] } as const;
      for (const host of pairHosts) {
        await cluster.waitForProblem(host, guest.name, problem, waitTimeoutMs / 4);
      }
      await sleep(3000);
      const waiting = await cluster.readGuest(guest.name);
      for (const host of pairHosts) {
        expect(waiting.sides[host]).toMatchObject({
          qemu: null,
          engineRestartsCount: 0,
          report: { state: "starting" },
        });
      }

      cluster.startQuorum();
      await waitForGuest(guest, waitTimeoutMs / 4);
      const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
      const [view] = await cluster.waitUntilProtected(waitTimeoutMs / 4);
      expect(view).toMatchObject({ primary: "a" });
      await waitForReplies(witnesses, 20, waitTimeoutMs / 4);

      await cluster.quorum.stop("SIGKILL");
      await cluster.waitForProblem("a", guest.name, problem, waitTimeoutMs / 4);
      expect(await cluster.switchOver("a", guest.name)).toMatchObject({
        accepted: false,
        message: expect.stringMatching(/10\.77\.3\.3.*7400/),
      });
      const before = readResyncs(lab, "a").length;
      cluster.reassign(guest.name, { checkpoint: {}, fullResync: "once" });
      cluster.setMode("HighAvailability", guest.name);
      await sleep(4000); // A guest whose output is buffered for two seconds is paused.
      expect(await cluster.readGuest(guest.name)).toMatchObject({ sides: { a: { report: { state: "protected" } } } });
      await waitForReplies(witnesses, 20, waitTimeoutMs / 4);
      cluster.startQuorum();
      await cluster.waitFor("all is copied", () => readResyncs(lab, "a").length > before, waitTimeoutMs / 4);
      cluster.setMode("FaultTolerant", guest.name);
      await cluster.waitFor(
        "the quorum is seen again, and the guest can be moved",
        ([now]) => now?.report?.conditions.every(({ status }) => status !== "False") === true,
        waitTimeoutMs / 4,
      );
      expect((await cluster.switchOver("a", guest.name)).accepted).toBe(true);
      await cluster.waitFor("the guest runs on B", ([now]) => now?.primary === "b", waitTimeoutMs / 4);
      await waitForReplies(witnesses, 20, waitTimeoutMs / 4);

      const verdict = sumVerdicts(await stopWitnesses(witnesses));
      expect(verdict).toMatchObject({ survived: 2, lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
      expect(isFlawless(verdict)).toBe(true);
    });
  },
  waitTimeoutMs,
);
