/** Schema of a stall that the operator has to remember, because its cause cannot be observed again. */
import type { z } from "zod";
import type { StalledReason } from "./conditions.ts";
import { oneOf, struct, text } from "./fields.ts";

export const RECORDED_STALL_REASONS = [
  "PairLost",
  "LastCopy",
  "RestoreIncomplete",
  "RestoreUnconfirmed",
  "StartFailed",
  "RestartNeeded",
] as const satisfies readonly StalledReason[];

export const STALL_MESSAGE_LENGTH_MAX = 4_096;

export const stall = struct({
  reason: oneOf(RECORDED_STALL_REASONS).describe("A reason of the condition Stalled."),
  message: text(STALL_MESSAGE_LENGTH_MAX).describe("The cause, and what to do."),
}).describe(
  "The operator's record of a stall whose cause it cannot observe again. Read the condition Stalled instead.",
);

export type Stall = Readonly<z.output<typeof stall>>;
