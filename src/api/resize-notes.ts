/** The part of a GuestPair's notes that records a resize; see operator/core/resize/restart-state.ts. */
import { z } from "zod";
import { hardwareSpec } from "./hardware-spec.ts";

const resizeNote = z.object({
  /** The overrides with which replicas are created. */
  applied: hardwareSpec.optional(),
  /** The overrides with which the VM last ran, until it has run with the new ones. */
  previous: hardwareSpec.optional(),
  step: z.enum(["Stopping", "Applying", "Starting", "Aborting", "Reverting"]).optional(),
  /** When the step began, or last had to wait for something other than the new hardware. */
  since: z.string().optional(),
  /** The last `restartAt` that was used. */
  restartedAt: z.string().optional(),
  /** A request that was rolled back. It is not tried again until it changes. */
  failed: z.object({ request: hardwareSpec, message: z.string() }).optional(),
  /** Written by 0.2.0: the nodes that had each detached disk, the owner first. See cluster/core/sides/detached-volumes.ts. */
  detached: z.record(z.string(), z.array(z.string())).optional(),
  /** Disk sizes that a user has requested by expanding the VM's own claims. */
  expanded: z.record(z.string(), z.number()).optional(),
});

export type ResizeNote = z.output<typeof resizeNote>;

/** Undefined for an empty note. The fields get a fixed order, so that equal notes have equal text. */
export function parseResizeNote(value: unknown): ResizeNote | undefined {
  const note = value === undefined ? undefined : resizeNote.safeParse(value).data;
  return Object.values(note ?? {}).some((field) => field !== undefined) ? note : undefined;
}
