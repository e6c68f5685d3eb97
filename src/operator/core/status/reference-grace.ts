/**
 * Grace period for the references of a new ProtectedVM. Helm and Argo CD may create it before the VirtualMachine, SplitSitePair or
 * network of the same commit, and take Stalled for a failure.
 */
import type { StalledReason } from "../../../api/conditions.ts";
import { findMissingAttachment } from "../../../cluster/core/guest/guest-networks.ts";
import { findAnySource } from "../../../cluster/core/guest/guest-source.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import type { Findings } from "../operation.ts";

const GRACE_MS = 60_000;
const MISSING_REFERENCE: readonly StalledReason[] = ["VirtualMachineNotFound", "SplitSitePairNotFound"];

export function applyReferenceGrace(observed: Observed, findings: Findings): Findings {
  const { protectedVm, pair, nowMs } = observed;
  const { stalled } = findings;
  const isNew =
    pair === undefined && elapsedSince(Date.parse(protectedVm.metadata.creationTimestamp ?? ""), nowMs) < GRACE_MS;
  return isNew &&
    stalled !== undefined &&
    (MISSING_REFERENCE.includes(stalled.reason) || isAboutMissingNetwork(observed, stalled.message))
    ? { ...findings, stalled: undefined, waitsFor: `a referenced object: ${stalled.message}` }
    : findings;
}

/** The reason NotProtectable has other causes too, which no wait removes. */
function isAboutMissingNetwork(observed: Observed, message: string): boolean {
  const choice = findAnySource(observed);
  const missing = choice.tag === "found" ? findMissingAttachment(observed, choice.source) : undefined;
  return missing !== undefined && message.endsWith(missing);
}
