/** Live protection state in a pair's notes (guest-notes.ts). */
import { type LiveProtectionReason, LIVE_PROTECTION_REASONS } from "../../../api/live-protection.ts";
import { isJson, type Json, readObject, readPath, readText } from "../../../lib/json-merge.ts";

/** The reason why live protection is impossible or an attempt failed. */
export type LiveProtectionBlocker = {
  readonly reason: LiveProtectionReason;
  /** The cause, and any remedy other than a restart. */
  readonly message: string;
  readonly neededPauseMs?: number | undefined;
};

const NEXT_STEPS = ["retry", "beginAnew", "refuse"] as const;

/** `sequel` is the next step: retry on the same nodes, re-evaluate the guest and the nodes (`beginAnew`), or refuse. */
export type AttemptFailure = LiveProtectionBlocker & { readonly sequel: (typeof NEXT_STEPS)[number] };

/** The attempt in progress. Removed when the migration completes, or with the pair. */
export type MigrationNote = {
  /** Unique among all attempts for the guest, because agents record each attempt's progress. */
  readonly attempt: string;
  /** Counts the attempts for this instance, from 1. */
  readonly number: number;
  readonly since: string;
  /** The UID of the original VMI. */
  readonly instanceUid: string;
  /** The volumes and interfaces that the instance had when the pair was created; see `fingerprintDevices`. */
  readonly devices?: string | undefined;
  /** The ProtectedVM's generation when the attempt began. */
  readonly generation: number;
  readonly maxPauseMs: number;
  /** The reason why the operator cancelled the attempt. */
  readonly callOff?: AttemptFailure | undefined;
  /** The reason why the pair is being torn down. Set only once the guest is known to have stayed at the source. */
  readonly end?: AttemptFailure | undefined;
};

/** The guest's machine in its original VMI. Empty once the guest has shut down. */
export type RunningNote = {
  /** Validated by api/running-machine.ts. Absent until the source's agent reports it in this attempt. */
  readonly description?: string | undefined;
  /** MAC addresses by the name of the interface. */
  readonly macs?: Json | undefined;
  readonly uuid?: string | undefined;
  readonly serial?: string | undefined;
};

function readNumber(value: unknown, field: string): number | undefined {
  const found = readPath(value, field);
  return typeof found === "number" ? found : undefined;
}

/** Undefined for a note that is missing or damaged. */
export function parseMigrationNote(value: unknown): MigrationNote | undefined {
  const [attempt, since, instanceUid] = ["attempt", "since", "instanceUid"].map((field) => readText(value, field));
  const [number, generation, maxPauseMs] = ["number", "generation", "maxPauseMs"].map((at) => readNumber(value, at));
  if (attempt === undefined || since === undefined || instanceUid === undefined) {
    return undefined;
  }
  const [callOff, end] = ["callOff", "end"].map((field) => parseAttemptFailure(readPath(value, field)));
  return number === undefined || generation === undefined || maxPauseMs === undefined
    ? undefined
    : {
        attempt,
        number,
        since,
        instanceUid,
        devices: readText(value, "devices"),
        generation,
        maxPauseMs,
        callOff,
        end,
      };
}

function parseAttemptFailure(value: unknown): AttemptFailure | undefined {
  const reason = LIVE_PROTECTION_REASONS.find((each) => each === readText(value, "reason"));
  const sequel = NEXT_STEPS.find((each) => each === readText(value, "sequel"));
  const message = readText(value, "message");
  return reason === undefined || sequel === undefined || message === undefined
    ? undefined
    : { reason, message, neededPauseMs: readNumber(value, "neededPauseMs"), sequel };
}

export function parseRunningNote(value: unknown): RunningNote | undefined {
  if (!isJson(value)) {
    return undefined;
  }
  const [description, uuid, serial] = ["description", "uuid", "serial"].map((field) => readText(value, field));
  return { description, macs: isJson(value["macs"]) ? readObject(value, "macs") : undefined, uuid, serial };
}
