/** Selection of a guest's active courier. Both sides may briefly have one, and a report may list one that has exited. */
import type { GuestPair } from "../../../api/guest-pair.ts";
import { isFailbackSpec } from "../../../api/failback-policy.ts";
import type { PairView } from "./pair-view.ts";

type StatusSide = NonNullable<NonNullable<GuestPair["status"]>["sides"]>[number];
export type Courier = NonNullable<StatusSide["courier"]>;

/** Returns undefined if no responsive side has a courier. */
export function findCourier(view: Pick<PairView, "sides"> | undefined): Courier | undefined {
  const couriers = (view?.sides ?? []).flatMap(({ report, isUnresponsive }) =>
    report?.courier === undefined || isUnresponsive ? [] : [report.courier],
  );
  return couriers.find(isSuperseded) ?? couriers.toSorted((left, right) => rank(right) - rank(left))[0];
}

export const isSuperseded = ({ trouble }: Courier): boolean => trouble?.reason === "Superseded";

/** Returns the pair's recovery spec if it requests a failback, and undefined if it is absent or comes from a DRPolicy. */
export function findFailbackSpec(pair: Partial<Pick<GuestPair, "spec">> | undefined): GuestPair["spec"]["recovery"] {
  const recovery = pair?.spec?.recovery;
  return recovery !== undefined && isFailbackSpec(recovery) ? recovery : undefined;
}

/** The courier with the latest point was the last to reach the vault. */
const rank = ({ points: [newest] }: Courier): number => newest?.number ?? -1;
