/**
 * Migration journal (migration.json in a guest's run directory). Each stage is written before its step, so the next
 * migrator knows what it may have to undo, and the agent knows whether an engine may start.
 */
import { join } from "node:path";
import type { MigrationSpec, MigrationQemu, MigrationReport } from "../../replication/core/migration-spec.ts";
import type { TargetStage } from "../core/switch/target.ts";
import { readBootId } from "../../platform/linux/linux-process.ts";
import { readStateFile, writeStateFile } from "../../platform/linux/state-file.ts";

/** `disks`: QEMU may have mirrors. `memory`: it may migrate. `frozen`: it may be stopped by a signal. */
export type SourceStage = "none" | "disks" | "memory" | "frozen";

export type MigrationJournal = {
  readonly order: MigrationSpec;
  readonly stage: SourceStage | TargetStage;
  /** The QEMU that the stage is about. */
  readonly qemu: MigrationQemu | null;
  /** Set when the attempt is over on this side. */
  readonly outcome?: MigrationReport | undefined;
};

const VERSION = 1;

const pathOf = (runDirectory: string): string => join(runDirectory, "migration.json");

/** Throws if it cannot be written: the step that it announces must not be taken then. */
export function writeMigrationJournal(runDirectory: string, journal: MigrationJournal): void {
  writeStateFile(pathOf(runDirectory), { version: VERSION, bootId: readBootId(), ...journal });
}

/** Returns undefined if no journal was written since the host booted. */
export function readMigrationJournal(runDirectory: string): MigrationJournal | undefined {
  const found = readStateFile(pathOf(runDirectory)) as (MigrationJournal & Record<string, unknown>) | undefined;
  return found?.["version"] === VERSION && found["bootId"] === readBootId() ? found : undefined;
}
