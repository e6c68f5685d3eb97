/** Errors of `kubectl twinrun` commands. The web console runs some of the same commands and shows the same messages. */
import { Failure } from "./failure.ts";

export type CliFailureCode = "Failed" | "UsageWrong" | "Refused" | "TimedOut" | "Unreachable";

/** Users see only the message, so it names the field or flag and the fix. */
export class CliFailure extends Failure<{ readonly code: CliFailureCode }> {
  constructor(code: CliFailureCode, message: string, options?: { readonly cause?: unknown }) {
    super({ code }, message, options);
  }
}

export const usageError = (message: string): CliFailure => new CliFailure("UsageWrong", message);
