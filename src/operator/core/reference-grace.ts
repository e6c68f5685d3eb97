/**
 * Grace period for the references of a new ProtectedVM. Helm creates it before the VirtualMachine or SplitSitePair of the same
 * release, and takes Stalled for a failure.
 */
import type { StalledReason } from "../../api/conditions.ts";
import type { Observed } from "../../cluster/core/guest/plan-types.ts";
import { elapsedSince } from "../../lib/elapsed.ts";
import type { Findings } from "./plan-findings.ts";

const GRACE_MS = 60_000;
const MISSING_REFERENCE: readonly StalledReason[] = ["VirtualMachineNotFound", "SplitSitePairNotFound"];

export function applyReferenceGrace({ protectedVm, pair, nowMs }: Observed, findings: Findings): Findings {
  const { stalled } = findings;
  const isNew =
    pair === undefined && elapsedSince(Date.parse(protectedVm.metadata.creationTimestamp ?? ""), nowMs) < GRACE_MS;
  return isNew && stalled !== undefined && MISSING_REFERENCE.includes(stalled.reason)
    ? { ...findings, stalled: undefined, waitsFor: `a referenced object: ${stalled.message}` }
    : findings;
}
