/** The part of a GuestPair's notes that records a live protection; see live-protection/core/plan/migration-plan.ts. */
import { z } from "zod";
import { LIVE_PROTECTION_REASONS } from "./live-protection.ts";
import { lenient, noteJson, noteText, optionalText } from "./note-fields.ts";

const attemptFailure = z.object({
  reason: z.enum(LIVE_PROTECTION_REASONS),
  /** The cause, and any remedy other than a restart. */
  message: noteText,
  neededPauseMs: lenient(z.number()),
  /** The next step: retry on the same nodes, re-evaluate the guest and the nodes (`beginAnew`), or refuse. */
  sequel: z.enum(["retry", "beginAnew", "refuse"]),
});

export type AttemptFailure = Readonly<z.output<typeof attemptFailure>>;

/** The reason why live protection is impossible or an attempt failed. */
export type LiveProtectionBlocker = Omit<AttemptFailure, "sequel">;

/** The attempt in progress. Removed when the migration completes, or with the pair. */
export const migrationNote = z.object({
  /** Unique among all attempts for the guest, because agents record each attempt's progress. */
  attempt: noteText,
  /** Counts the attempts for this instance, from 1. */
  number: z.number(),
  since: noteText,
  /** The UID of the original VMI. */
  instanceUid: noteText,
  /** The volumes and interfaces that the instance had when the pair was created; see `fingerprintDevices`. */
  devices: optionalText,
  /** The ProtectedVM's generation when the attempt began. */
  generation: z.number(),
  maxPauseMs: z.number(),
  /** The reason why the operator cancelled the attempt. */
  callOff: lenient(attemptFailure),
  /** The reason why the pair is being torn down. Set only once the guest is known to have stayed at the source. */
  end: lenient(attemptFailure),
});

export type MigrationNote = Readonly<z.output<typeof migrationNote>>;

/** The guest's machine in its original VMI. Empty once the guest has shut down. */
export const runningNote = z.object({
  /** Validated by running-machine.ts. Absent until the source's agent reports it in this attempt. */
  description: optionalText,
  /** MAC addresses by the name of the interface. */
  macs: lenient(noteJson),
  uuid: optionalText,
  serial: optionalText,
});
