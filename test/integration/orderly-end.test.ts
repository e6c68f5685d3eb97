/**
 * One side is ended in order, as KubeVirt does it: QEMU is told to end, or the guest to shut down. The standby goes on as after
 * kill -9, from a moment at which nobody had asked anything of the guest.
 */
import { expect, test } from "@jest/globals";
import { createCluster } from "../lab/cluster.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../lab/load.ts";
import { placeGuest } from "../lab/placement.ts";
import { pressPowerButton } from "./guest-story.ts";

const patienceMs = 300_000;

test(
  "[qemu-terminated] a QEMU that is told to end loses its clients nothing",
  async () => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a" });
      cluster.start();
      await waitForGuest(guest, patienceMs / 4);
      const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
      await cluster.waitUntilProtected(patienceMs / 4);
      await waitForReplies(witnesses, 20, patienceMs / 4);
      const endedAtMs = await cluster.endQemu("a", guest.name);
      await cluster.waitFor("the guest runs on B", ([view]) => view?.primary === "b", patienceMs / 4);
      expect(await cluster.awaitTakeover("b", guest.name, endedAtMs, patienceMs / 4)).toBeDefined();
      await cluster.waitUntilProtected(patienceMs / 4);
      await waitForReplies(witnesses, 20, patienceMs / 4);
      const verdict = sumVerdicts(await stopWitnesses(witnesses));
      expect(verdict).toMatchObject({ survived: 2, lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
    });
  },
  patienceMs,
);

test(
  "[power-button] a power button that is pressed on a protected guest loses its clients nothing; on one that is alone it shuts the guest down",
  async () => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const options = { secondMonitor: true };
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0, options }, "a");
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a" });
      cluster.start();
      await waitForGuest(guest, patienceMs / 4);
      const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 5, stallMs: 60_000 });
      // Several times: each meets another moment of a checkpoint.
      for (const [host, other] of [
        ["a", "b"],
        ["b", "a"],
        ["a", "b"],
        ["b", "a"],
      ] as const) {
        await cluster.waitUntilProtected(patienceMs / 4);
        await waitForReplies(witnesses, 20, patienceMs / 4);
        await pressPowerButton(guest, host);
        await cluster.waitFor(`the guest runs on ${other}`, ([view]) => view?.primary === other, patienceMs / 4);
      }
      await cluster.waitUntilProtected(patienceMs / 4);
      await waitForReplies(witnesses, 20, patienceMs / 4);
      const verdict = sumVerdicts(await stopWitnesses(witnesses));
      expect(verdict).toMatchObject({ survived: 2, lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });

      await cluster.powerOff("b");
      await cluster.waitFor("the guest is alone", ([view]) => view?.sides.a?.report?.state === "alone", patienceMs / 4);
      await pressPowerButton(guest, "a");
      await cluster.waitFor(
        "the guest has shut itself down",
        ([view]) => view?.sides.a?.supervision === "ended",
        patienceMs / 4,
      );
    });
  },
  2 * patienceMs,
);
