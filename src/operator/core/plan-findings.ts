/** Findings of a reconciliation plan, from which the status of a ProtectedVM is derived. */
import type { ReadyReason, StalledReason } from "../../api/conditions.ts";
import type { FaultStatus } from "../../api/fault.ts";
import type { ProtectedVmStatus, RecoveryStatus } from "../../api/protected-vm.ts";
import type { PairView } from "../../cluster/core/guest/pair-view.ts";
import type { Verdict } from "../../cluster/core/guest/verdicts.ts";

export type Findings = {
  readonly guest: string;
  readonly view: PairView | undefined;
  readonly faults: readonly FaultStatus[];
  readonly stalled?: { readonly reason: StalledReason; readonly message: string } | undefined;
  /** The nodes whose agents report no content, or that of claims which their side no longer has. */
  readonly unknownContentOn?: readonly string[] | undefined;
  /** What a user can do while no replica runs the VM. */
  readonly remedy?: string | undefined;
  /** The pending step of a creation, as a phrase that follows "waiting for". */
  readonly waitsFor?: string | undefined;
  /** The waiting ends after this time, even if nothing else happens. */
  readonly settlesInMs?: number | undefined;
  /** An intended stop, or the start after it. */
  readonly power?: ProtectedVmStatus["power"];
  /** The VM keeps powering itself off, and waits for its next restart. */
  readonly isBackingOff?: boolean | undefined;
  /** Message about a switchover in progress. */
  readonly moving?: string | undefined;
  /** Planned work on this guest that waits for its turn. */
  readonly work?: string | undefined;
  /** Work that cannot proceed now. The VM counts as settled, because the wait may have no end. */
  readonly deferred?: string | undefined;
  /** Why the VM stays on an outdated launcher or hook, with the fix. */
  readonly renewalBlocked?: string | undefined;
  /** Set while automatic work on all VMs is paused because of this one. */
  readonly pause?: string | undefined;
  /** Warning about networks that cannot fail over with the VM, with the fix. */
  readonly warning?: string | undefined;
  /** Omitted to retain the previous line. */
  readonly connections?: string | undefined;
  /** Message about the progress of the deletion. */
  readonly deleting?: string | undefined;
  /** Omitted if no recovery is in progress. */
  readonly recovery?: RecoveryStatus | undefined;
  /** Omitted to retain the previous hardware status. */
  readonly hardware?: ProtectedVmStatus["hardware"];
  /** Omitted to retain the previous migration status. */
  readonly liveProtection?: ProtectedVmStatus["liveProtection"];
  /** The condition Ready of a guest that is not meant to be protected. */
  readonly ready?: Verdict<ReadyReason> | undefined;
};
