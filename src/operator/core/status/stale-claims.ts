/**
 * Lists the claims that may lack writes of the VM. A backup tool cannot tell them from the current ones, so the chart's
 * policies/stale-claims.yaml denies their copies.
 */
import { STALE_CLAIMS_MAX } from "../../../api/retired-volumes.ts";
import { listWritableVolumes } from "../../../cluster/core/guest/guest-source.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findOwnerSide } from "../../../cluster/core/guest/power-view.ts";
import { findSourceInUse } from "../../../cluster/core/guest/pinned-template.ts";
import { listOriginalClaims } from "../../../cluster/core/pair/volume-affinity.ts";
import { hasLeftOwnVolumes } from "../deletion/claim-handover.ts";
import { listWritableClaims } from "../../../cluster/core/sides/owner-volumes.ts";
import { evaluateSideCopy } from "../../../cluster/core/guest/copy-state.ts";
import { findAnyContext } from "../../../cluster/core/sides/pinned-context.ts";
import type { VmFacts, Outcome } from "../../../cluster/core/operation.ts";

export function reportStaleClaims({ observed, view, findings }: VmFacts<"observed" | "view" | "findings">): Outcome {
  const abandoned = (findings.retiredVolumes ?? [])
    .filter(({ isUserOwned, reason }) => isUserOwned === true && reason !== "Detached")
    .map(({ claim }) => claim);
  const current = view === undefined ? [] : [...listReplicaClaims(observed, view), ...listFormerClaims(observed, view)];
  const names = [...current, ...abandoned];
  const staleClaims = [...new Set(names)].slice(0, STALE_CLAIMS_MAX);
  return staleClaims.length === 0 ? {} : { findings: { staleClaims } };
}

/** Lists a VirtualMachine's own claims after their replica has moved. It still names them, so its backup would take them. */
function listFormerClaims(observed: Observed, view: PairView): readonly string[] {
  const source = hasLeftOwnVolumes(observed, view) ? findSourceInUse(observed) : undefined;
  const claims = source === undefined ? [] : listOriginalClaims(observed, source, listWritableVolumes(source));
  return claims.map(({ metadata }) => metadata.name);
}

function listReplicaClaims(observed: Observed, view: PairView): readonly string[] {
  const sides = view.sides.filter((side) => !mayBeCopied(view, side));
  const context = sides.length === 0 ? undefined : findAnyContext(observed, view);
  if (context === undefined) {
    return [];
  }
  const prefix = `${context.identity.namespace}/`;
  return sides
    .flatMap((side) => listWritableClaims(context, side))
    .flatMap(({ name }) => (name.startsWith(prefix) ? [name.slice(prefix.length)] : []));
}

function mayBeCopied(view: PairView, side: PairSide): boolean {
  const copy = evaluateSideCopy(view, side);
  return copy === "unknown"
    ? isUnprovable(side) && (view.isInSync || side === findOwnerSide(view))
    : copy === "current";
}

/** True for the report of a VM that was stopped before 0.3.0. To wait for its proof would deny all its backups. */
const isUnprovable = ({ report }: PairSide): boolean =>
  report !== undefined && (report.checksVolumes !== true || report.role === "ended");
