/** Replacement of a volume whose import failed (cluster/core/guest/fetch-notes.ts) with an empty one. */
import { isTerminating } from "../objects/cluster-objects.ts";
import { hasSideSuffix } from "../../../api/guest-names.ts";
import { hasFetchFailed } from "../guest/fetch-notes.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import { deleteInstance, type Observed } from "../guest/plan-types.ts";
import type { SidePlan } from "./side-template.ts";
import { deleteVolume } from "./volumes.ts";

/** Returns undefined unless an import was abandoned. The side's VMI is deleted first, because it holds the claim. */
export function planFailedFetch(observed: Observed, { notes }: PairView, side: PairSide): SidePlan | undefined {
  const { vmi, vmiName, suffix } = side;
  const failed = (notes.unfetched ?? [])
    .filter((name) => hasSideSuffix(name, suffix))
    .flatMap((name) => observed.findDataVolume({ namespace: vmiName.namespace, name }) ?? [])
    .find((dataVolume) => hasFetchFailed(dataVolume, observed.nowMs));
  if (failed === undefined || vmi?.status?.phase === "Running") {
    return undefined;
  }
  const reason = `volume ${failed.metadata.name} cannot be fetched from its URL and is recreated empty`;
  const ending = vmi === undefined || isTerminating(vmi) ? [] : [deleteInstance(vmi, reason)];
  // No VMI starts before its DataVolumes are filled.
  return {
    actions: vmi === undefined ? deleteVolume(failed, { isUnused: true }, reason) : ending,
    waitsFor: `a new volume: ${reason}`,
  };
}
