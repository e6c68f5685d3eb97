/** A failover on the newest QEMU that the shim knows, with a comparison of the whole memory before and after it. */
import { expect, test } from "@jest/globals";
import { provideDebianQemu } from "../fixtures/replication/guest-qemu.ts";
import { waitForShimCheckpoints } from "../lab/checkpoint-path.ts";
import { compareMemory } from "../lab/memory-comparison.ts";
import { runInGuest, runWithClients, type Scenario, waitTimeoutMs, waitUntilOnB } from "./guest-scenario.ts";

const { binary: qemu } = await provideDebianQemu(11);

async function expectSameMemory({ cluster, guest }: Scenario): Promise<void> {
  await waitForShimCheckpoints(cluster, guest.name, waitTimeoutMs);
  const { bytes, differing } = await compareMemory(cluster, guest.name);
  expect(differing).toEqual([]);
  expect(bytes).toBeGreaterThanOrEqual(guest.specs.a.options.memoryMiB * 2 ** 20);
  expect((await cluster.readGuest(guest.name)).report?.trackersPassedOver).toEqual([]);
}

test(
  "a failover on QEMU 11 loses no memory and no reply, and no shortcut is inactive",
  async () => {
    await runWithClients({ qemu, options: { vcpuCount: 2, secondMonitor: true } }, async (scenario) => {
      const remembered = await runInGuest(scenario, "remember");
      await expectSameMemory(scenario);
      await scenario.cluster.killQemu("a", scenario.guest.name);
      await waitUntilOnB(scenario);
      expect(await runInGuest(scenario, "recall")).toBe(remembered);
      await expectSameMemory(scenario);
    });
  },
  waitTimeoutMs,
);
