/**
 * Migration journal (migration.json in a guest's run directory). Each stage is written before its step, so the next
 * migrator knows what it may have to undo, and the agent knows whether an engine may start.
 */
import { join } from "node:path";
import {
  type MigrationOrder,
  type MigrationQemu,
  type MigrationReport,
} from "../../replication/core/migration-order.ts";
import { type TargetStage } from "../core/switch/target.ts";
import { readBootId } from "../../platform/linux/linux-process.ts";
import { readStateFile, writeStateFile } from "../../platform/linux/state-file.ts";

/** `disks`: QEMU may have mirrors. `memory`: it may migrate. `frozen`: it may be stopped by a signal. */
export type SourceStage = "none" | "disks" | "memory" | "frozen";

export type MigrationMark = {
  readonly order: MigrationOrder;
  readonly stage: SourceStage | TargetStage;
  /** The QEMU that the stage is about. */
  readonly qemu: MigrationQemu | null;
  /** Set when the attempt is over on this side. */
  readonly outcome?: MigrationReport | undefined;
};

const VERSION = 1;

const pathOf = (runDirectory: string): string => join(runDirectory, "migration.json");

/** Throws if it cannot be written: the step that it announces must not be taken then. */
export function writeMigrationMark(runDirectory: string, mark: MigrationMark): void {
  writeStateFile(pathOf(runDirectory), { version: VERSION, bootId: readBootId(), ...mark });
}

/** Undefined if there is none of this boot. */
export function readMigrationMark(runDirectory: string): MigrationMark | undefined {
  const found = readStateFile(pathOf(runDirectory)) as (MigrationMark & Record<string, unknown>) | undefined;
  return found?.["version"] === VERSION && found["bootId"] === readBootId() ? found : undefined;
}
