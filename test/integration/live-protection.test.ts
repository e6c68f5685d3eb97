/** Real agents and QEMUs migrate a guest from an ordinary pod into Twinrun's shape. The operator and libvirt are fakes. */
import { expect, test } from "@jest/globals";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import { findMemories } from "./migrated-memory.ts";
import { MIGRATION_PATIENCE_MS, tellMigration } from "./migration-story.ts";

const remedy = findRemedy(["etcd", "kube-apiserver"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED test/integration/live-protection.test.ts: ${remedy}\n`);
}

(remedy === undefined ? test : test.skip)(
  "a guest that runs outlives two broken switches as it was, is protected in the third, and survives its new node",
  () =>
    tellMigration(async (story) => {
      const { cluster } = story;
      const untouched = await story.readLeftovers();

      // Only the guard can resume the guest, because the agent stays down.
      await story.strikeAt("a", "preSwitchover", () => story.killAgent("a"));
      await story.hear();
      cluster.agents.a.start();
      expect(await story.readOutcome()).toMatchObject({ phase: "Stayed", reason: "Interrupted" });
      expect(await story.readLeftovers()).toEqual(untouched);

      // The record names the target already, which has to hand it back.
      await story.strikeAt("b", "granted", () => cluster.podOf("b").end());
      expect(await story.readOutcome()).toMatchObject({ phase: "Stayed", reason: "TargetLost" });
      expect(await story.readLeftovers()).toEqual(untouched);

      const memories = await findMemories(story);
      await story.strikeAt("b", "received", () => {
        expect(memories.measureDifference()).toBe(0);
      });
      expect(await story.readOutcome()).toMatchObject({ phase: "Moved", pauseMs: expect.any(Number) });
      await cluster.waitUntilProtected("b", MIGRATION_PATIENCE_MS);
      expect(cluster.shapes.filter((shape) => shape.startsWith("primary"))).toEqual([]);
      await story.hear();
      await cluster.podOf("b").end();
    }),
  5 * MIGRATION_PATIENCE_MS,
);
