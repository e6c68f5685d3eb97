/** The faults of a live migration that need no cluster; test/e2e/long has them with the operator and the real libvirt. */
import { describe, expect, jest, test } from "@jest/globals";
import { readHostQemuMajor } from "../../fixtures/replication/guest-qemu.ts";
import { shareFixture } from "../../fixtures/shared-fixture.ts";
import { MIGRATION_TIMEOUT_MS, type MigrationScenario, runMigrationScenario } from "../migration-scenario.ts";

jest.setTimeout(10 * MIGRATION_TIMEOUT_MS);

type Row = readonly [point: string, inject: (scenario: MigrationScenario) => unknown, reason: string];

const killTarget = ({ cluster }: MigrationScenario) => cluster.podOf("b").end();
const replaceAgent = async (scenario: MigrationScenario, host: "a" | "b" = "a") => {
  await scenario.killAgent(host);
  scenario.cluster.agents[host].start();
};

describe("one guest, until it has moved", () => {
  const withGuest = shareFixture<MigrationScenario>(runMigrationScenario);

  test("[live-target-qemu-frozen] a guest that runs ahead at the target reaches no client, and the source resumes instead", () =>
    withGuest(async (scenario) => {
      const { cluster } = scenario;
      const { sentCount } = scenario.countPackets("b");
      await scenario.injectAt("a", "frozen", async () => {
        // A closed port gets an answer, and only a QEMU whose guest runs takes more than a few packets.
        const { receivedCount } = scenario.countPackets("b");
        const hasTakenMany = (): boolean => {
          cluster.lab.run("c", ["bash", "-c", `echo >/dev/udp/${cluster.guest.address}/9`]);
          return scenario.countPackets("b").receivedCount > receivedCount + 20;
        };
        await cluster.waitFor("the guest takes packets at the target", hasTakenMany, MIGRATION_TIMEOUT_MS);
        expect(scenario.countPackets("b").sentCount).toBe(sentCount + 1); // The migrator's announcement.
        await killTarget(scenario);
      });
      expect(await scenario.readOutcome()).toMatchObject({ phase: "Stayed", reason: "TargetLost" });
    }));

  test("[live-early-kills] a guest continues at the source when the target or the source's agent dies before the record has changed", () =>
    withGuest(async (scenario) => {
      const untouched = await scenario.readLeftovers();
      const rows: readonly Row[] = [
        ...["disks", "memory", "preSwitchover", "loaded"].map((point): Row => [point, killTarget, "TargetLost"]),
        ...["disks", "memory", "loaded", "frozen"].map((point): Row => [point, replaceAgent, "Interrupted"]),
      ];
      for (const [point, inject, reason] of rows) {
        await scenario.injectAt("a", point, () => inject(scenario));
        expect([point, await scenario.readOutcome()]).toMatchObject([point, { phase: "Stayed", reason }]);
        expect([point, await scenario.readLeftovers()]).toEqual([point, untouched]);
        await scenario.waitForReplies();
      }
    }));

  test("a guest that is resumed externally during the switch does not continue from the target's stale state", () =>
    withGuest(async (scenario) => {
      await scenario.injectAt("a", "loaded", async () => {
        await expect(scenario.source.execute("cont", {})).rejects.toThrow("not finalized");
        await scenario.source.execute("migrate_cancel", {});
        await scenario.waitForReplies();
      });
      expect(await scenario.readOutcome()).toMatchObject({ phase: "Stayed", reason: "Interrupted" });
    }));

  test.each(["declared", "handedOver"])(
    "[live-source-agent-late] the target continues when the source's agent dies at %s",
    (point) =>
      withGuest(
        async (scenario) => {
          const { cluster } = scenario;
          await scenario.injectAt("a", point, () => scenario.killAgent("a"));
          await scenario.waitForReplies();
          cluster.agents.a.start();
          expect(await scenario.readOutcome()).toMatchObject({ phase: "Moved" });
          await cluster.waitUntilProtected("b", MIGRATION_TIMEOUT_MS);
        },
        { consumes: true },
      ),
  );

  test("[live-target-agent] the target's next agent starts the guest that the record has given it", () =>
    withGuest(
      async (scenario) => {
        await scenario.injectAt("b", "granted", () => replaceAgent(scenario, "b"));
        expect(await scenario.readOutcome()).toMatchObject({ phase: "Moved" });
        await scenario.cluster.waitUntilProtected("b", MIGRATION_TIMEOUT_MS);
      },
      { consumes: true },
    ));
});

test("[live-guard] a source whose agent is gone resumes, and its target aborts when the migration is cancelled", () =>
  runMigrationScenario(async (scenario) => {
    const { cluster } = scenario;
    await scenario.injectAt("a", "loaded", () => scenario.killAgent("a"));
    await scenario.waitForReplies();
    await cluster.waitFor("the target holds", ({ b }) => b?.liveProtection?.phase === "Switch", MIGRATION_TIMEOUT_MS);
    const liveProtection = { attempt: "1", sourceNode: "host-a", maxPauseMs: 300, calledOff: true };
    await cluster.patchPair({ spec: { liveProtection } });
    await cluster.waitFor("it aborts", ({ b }) => b?.liveProtection?.phase === "Stayed", MIGRATION_TIMEOUT_MS);
    expect(cluster.podOf("b").hasExited).toBe(true);
  }));

test("this host's QEMU keeps its guest if its emulation would miss writes, as before 9.0", () =>
  runMigrationScenario(
    async (scenario) => {
      const major = await readHostQemuMajor();
      const blocked = {
        phase: "Stayed",
        reason: "MigrationBlocked",
        message: expect.stringContaining(`QEMU ${major}.`),
      };
      await scenario.requestAttempt();
      expect(await scenario.readOutcome()).toMatchObject(major < 9 ? blocked : { phase: "Moved" });
    },
    { hasOwnQemu: true },
  ));
