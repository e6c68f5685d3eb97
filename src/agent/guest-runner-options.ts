/** Dependencies of a guest runner: the settings of the node, and the listener for its events. */
import type { EngineReport, EngineTransition } from "../replication/core/assignment.ts";
import type { Fault, Repair } from "../replication/core/faults.ts";
import type { GroupCutUpdate } from "../replication/core/journal/group-cut.ts";
import type { Log } from "../platform/telemetry/log.ts";
import type { EngineEnded } from "./engine-process.ts";
import type { GuestLauncher } from "./launch/guest-launcher.ts";
import type { MigrationDependencies } from "./guest-migration.ts";
import type { BootBlocker } from "../recovery/agent/courier-supervisor.ts";
import type { SpareEngines } from "./spare-engines.ts";
import type { DailyWindow } from "../lib/daily-window.ts";
import type { Endpoint, TlsFiles } from "../lib/endpoint.ts";
import type { EngineProgram } from "../platform/linux/helper-process.ts";

/** Settings shared by all guests of this node. */
export type NodeSettings = {
  readonly node: string;
  readonly runDirectory: string;
  readonly stateDirectory: string;
  readonly quorum: readonly Endpoint[];
  readonly tls: TlsFiles;
  readonly verifyWindow?: DailyWindow | undefined;
  readonly allowsUserNetworking?: boolean | undefined;
  readonly traceDirectory?: string | undefined;
};

/** Listener for guest events, used by the metrics and the log. */
export interface GuestListener {
  reported(guest: string, report: EngineReport): void;
  changed(guest: string, transition: EngineTransition): void;
  engineEnded(guest: string, ended: EngineEnded): void;
  linkSuspected(): void;
  groupCutUpdated(guest: string, update: GroupCutUpdate): void;
  faulted(guest: string, fault: Fault): void;
  repaired(guest: string, repair: Repair): void;
}

export type GuestRunnerOptions = {
  readonly settings: NodeSettings;
  readonly program: EngineProgram;
  readonly spares?: SpareEngines | undefined;
  readonly launcher: GuestLauncher;
  readonly migration: MigrationDependencies;
  readonly listener: GuestListener;
  readonly log: Log;
  /** Called when the guest's status has changed. */
  readonly onChanged: () => void;
  /**
   * Called before a boot. Returns the other site that runs the guest, if a quick check finds one. Rejects with a
   * user-facing message if the local disks must not be booted.
   */
  readonly findOtherSite: (isReadOnly: boolean) => Promise<BootBlocker | undefined>;
};
