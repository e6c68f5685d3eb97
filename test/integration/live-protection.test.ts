/** Real agents and QEMUs migrate a guest from an ordinary pod into Twinrun's shape. The operator and libvirt are fakes. */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { present } from "../../src/lib/assert.ts";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import { findMemories } from "./migrated-memory.ts";
import { MIGRATION_TIMEOUT_MS, runMigrationScenario } from "./migration-scenario.ts";

const remedy = findRemedy(["etcd", "kube-apiserver"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED test/integration/live-protection.test.ts: ${remedy}\n`);
}

(remedy === undefined ? test : test.skip)(
  "a guest that runs outlives two broken switches as it was, is protected in the third, and survives its new node",
  () =>
    runMigrationScenario(async (scenario) => {
      const { cluster } = scenario;
      const untouched = await scenario.readLeftovers();

      // Only the guard can resume the guest, because the agent stays down.
      await scenario.injectAt("a", "preSwitchover", () => scenario.killAgent("a"));
      await scenario.waitForReplies();
      cluster.agents.a.start();
      expect(await scenario.readOutcome()).toMatchObject({ phase: "Stayed", reason: "Interrupted" });
      expect(await scenario.readLeftovers()).toEqual(untouched);

      // The record names the target already, which has to hand it back.
      await scenario.injectAt("b", "granted", () => cluster.podOf("b").end());
      expect(await scenario.readOutcome()).toMatchObject({ phase: "Stayed", reason: "TargetLost" });
      expect(await scenario.readLeftovers()).toEqual(untouched);

      const memories = await findMemories(scenario);
      await scenario.injectAt("b", "received", () => {
        expect(memories.measureDifference()).toBe(0);
      });
      expect(await scenario.readOutcome()).toMatchObject({ phase: "Moved", pauseMs: expect.any(Number) });
      await cluster.waitUntilProtected("b", MIGRATION_TIMEOUT_MS);
      expect(cluster.shapes.filter((shape) => shape.startsWith("primary"))).toEqual([]);
      await scenario.waitForReplies();
      await cluster.podOf("b").end();
    }),
  5 * MIGRATION_TIMEOUT_MS,
);

const firmware = { code: "/usr/share/OVMF/OVMF_CODE_4M.fd", variables: "/usr/share/OVMF/OVMF_VARS_4M.fd" };

(remedy === undefined ? test : test.skip)(
  "the target stores the UEFI variables before it can become the owner",
  () =>
    runMigrationScenario(
      async (scenario) => {
        const { a, b } = scenario.cluster.guest.specs;
        const read = ({ options }: typeof a): Buffer => readFileSync(present(options.firmware, "firmware").variables);
        expect(read(b).equals(read(a))).toBe(false);
        await scenario.injectAt("b", "received", () => {
          expect(read(b).equals(read(a))).toBe(true);
        });
        expect(await scenario.readOutcome()).toMatchObject({ phase: "Moved" });
      },
      { firmware },
    ),
  5 * MIGRATION_TIMEOUT_MS,
);
