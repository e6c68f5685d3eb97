/** The next step in the deletion of a ProtectedVM. */
import type { VolumeCheckRequest } from "../../../api/volume-check-request.ts";
import type { StalledReason } from "../../../api/conditions.ts";
import type { Action, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";

/** The guest must first move back to its own side, or have its volumes checked there. The pair is reconciled until then. */
export type HandBack = {
  readonly tag: "handBack";
  readonly node: string;
  readonly message: string;
  readonly check?: VolumeCheckRequest | undefined;
};

export type DeletionStep =
  | HandBack
  /** The owner's engine releases the guest. */
  | { readonly tag: "release"; readonly message: string }
  | {
      readonly tag: "remove";
      readonly actions: readonly Action[];
      readonly message: string;
      readonly events?: readonly PlannedEvent[];
      readonly stalled?: { readonly reason: StalledReason; readonly message: string };
    };
