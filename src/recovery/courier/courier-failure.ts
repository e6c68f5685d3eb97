/** Courier errors: their user-facing messages and retry delays. */
import { backOff } from "../../lib/backoff.ts";
import { Failure } from "../../lib/failure.ts";
import { NetFailure } from "../../platform/net/net-failure.ts";
import { VaultReadFailure } from "../client/vault-reader.ts";
import type { Supersession, RecoveryErrorReason } from "../../replication/core/journal/recovery-spec.ts";
import { RECOVERY_CREDENTIALS_DIRECTORY } from "../../api/recovery-credentials.ts";

export type CourierFailureDetail =
  /** The guest's engine is not running, or this side is no longer the sender. */
  | { readonly code: "SourceGone" }
  | { readonly code: Exclude<RecoveryErrorReason, "LinkTooSlow" | "Superseded"> }
  | ({ readonly code: "Superseded" } & Supersession);

export class CourierFailure extends Failure<CourierFailureDetail> {}

/** Classifies a session's error. Bugs are rethrown, so that the process crashes and the agent restarts it. */
export function parseCourierFailure(error: unknown): CourierFailure {
  if (error instanceof CourierFailure) {
    return error;
  }
  if (error instanceof NetFailure) {
    const message = isUndelivered(error)
      ? "the credentials of the DRPolicy are being delivered to the node, which takes up to two minutes"
      : error.message;
    return new CourierFailure({ code: "VaultUnreachable" }, message, { cause: error });
  }
  if (error instanceof VaultReadFailure) {
    const code = error.detail.code === "Silent" ? "VaultUnreachable" : "Refused";
    return new CourierFailure({ code }, error.message, { cause: error });
  }
  throw error;
}

/** The kubelet updates the files of a Secret only about once a minute. */
export const isUndelivered = ({ detail, cause }: NetFailure): boolean =>
  detail.code === "CertificateUnusable" &&
  detail.path.startsWith(`${RECOVERY_CREDENTIALS_DIRECTORY}/`) &&
  (cause as NodeJS.ErrnoException | undefined)?.code === "ENOENT";

type Delays = { readonly firstMs: number; readonly maxMs: number };

const DELAYS: Readonly<Record<CourierFailureDetail["code"], Delays>> = {
  SourceGone: { firstMs: 100, maxMs: 5_000 },
  VaultUnreachable: { firstMs: 500, maxMs: 15_000 },
  VaultFull: { firstMs: 5_000, maxMs: 60_000 },
  Refused: { firstMs: 1_000, maxMs: 60_000 },
  DiskReadFailed: { firstMs: 5_000, maxMs: 60_000 },
  Superseded: { firstMs: 20_000, maxMs: 20_000 },
};

/**
 * Returns the delay before the next try, which doubles with each failure in a row. `fraction`, a random number from 0
 * to 1, spreads the couriers of a site, which all lose their vault at the same moment.
 */
export function decideRetryMs(code: CourierFailureDetail["code"], failuresBefore: number, fraction: number): number {
  return backOff(DELAYS[code], failuresBefore) * (0.5 + fraction / 2);
}
