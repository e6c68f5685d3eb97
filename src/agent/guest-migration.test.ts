import { afterEach, expect, jest, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { EngineConfig } from "../replication/core/assignment.ts";
import type { MigrationSpec } from "../replication/core/migration-spec.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { GuestMigration } from "./guest-migration.ts";

/** Responds to an override with a report of all messages received so far. */
const MIGRATOR = `const received = [];
process.on("message", ({ tag }) => tag === "force"
  ? process.send({ tag: "report", report: { attempt: "1", phase: "Waiting", message: received.join(" ") } })
  : received.push(tag));`;

let directory: string;
let migration: GuestMigration;

afterEach(async () => {
  await migration.stop(0);
  rmSync(directory, { recursive: true });
});

test.each([
  { role: "source", isCalledOff: true, received: "configure" },
  { role: "source", isCalledOff: false, received: "configure callOff" },
  { role: "target", isCalledOff: true, received: "configure callOff" },
] as const)(
  "a $role is notified of a cancellation once (before its start: $isCalledOff)",
  async ({ role, isCalledOff, received }) => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-migration-"));
    const migratorPath = join(directory, "migrator.cjs");
    writeFileSync(migratorPath, MIGRATOR);
    const reported: PromiseWithResolvers<void> = Promise.withResolvers();
    const findSource = jest.fn(() => undefined);
    const launcherPods = ["uid-1"];
    migration = new GuestMigration({
      migratorPath,
      findSource,
      program: { path: migratorPath, cacheDirectory: directory, logLevel: "error" },
      supply: { provide: () => undefined, cancel: () => undefined },
      runDirectory: directory,
      config: () => ({ checkpoint: {}, disks: [], launcherPods }) as unknown as EngineConfig,
      log: silentLog,
      onChanged: reported.resolve,
    });
    const instance = { namespace: "shop", name: "web" };
    const order: MigrationSpec = { attempt: "1", role, instance, maxPauseMs: 300, isCalledOff, hasMoved: false };
    migration.reconcile(order);
    migration.reconcile({ ...order, isCalledOff: true });
    migration.force({} as Parameters<GuestMigration["force"]>[0]);
    await reported.promise;
    expect(migration.readReport(order)?.message).toBe(received);
    // Without the uids, any pod of the namespace could be taken for the source.
    expect(findSource.mock.calls).toEqual(role === "source" ? [[instance, launcherPods]] : []);
  },
);
