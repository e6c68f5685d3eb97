/** The faults of a live migration that need no cluster; test/e2e/long has them with the operator and the real libvirt. */
import { describe, expect, jest, test } from "@jest/globals";
import { readOwnQemuMajor } from "../../fixtures/replication/guest-qemu.ts";
import { shareFixture } from "../../fixtures/shared-fixture.ts";
import { MIGRATION_PATIENCE_MS, type MigrationStory, tellMigration } from "../migration-story.ts";

jest.setTimeout(10 * MIGRATION_PATIENCE_MS);

type Row = readonly [point: string, strike: (story: MigrationStory) => unknown, reason: string];

const killTarget = ({ cluster }: MigrationStory) => cluster.podOf("b").end();
const replaceAgent = async (story: MigrationStory, host: "a" | "b" = "a") => {
  await story.killAgent(host);
  story.cluster.agents[host].start();
};

describe("one guest, until it has moved", () => {
  const withGuest = shareFixture<MigrationStory>(tellMigration);

  test("a guest that runs ahead at the target reaches no client, and the source resumes instead", () =>
    withGuest(async (story) => {
      const { cluster } = story;
      const { sentCount } = story.countPackets("b");
      await story.strikeAt("a", "frozen", async () => {
        // A closed port gets an answer, and only a QEMU whose guest runs takes more than a few packets.
        const { takenCount } = story.countPackets("b");
        const hasTakenMany = (): boolean => {
          cluster.lab.run("c", ["bash", "-c", `echo >/dev/udp/${cluster.guest.address}/9`]);
          return story.countPackets("b").takenCount > takenCount + 20;
        };
        await cluster.waitFor("the guest takes packets at the target", hasTakenMany, MIGRATION_PATIENCE_MS);
        expect(story.countPackets("b").sentCount).toBe(sentCount + 1); // The migrator's announcement.
        await killTarget(story);
      });
      expect(await story.readOutcome()).toMatchObject({ phase: "Stayed", reason: "TargetLost" });
    }));

  test("a guest continues at the source when the target or the source's agent dies before the record has changed", () =>
    withGuest(async (story) => {
      const untouched = await story.readLeftovers();
      const rows: readonly Row[] = [
        ...["disks", "memory", "preSwitchover", "loaded"].map((point): Row => [point, killTarget, "TargetLost"]),
        ...["disks", "memory", "loaded", "frozen"].map((point): Row => [point, replaceAgent, "Interrupted"]),
      ];
      for (const [point, strike, reason] of rows) {
        await story.strikeAt("a", point, () => strike(story));
        expect([point, await story.readOutcome()]).toMatchObject([point, { phase: "Stayed", reason }]);
        expect([point, await story.readLeftovers()]).toEqual([point, untouched]);
        await story.hear();
      }
    }));

  test("a guest that is resumed externally during the switch does not continue from the target's stale state", () =>
    withGuest(async (story) => {
      await story.strikeAt("a", "loaded", async () => {
        await expect(story.source.execute("cont", {})).rejects.toThrow("not finalized");
        await story.source.execute("migrate_cancel", {});
        await story.hear();
      });
      expect(await story.readOutcome()).toMatchObject({ phase: "Stayed", reason: "Interrupted" });
    }));

  test.each(["declared", "handedOver"])("the target continues when the source's agent dies at %s", (point) =>
    withGuest(
      async (story) => {
        const { cluster } = story;
        await story.strikeAt("a", point, () => story.killAgent("a"));
        await story.hear();
        cluster.agents.a.start();
        expect(await story.readOutcome()).toMatchObject({ phase: "Moved" });
        await cluster.waitUntilProtected("b", MIGRATION_PATIENCE_MS);
      },
      { consumes: true },
    ),
  );

  test("the target's next agent starts the guest that the record has given it", () =>
    withGuest(
      async (story) => {
        await story.strikeAt("b", "granted", () => replaceAgent(story, "b"));
        expect(await story.readOutcome()).toMatchObject({ phase: "Moved" });
        await story.cluster.waitUntilProtected("b", MIGRATION_PATIENCE_MS);
      },
      { consumes: true },
    ));
});

test("a target aborts when the migration is cancelled and its source is gone", () =>
  tellMigration(async (story) => {
    const { cluster } = story;
    await story.strikeAt("a", "loaded", () => story.killAgent("a"));
    await cluster.waitFor("the target holds", ({ b }) => b?.liveProtection?.phase === "Switch", MIGRATION_PATIENCE_MS);
    const liveProtection = { attempt: "1", sourceNode: "host-a", maxPauseMs: 300, calledOff: true };
    await cluster.patchPair({ spec: { liveProtection } });
    await cluster.waitFor("it gives up", ({ b }) => b?.liveProtection?.phase === "Stayed", MIGRATION_PATIENCE_MS);
    expect(cluster.podOf("b").isOver).toBe(true);
  }));

test("this host's QEMU keeps its guest if its emulation would miss writes, as before 9.0", () =>
  tellMigration(
    async (story) => {
      const major = await readOwnQemuMajor();
      const blocked = {
        phase: "Stayed",
        reason: "MigrationBlocked",
        message: expect.stringContaining(`QEMU ${major}.`),
      };
      await story.order();
      expect(await story.readOutcome()).toMatchObject(major < 9 ? blocked : { phase: "Moved" });
    },
    { hasOwnQemu: true },
  ));
