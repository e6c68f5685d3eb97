/** Start order after a hardware change: the guest boots only once its standby has fitted on its node and into the quota. */
import { elapsedSince } from "../../../lib/elapsed.ts";
import { type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";

/** A standby that has no VMI by then is not going to get one, for example because its node is cordoned. */
const CREATION_TIMEOUT_MS = 20_000;

/** Returns what the VMI that boots on `side` waits for. */
export function findResizedStartBlocker(
  { nowMs, refusal }: Observed,
  view: PairView,
  side: PairSide,
): string | undefined {
  const { step, since } = view.notes.resize ?? {};
  const { vmi, node, state } = peerOf(view, side);
  if (step !== "Starting" || state.blocker !== undefined) {
    return undefined;
  }
  const isExpected = (): boolean =>
    since === undefined || refusal !== undefined || elapsedSince(Date.parse(since), nowMs) < CREATION_TIMEOUT_MS;
  const isPending = vmi === undefined ? isExpected() : !["Scheduled", "Running"].includes(vmi.status?.phase ?? "");
  return isPending ? `the standby on ${node} to be scheduled with the new hardware` : undefined;
}
