/** Exit statuses of the CLI. */
import type { CliFailureCode } from "../../../lib/cli-failure.ts";

/** `means` appears in the help text. */
export const EXIT_STATUSES = {
  Failed: { status: 1, means: "something failed, or doctor or verify found something wrong" },
  UsageWrong: { status: 2, means: "invalid command line" },
  Refused: { status: 3, means: "refused: by a check, by the operator, or because it was not confirmed" },
  TimedOut: { status: 4, means: "timed out; the operation may still complete" },
  Unreachable: { status: 5, means: "the cluster is unreachable or denied access" },
} as const satisfies Record<CliFailureCode, object>;
