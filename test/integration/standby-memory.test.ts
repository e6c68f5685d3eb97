/** Byte-for-byte comparison of the standby's memory, before and after a takeover. */
import { expect, test } from "@jest/globals";
import { compareMemory } from "../lab/memory-comparison.ts";
import { ask, patienceMs, type Story, tellToClients, waitUntilOnB } from "./guest-story.ts";

async function expectSameMemory({ cluster, guest }: Story): Promise<void> {
  const { bytes, differing } = await compareMemory(cluster, guest.name);
  expect(differing).toEqual([]);
  expect(bytes).toBeGreaterThanOrEqual(guest.specs.a.options.memoryMiB * 2 ** 20);
}

test(
  "the standby's memory is the primary's, and the guest resumes with all of it",
  async () => {
    await tellToClients({ options: { vcpuCount: 2, secondMonitor: true } }, async (story) => {
      const remembered = await ask(story, "remember");
      await expectSameMemory(story);
      await story.cluster.killQemu("a", story.guest.name);
      await waitUntilOnB(story);
      expect(await ask(story, "recall")).toBe(remembered);
      await expectSameMemory(story);
    });
  },
  patienceMs,
);
