/**
 * Operator state in the ProtectedVM's status, for the times at which there is no GuestPair to store it. Conditions only report it,
 * and a more urgent message may replace theirs. They are read here only for a status that an earlier release or CRD has shaped.
 */
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { RECORDED_STALL_REASONS, type Stall, STALL_MESSAGE_LENGTH_MAX } from "../../../api/stall.ts";
import type { Observed } from "./plan-types.ts";

type Previous = Observed<"previous">;

/** Undefined for a stall that the next plan would find again by itself. */
export function encodeStall(
  stalled: { readonly reason: string; readonly message: string } | undefined,
): Stall | undefined {
  const reason = RECORDED_STALL_REASONS.find((each) => each === stalled?.reason);
  return reason && stalled && { reason, message: stalled.message.slice(0, STALL_MESSAGE_LENGTH_MAX) };
}

const findStalledCondition = (status: ProtectedVmStatus | undefined): Stall | undefined =>
  encodeStall(status?.conditions?.find(({ type }) => type === "Stalled"));

/** The recorded stall, if it has one of these reasons. */
export function readStall({ previous }: Previous, ...reasons: readonly Stall["reason"][]): Stall | undefined {
  const found = previous?.stall ?? findStalledCondition(previous);
  return found !== undefined && reasons.includes(found.reason) ? found : undefined;
}

export const wasStalled = (observed: Previous, ...reasons: readonly Stall["reason"][]): boolean =>
  readStall(observed, ...reasons) !== undefined;

export const wasDeleting = ({ previous }: Previous): boolean =>
  previous?.deleting ?? previous?.conditions?.some(({ reason }) => reason === "Deleting") === true;
