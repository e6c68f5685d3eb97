/**
 * Real agents migrate a guest on KVM whose network card the kernel serves (vhost-net), as KubeVirt starts one, into a QEMU
 * that serves the card itself. libvirt and the API server are played.
 */
import { expect, test } from "@jest/globals";
import { closeSync, openSync, readdirSync, readFileSync, readSync } from "node:fs";
import { splitStat } from "../../src/agent/linux-process.ts";
import { present } from "../../src/lib/assert.ts";
import { PAGE_BYTES } from "../../src/memory/ram-blocks.ts";
import { findVhostDevice, usesKvm } from "../../src/memory/shim.ts";
import { MIGRATION_PATIENCE_MS, type MigrationStory, tellMigration } from "../integration/migration-story.ts";
import { startPlayedPlane } from "./played-plane.ts";

const MIB = 2 ** 20;
/** When QEMU loads a guest, KVM writes the time of its boot into the guest's memory anew. */
const WALL_CLOCK_BYTES = 12;
const options = { vhost: true, vcpuCount: 2, nicQueuesCount: 2, memoryMiB: 128 };

type Thread = { readonly name: string; readonly state: string | undefined };

const listThreads = (pid: number): readonly Thread[] =>
  readdirSync(`/proc/${pid}/task`).map((tid) => ({
    name: readFileSync(`/proc/${pid}/task/${tid}/comm`, "utf8").trim(),
    state: splitStat(readFileSync(`/proc/${pid}/task/${tid}/stat`, "utf8"))[0],
  }));

const askSource = ({ source }: MigrationStory, line: string): Promise<string> =>
  source.execute("human-monitor-command", { "command-line": line });

/** QEMU falls back on serving the card itself if vhost does not start. */
async function isVhostStarted(story: MigrationStory): Promise<boolean | undefined> {
  const path = present(/^(\S+) \[virtio-net\]/m.exec(await askSource(story, "info virtio"))?.[1], "the card");
  return (await story.source.execute("x-query-virtio-status", { path }))["vhost-started"];
}

/** How many packets the guest has ever sent on host A. */
function countSentOnA({ cluster: { lab, guest } }: MigrationStory): number {
  const { tap } = present(guest.specs.a.nics[0], "a card");
  return Number(lab.run("a", ["cat", `/sys/class/net/${tap}/statistics/rx_packets`]));
}

/** The first MiB of a guest has holes, so QEMU is asked for the second one. */
async function findSourceMemory(story: MigrationStory): Promise<number> {
  const said = await askSource(story, `gpa2hva ${MIB}`);
  return Number(present(/ is (0x[0-9a-f]+)/.exec(said)?.[1], `an address in ${said}`)) - MIB;
}

function findTargetMemory(pid: number): number {
  const maps = readFileSync(`/proc/${pid}/maps`, "utf8");
  return Number(`0x${present(/^([0-9a-f]+)-.*memfd:memory-backend-memfd/m.exec(maps)?.[1], "the guest's memfd")}`);
}

function readMemory(pid: number, address: number): Buffer {
  const bytes = Buffer.alloc(options.memoryMiB * MIB);
  const file = openSync(`/proc/${pid}/mem`, "r");
  try {
    expect(readSync(file, bytes, 0, bytes.length, address)).toBe(bytes.length);
    return bytes;
  } finally {
    closeSync(file);
  }
}

/** How many bytes lie between the first and the last one that differ, both included. */
function measureDifference(one: Buffer, other: Buffer): number {
  const pageOf = (bytes: Buffer, at: number): Buffer => bytes.subarray(at, at + PAGE_BYTES);
  const differing = Array.from({ length: one.length / PAGE_BYTES }, (_, page) => page * PAGE_BYTES)
    .filter((at) => !pageOf(one, at).equals(pageOf(other, at)))
    .flatMap((at) => Array.from({ length: PAGE_BYTES }, (_, byte) => at + byte))
    .filter((at) => one[at] !== other[at]);
  return (differing.at(-1) ?? -1) - (differing[0] ?? 0) + 1;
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
  const address = await findSourceMemory(story);
  let sentCount = 0;
  // The source is frozen here, and the target has all of the guest and has not run it.
  await story.strikeAt("b", "granted", () => {
    sentCount = countSentOnA(story);
    // Since Linux 6.4 the workers of vhost, one for each pair of queues, are threads of QEMU.
    const threads = listThreads(source);
    expect(threads.filter(({ name }) => name === `vhost-${source}`)).toHaveLength(options.nicQueuesCount);
    expect(threads.filter(({ state }) => state !== "T")).toEqual([]);
    // What vhost writes into the guest's memory is known to QEMU only by vhost's own log.
    const target = cluster.podOf("b").pid;
    const [here, there] = [readMemory(source, address), readMemory(target, findTargetMemory(target))];
    expect(measureDifference(here, there)).toBeLessThanOrEqual(WALL_CLOCK_BYTES);
  });
  expect(await story.readOutcome()).toMatchObject({ phase: "Moved" });
  await story.hear();
  expect(sentCount).toBeGreaterThan(0);
  expect(countSentOnA(story)).toBe(sentCount);
}

test(
  "a guest with vhost goes on with it after a broken switch, is protected without it in the next, and survives its new node",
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
