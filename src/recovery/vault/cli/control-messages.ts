/**
 * Control protocol between the CLI and the running vault. It uses the unix socket {@link CONTROL_SOCKET} in the run
 * directory, which only the vault's user may open.
 *
 * The client sends a {@link ControlRequest} as one line of JSON. The vault responds with lines of {@link ControlLine}:
 * progress (`says` is the message), then the result or an error. The result of an export is followed by the disk in
 * frames of recovery/core/wire/vault-wire.ts, up to readEnd. Disconnecting cancels a request, unless it has already
 * changed something.
 *
 * Clients load this file. `import type` keeps the server out of them; with `import { type … }` Node would load the module.
 */
import type { PointSummary } from "../../../replication/core/journal/recovery-spec.ts";
import type { VaultMemory } from "../../api/vault-memory.ts";
import type { Freshness } from "../guests/rpo-monitor.ts";
import type { GroupInstant } from "../guests/group-choice.ts";
import type { PlannedMove, TestEvent } from "../guests/guest-history.ts";
import type { GuestStart } from "../guests/guest-record.ts";
import type { RpoDay } from "../guests/rpo-days.ts";
import type { VaultFailbackResult } from "../guests/planned-moves.ts";
import type { StoredDisk, StoredPoint } from "../store/stored-point.ts";
import type { GuestCopyState } from "../guests/vault-copies.ts";
import type { StoredRun } from "../guests/guest-runs.ts";
import type { PointSelector } from "../guests/point-selection.ts";

export const CONTROL_SOCKET = "vault.sock";

type Named = { readonly guest: string };
/** Selects a run by name, or a point. Defaults to the guest's current run, if it has one. */
type Source = Named & { readonly point: PointSelector; readonly run?: string | undefined };

export type ControlRequest =
  | { readonly tag: "status" }
  | { readonly tag: "points"; readonly guest: string | null }
  /** Lists the members of a group that have points from the same instant. */
  | { readonly tag: "group"; readonly name: string; readonly point: PointSelector; readonly isStart?: boolean }
  | (Named & { readonly tag: "test"; readonly point: PointSelector })
  /**
   * Dry run of a start. With `continuesAt`, a current run continues if it is based on a point of that time, or on "any".
   */
  | (Source & { readonly tag: "startPlan"; readonly continuesAt?: string | undefined })
  | { readonly tag: "runs"; readonly guest: string | null }
  | (Named & { readonly tag: "removeRun"; readonly run: string; readonly by: string })
  | (Source & {
      readonly tag: "start";
      readonly by: string;
      readonly reason: string;
      readonly isForced: boolean;
    })
  | (Named & {
      readonly tag: "stop";
      readonly by: string;
      readonly isForced: boolean;
      readonly givesBack: boolean; // Allows the source site to run the guest again.
      readonly forcesOwner?: boolean | undefined; // Also if it was started in a cluster, which may still run it.
      readonly patienceMs: number; // The shutdown timeout.
    })
  | (Named & { readonly tag: "move"; readonly by: string; readonly reason: string })
  | (Named & {
      readonly tag: "return"; // A failback.
      readonly allowsDamage?: boolean | undefined;
      readonly by: string;
      readonly isForced: boolean;
      readonly patienceMs: number; // The shutdown timeout.
    })
  /** `isForced` overrides the holds of guest-removal.ts. A dry run refuses in the same cases. */
  | (Named & { readonly tag: "remove"; readonly by: string; readonly isForced: boolean; readonly isDryRun: boolean })
  | (Named & { readonly tag: "confirm"; readonly by: string })
  | { readonly tag: "verify"; readonly guest: string | null }
  | { readonly tag: "report"; readonly sinceMs: number }
  | (Source & { readonly tag: "export"; readonly disk: string | null });

export type VaultGuestStatus = {
  readonly site: string;
  readonly guest: string;
  readonly uid: string;
  /** `NAME@UID` if a newer guest of the site has the same name. */
  readonly label?: string | undefined;
  /** The reason why the vault refuses its points. */
  readonly refusal?: string | undefined;
  readonly freshness: Freshness;
  readonly ageSeconds: number;
  readonly objectiveSeconds: number;
  readonly isConnected: boolean;
  readonly heardAt: string; // The last contact with the source.
  readonly sourceAheadMs: number;
  readonly pointsCount: number;
  readonly usedBytes: number;
  readonly lastTest: TestEvent | null;
  readonly start: GuestStart | null;
  /** True while `start` has no effect, because the vault may have been restored. */
  readonly isUnconfirmed?: boolean | undefined;
  /** The state of a guest that should run here; null for any other guest. */
  readonly run: { readonly isRunning: boolean; readonly problem?: string | undefined } | null;
  /** The state of the guest's copies in the S3 store; null if the vault makes no copies. */
  readonly copy: GuestCopyState | null;
};

