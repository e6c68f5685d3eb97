/** Status of a guest on this node, as the agent reports it. */
import type { EngineReport, FoundGuest, GuestShape, PowerRequest } from "../replication/core/assignment.ts";
import type { MigrationReport } from "../replication/core/migration-spec.ts";
import type { PairSurvival } from "../replication/core/pair-survival.ts";
import type { CourierReport } from "../replication/core/journal/recovery-spec.ts";
import type { GuestTraffic } from "./link-meter.ts";
import type { SideSnapshots } from "../api/snapshot-schemas.ts";
import type { TrialResult } from "./trial-checker.ts";
import type { GuestUplinks } from "../platform/linux/uplinks.ts";
import type { LivenessFailure } from "../api/liveness-probe.ts";

export type Supervision =
  "starting" | "migrating" | "running" | "waiting" | "ended" | "released" | "stopping" | "stopped";

export type GuestStatus = {
  readonly guest: string;
  readonly mode: string;
  readonly peerNode: string;
  /** The names of the guest's disks and links, as the assignment gives them. */
  readonly disks: readonly string[];
  readonly links: readonly string[];
  readonly supervision: Supervision;
  readonly power?: PowerRequest | undefined;
  /** The quorum's record as the last engine knew it, while the VM is stopped. */
  readonly endedIn?: Pick<EngineReport, "term" | "primaryNode"> | undefined;
  readonly enginePid: number | null;
  readonly engineRestartsCount: number;
  readonly qemu: FoundGuest | null;
  /** The assignment asks for other disks or QEMU arguments than the running QEMU has; it gets them at its next start. */
  readonly changePending: boolean;
  /** The shape of the QEMU pod that the agent is waiting for. */
  readonly wantedShape: GuestShape | null;
  /** The last error message; cleared when an engine reports. */
  readonly trouble: string | null;
  /** Null while no engine runs, rather than stale. */
  readonly report: EngineReport | null;
  /** Whether this node has stored a record of the replica's volumes. Only set while no engine reports. */
  readonly hasReplicaRecord?: boolean | undefined;
  /** Set while the quorum is a pair store that responds. The agent adds it. */
  readonly pairStore?: PairSurvival | undefined;
  /** Set while the assignment requests a migration. */
  readonly migration?: MigrationReport | undefined;
  readonly trial?: TrialResult | undefined;
  readonly livenessFailure?: LivenessFailure | undefined;
  /** Round trips on the links to the peer in the last minute. The agent measures and adds them. */
  readonly roundTrips?:
    readonly { readonly link: string; readonly p50Ms: number; readonly p99Ms: number }[] | undefined;
  /** The guest's uplinks on this node. The agent adds them once they are known. */
  readonly clientNetwork?: GuestUplinks | undefined;
  /** The engine's replication traffic. The agent adds it. */
  readonly traffic?: GuestTraffic | undefined;
  /** The report of the courier that sends the guest's recovery points from here. The agent adds it. */
  readonly recovery?: CourierReport | undefined;
  readonly snapshots?: SideSnapshots | undefined;
};
