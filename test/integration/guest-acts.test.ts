/** Guest-initiated events under protection: reboot, kernel panic and power-off. */
import { expect, test } from "@jest/globals";
import { tellGuest } from "../lab/guest-acts.ts";
import { countBoots, expectEnd, expectUnnoticed, patienceMs, waitForBoots, waitUntilOn } from "./guest-story.ts";
import { sharePair } from "./shared-pair.ts";

const withPair = sharePair({ options: { display: true } });

test(
  "a guest that reboots, or whose kernel panics and resets it, stays protected on its side; it reboots where it was taken over, too",
  async () => {
    await withPair(async (story) => {
      const { lab, cluster, guest, primary, standby } = story;
      for (const [index, act] of (["reboot", "panic"] as const).entries()) {
        await tellGuest(lab, guest, act);
        await waitForBoots(guest, index + 2);
        expect((await cluster.readGuest(guest.name)).primary).toBe(primary);
        await cluster.waitUntilProtected(patienceMs);
      }
      await expectUnnoticed(story, async () => {
        await cluster.killQemu(primary, guest.name);
        await waitUntilOn(story, standby);
      });
      expect(countBoots(guest)).toBe(3);
      await tellGuest(lab, guest, "reboot");
      await waitForBoots(guest, 4);
      const [view] = await cluster.waitUntilProtected(patienceMs);
      expect(view?.primary).toBe(standby);
    });
  },
  4 * patienceMs,
);

test(
  "a guest that powers off stops on both sides and is not restarted",
  async () => {
    await withPair(
      async (story) => {
        const bootsCount = countBoots(story.guest);
        await tellGuest(story.lab, story.guest, "poweroff");
        await expectEnd(story, bootsCount);
      },
      { consumes: true },
    );
  },
  2 * patienceMs,
);
