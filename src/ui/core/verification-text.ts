/** Formatting of standby verification results. */
import type { VerificationStatus } from "../../api/verification.ts";
import { formatAgeOf } from "../../lib/age.ts";
import { formatSize } from "../../lib/size.ts";

type Outcome = NonNullable<VerificationStatus["last"]>;

export function formatVerifyOutcome({
  comparedBytes,
  differingBytes,
  leftBytes,
  unknownBytes,
  isLoadChecked = false,
  epoch,
}: Outcome): string {
  const compared = `${formatSize(comparedBytes)} compared up to checkpoint ${epoch}`;
  const unknown =
    unknownBytes === 0 ? "" : `; ${formatSize(unknownBytes)} could not be compared, because the VM kept writing there`;
  const load = isLoadChecked ? "; the standby loads the device state" : "";
  if (differingBytes === 0) {
    return `equal: ${compared}${unknown}${load}`;
  }
  const left =
    leftBytes === 0
      ? "copied again and equal since"
      : `${formatSize(leftBytes)} still differ: see the condition DisksHealthy`;
  return `DIFFERED: ${formatSize(differingBytes)} of ${compared}; ${left}${unknown}${load}`;
}

/** Formats a table cell: `never`, the progress (`43%`), or the age of the last result, marked if the replicas differed. */
export function formatVerified(verification: VerificationStatus | undefined, nowMs: number): string {
  const { percent, last } = verification ?? {};
  if (percent !== undefined) {
    return `${Math.floor(percent)}%`;
  }
  return last === undefined
    ? "never"
    : `${formatAgeOf(last.at, nowMs)}${last.differingBytes === 0 ? "" : " (differed)"}`;
}

export function listVerificationFields(
  verification: VerificationStatus | undefined,
  nowMs: number,
): readonly (readonly [name: string, value: string | undefined])[] {
  const { percent, last, refusal } = verification ?? {};
  return [
    ["In progress", percent === undefined ? undefined : `${Math.floor(percent)}%`],
    ["Last", last && `${last.at} (${formatAgeOf(last.at, nowMs)} ago)`],
    ["Result", last && formatVerifyOutcome(last)],
    ["Not done", refusal && `${refusal.at} (${formatAgeOf(refusal.at, nowMs)} ago): ${refusal.message}`],
  ];
}
