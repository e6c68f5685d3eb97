/** What the checkpoint loop (checkpoint-loop.ts) needs from its session, and what it reports. */
import type { PageSet } from "../../../platform/memory/page-runs.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { CheckpointLimits } from "../../core/assignment.ts";
import type { Guest } from "../guest/guest.ts";
import type { CheckpointMeter } from "./checkpoint-stats.ts";
import type { EpochShipper } from "./epoch-shipper.ts";
import type { EpochWrites } from "./epoch-writes.ts";
import type { FrameSender } from "./frame-sender.ts";
import type { GuestThrottle } from "./guest-throttle.ts";
import type { Verification } from "./verification.ts";

export type CheckpointEvents = {
  readonly onCaptured: (epoch: number, final: boolean) => void;
  /** The session has failed, but the guest is unaffected. */
  readonly onBroken: () => void;
  /** The guest cannot be checkpointed any more. `isBlocked`: QEMU has not stopped in time, and may still do so. */
  readonly onFailed: (why: string, isBlocked: boolean) => void;
  /**
   * Checks that the guest's devices are unchanged since the engine attached. Called when a checkpoint suggests a
   * change; if there is one, that checkpoint is not shipped, because the standby could not load it.
   */
  readonly verifyDevices: () => Promise<boolean>;
};

export type CheckpointLoopOptions = {
  readonly session: string;
  readonly guest: Guest;
  readonly missingPages: PageSet;
  readonly stats: CheckpointMeter;
  readonly events: CheckpointEvents;
  readonly log: Log;
  readonly sender: FrameSender;
  readonly shipper: EpochShipper;
  readonly throttle: GuestThrottle;
  readonly contract: () => CheckpointLimits;
  readonly verification: () => Verification | undefined;
  /** The copy rate in pages, as measured by the first copy. */
  readonly copiesPerMs: () => number;
  readonly hasEnded: () => boolean;
  /** The epoch that the guest is in. */
  readonly epoch: () => number;
  /** Sends the disk writes that precede the checkpoint. `isEncoded`: the shim has taken it, and the guest may run again. */
  readonly drainWrites: (isEncoded: boolean) => void;
  /** Begins the next epoch, and returns the totals of the disk writes in the one that ends. */
  readonly nextEpoch: () => EpochWrites;
};
