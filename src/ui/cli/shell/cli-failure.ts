/** How a command can end, and the exit status that says so to scripts. */
import { type CliFailureCode } from "../../../lib/cli-failure.ts";

/** `means` stands in the help text. */
export const EXIT_STATUSES = {
  Failed: { status: 1, means: "something failed, or doctor or verify found something wrong" },
  UsageWrong: { status: 2, means: "the command line is wrong" },
  Refused: { status: 3, means: "refused: by a check, by the operator, or because it was not confirmed" },
  TimedOut: { status: 4, means: "what was waited for did not happen in time; it may still happen" },
  Unreachable: { status: 5, means: "the cluster cannot be reached or does not let you in" },
} as const satisfies Record<CliFailureCode, object>;
