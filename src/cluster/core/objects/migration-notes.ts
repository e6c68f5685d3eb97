/** The notes of a pair (guest-notes.ts) about a guest that was protected while it ran. */
import { type LiveProtectionReason, LIVE_PROTECTION_REASONS } from "../../../api/live-protection.ts";
import { isJson, type Json, readObject, readPath, readText } from "../../../lib/json-merge.ts";

/** Why a guest cannot be protected while it runs, or why an attempt has failed. */
export type Hindrance = {
  readonly reason: LiveProtectionReason;
  /** Says why, and what helps other than a restart. */
  readonly message: string;
  readonly neededPauseMs?: number | undefined;
};

const SEQUELS = ["retry", "beginAnew", "refuse"] as const;

/** What follows a failed attempt: another one on the same nodes, a new look at the guest and the nodes, or nothing. */
export type Setback = Hindrance & { readonly sequel: (typeof SEQUELS)[number] };

/** The attempt that is under way. The note goes when the guest has arrived, or with the pair. */
export type MigrationNote = {
  /** Unique among all attempts for the guest, because agents remember how far each one came. */
  readonly attempt: string;
  /** Counts the attempts for this instance, from 1. */
  readonly number: number;
  readonly since: string;
  /** The uid of the ordinary instance. */
  readonly instanceUid: string;
  /** The volumes and interfaces that the instance had when the pair was made; see nameDevices. */
  readonly devices?: string | undefined;
  /** The ProtectedVM's generation when the attempt began. */
  readonly generation: number;
  readonly maxPauseMs: number;
  /** Why the operator has called the attempt off. */
  readonly callOff?: Setback | undefined;
  /** Why the pair is being taken apart. It is noted only when the guest has stayed for certain. */
  readonly end?: Setback | undefined;
};

/** The machine that the guest was in its ordinary instance. The note is empty once the guest has shut down. */
export type RunningNote = {
  /** As api/running-machine.ts has accepted it; absent until the source's agent has told it in this attempt. */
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
  const [callOff, end] = ["callOff", "end"].map((field) => parseSetback(readPath(value, field)));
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

function parseSetback(value: unknown): Setback | undefined {
  const reason = LIVE_PROTECTION_REASONS.find((each) => each === readText(value, "reason"));
  const sequel = SEQUELS.find((each) => each === readText(value, "sequel"));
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
