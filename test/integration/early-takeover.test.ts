/** The primary dies while its guest still boots: the boot continues on the other host. */
import { expect, test } from "@jest/globals";
import { createCluster } from "../lab/cluster.ts";
import { resumeBoot } from "../lab/guest-commands.ts";
import { isReadyOn, waitForGuest } from "../lab/guest-health.ts";
import { withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { isFlawless, startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../lab/load.ts";
import { placeGuest } from "../lab/placement.ts";

const waitTimeoutMs = 300_000;

test(
  "[failover-during-boot] a guest that is taken over while it boots comes up on the other host",
  async () => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const options = { bootStops: true } as const;
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0, options }, "a");
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a" });
      cluster.start();
      await cluster.waitUntilProtected(waitTimeoutMs / 4);
      const killedAtMs = await cluster.killQemu("a", guest.name);
      expect(isReadyOn(guest, "a")).toBe(false);

      await cluster.waitFor("the guest runs on B", ([view]) => view?.primary === "b", waitTimeoutMs / 4);
      await resumeBoot(lab, guest, waitTimeoutMs / 4);
      await waitForGuest(guest, waitTimeoutMs / 4);
      expect(isReadyOn(guest, "b")).toBe(true);
      // It was taken over, not started a second time.
      expect(await cluster.awaitTakeover("b", guest.name, killedAtMs, waitTimeoutMs / 4)).toBeDefined();
      const boots = cluster.transitions.b.all.filter(({ to }) => to === "booting");
      expect(boots).toEqual([]);

      const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
      await cluster.waitUntilProtected(waitTimeoutMs / 4);
      await waitForReplies(witnesses, 20, waitTimeoutMs / 4);
      const verdict = sumVerdicts(await stopWitnesses(witnesses));
      expect(verdict).toMatchObject({ survived: 2, lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
      expect(isFlawless(verdict)).toBe(true);
    });
  },
  waitTimeoutMs,
);
