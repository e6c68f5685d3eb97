/**
 * Tests that real agents migrate a KVM guest with vhost-net, as KubeVirt starts it, into a QEMU without vhost. libvirt
 * and the API server are fakes.
 */
import { expect, test } from "@jest/globals";
import { readdirSync, readFileSync } from "node:fs";
import { present } from "../../src/lib/assert.ts";
import { findVhostDevice, usesKvm } from "../../src/platform/memory/shim.ts";
import { findMemories } from "../integration/migrated-memory.ts";
import { MIGRATION_PATIENCE_MS, type MigrationStory, tellMigration } from "../integration/migration-story.ts";
import { startPlayedPlane } from "./played-plane.ts";

/** KVM rewrites the boot time in guest memory when QEMU loads the guest. */
const WALL_CLOCK_BYTES = 12;
const options = { vhost: true, vcpuCount: 2, nicQueuesCount: 2, memoryMiB: 128 };

const listThreadNames = (pid: number): readonly string[] =>
  readdirSync(`/proc/${pid}/task`).map((tid) => readFileSync(`/proc/${pid}/task/${tid}/comm`, "utf8").trim());

/** QEMU falls back to user-space virtio if vhost does not start. */
async function isVhostStarted(story: MigrationStory): Promise<boolean | undefined> {
  const path = present(/^(\S+) \[virtio-net\]/m.exec(await story.askSource("info virtio"))?.[1], "the card");
  return (await story.source.execute("x-query-virtio-status", { path }))["vhost-started"];
}

async function giveSwitchUp(story: MigrationStory): Promise<void> {
  const untouched = await story.readLeftovers();
  await story.strikeAt("b", "granted", () => story.cluster.podOf("b").end());
  expect(await story.readOutcome()).toMatchObject({ phase: "Stayed", reason: "TargetLost" });
  expect(await story.readLeftovers()).toEqual(untouched);
  expect(await isVhostStarted(story)).toBe(true);
  await story.hear();
}

async function moveGuest(story: MigrationStory): Promise<void> {
  const { cluster } = story;
  const source = cluster.podOf("a").pid;
  const memories = await findMemories(story);
  let sentCount = 0;
  await story.strikeAt("b", "received", async () => {
    await story.waitUntilFrozen();
    sentCount = story.countPackets("a").sentCount;
    // Since Linux 6.4 the workers of vhost, one for each pair of queues, are threads of QEMU.
    expect(listThreadNames(source).filter((name) => name === `vhost-${source}`)).toHaveLength(options.nicQueuesCount);
    // QEMU learns of vhost's writes to guest memory only from vhost's dirty log.
    expect(memories.measureDifference()).toBeLessThanOrEqual(WALL_CLOCK_BYTES);
  });
  expect(await story.readOutcome()).toMatchObject({ phase: "Moved" });
  await story.hear();
  expect(sentCount).toBeGreaterThan(0);
  expect(story.countPackets("a").sentCount).toBe(sentCount);
}

test(
  "a guest keeps vhost after a failed cutover, is protected without it on retry, and survives the loss of its new node",
  () =>
    tellMigration(
      async (story) => {
        const { cluster } = story;
        expect(usesKvm(cluster.podOf("a").pid)).toBe(true);
        expect(await isVhostStarted(story)).toBe(true);

        await giveSwitchUp(story);
        await moveGuest(story);
        const { pid } = cluster.podOf("b");
        expect([usesKvm(pid), findVhostDevice(pid)]).toEqual([true, undefined]);

        await cluster.waitUntilProtected("b", MIGRATION_PATIENCE_MS);
        await story.hear();
        await cluster.podOf("b").end();
        await cluster.waitFor("the guest runs on A", ({ a }) => a?.role === "primary", MIGRATION_PATIENCE_MS);
        expect(cluster.shapes.filter((shape) => shape.startsWith("primary"))).toEqual([]);
      },
      { options, startPlane: startPlayedPlane },
    ),
  2 * MIGRATION_PATIENCE_MS,
);