export type GuestPoints = {
  readonly site: string;
  readonly guest: string;
  readonly label?: string | undefined;
  readonly points: readonly (PointSummary & {
    readonly disks: readonly StoredDisk[];
    /** The time of the copy to the S3 store; null if it was not copied. */
    readonly copiedAt: string | null;
    readonly snapshot?: string | undefined;
    readonly damage?: StoredPoint["damage"];
  })[];
};

export type ReportRow = RpoDay & {
  readonly site: string;
  readonly guest: string;
  readonly objectiveSeconds: number;
  /** The first day of the report on which the guest was monitored. */
  readonly from: string;
  readonly watchedPercent: number;
  /** The share of the monitored time that was within the RPO; null if no time was monitored. */
  readonly withinObjectivePercent: number | null;
  /** The time of the latest point with frozen file systems; null if there is none. */
  readonly frozenPointAt: string | null;
  readonly tests: readonly TestEvent[];
  readonly startsCount: number;
  readonly moves: readonly PlannedMove[];
};

export type VerifiedGuest = {
  readonly site: string;
  readonly guest: string;
  readonly readBytes: number;
  readonly badPoints: readonly {
    readonly number: number;
    readonly problem: string;
    /** The same point in the S3 store, or else the newest one there before it; null: there is none. */
    readonly copy: { readonly number: number; readonly at: string } | null;
  }[];
};

export type ListedRun = Omit<StoredRun, "record"> & {
  readonly site: string;
  readonly guest: string;
  readonly point: number;
  readonly pointAt: string;
  readonly directory: string;
};

export type ControlResults = {
  readonly startPlan: {
    readonly guest: string;
    readonly point: number;
    readonly pointAt: string;
    /** The run that continues; absent if a new one begins. */
    readonly run?: string | undefined;
    /** The current run, if the start replaces it. */
    readonly leftRun?: string | undefined;
  };
  readonly runs: readonly ListedRun[];
  readonly removeRun: { readonly directory: string };
  /** `guest` is `SITE:NAME@UID`, and `holds` are those that were overridden. */
  readonly remove: {
    readonly guest: string;
    readonly pointsCount: number;
    readonly usedBytes: number;
    readonly holds: readonly string[];
  };
  readonly confirm: { readonly guest: string };
  readonly group: GroupInstant;
  readonly status: {
    readonly guests: readonly VaultGuestStatus[];
    readonly freeBytes: number;
    /** The daily growth of all guests that have enough history to measure it. */
    readonly growthBytesPerDay: number;
    readonly memory: VaultMemory;
    readonly problems: readonly string[];
    /** Settings that work, but could be safer. Separate, because monitors expect no `problems`. */
    readonly advice: readonly string[];
    /** True if points are damaged, refused or unreadable, a failover is unconfirmed, or copies fail. */
    readonly isFailing?: boolean | undefined;
  };
  readonly points: readonly GuestPoints[];
  readonly test: TestEvent;
  readonly start: {
    readonly guest: string;
    readonly generation: number;
    readonly pointAt: string;
    /** Holds the guest's disks and its console log. */
    readonly directory: string;
    /** The directory of console.sock and vnc.sock. */
    readonly sockets: string;
    /** Null if the guest resumed from its memory, else why it boots; absent if the point has no memory. */
    readonly memory?: string | null | undefined;
  };
  readonly stop: { readonly guest: string; readonly directory: string | null };
  /** `bytes` is the transfer size of the last point. */
  readonly move: ControlResults["start"] & { readonly bytes: number; readonly durationSeconds: number };
  readonly return: VaultFailbackResult & { readonly guest: string; readonly site: string };
  readonly verify: readonly VerifiedGuest[];
  readonly report: readonly ReportRow[];
  readonly export: { readonly guest: string; readonly pointAt: string; readonly disk: StoredDisk };
};

export type ControlLine =
  | { readonly tag: "progress"; readonly says: string }
  | { readonly tag: "done"; readonly result: unknown }
  | { readonly tag: "failed"; readonly code: string; readonly message: string };
