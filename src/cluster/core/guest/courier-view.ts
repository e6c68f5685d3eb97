/** The one of a guest's couriers that counts: for a moment both sides may have one, or a report may have one that is gone. */
import { type GuestPair } from "../../../api/guest-pair.ts";
import { isOrderOfReturn } from "../../../api/return-order.ts";
import { type PairView } from "./pair-view.ts";

type StatusSide = NonNullable<NonNullable<GuestPair["status"]>["sides"]>[number];
export type Courier = NonNullable<StatusSide["courier"]>;

/** Undefined while no side that answers has one. */
export function findCourier(view: Pick<PairView, "sides"> | undefined): Courier | undefined {
  const couriers = (view?.sides ?? []).flatMap(({ report, isSilent }) =>
    report?.courier === undefined || isSilent ? [] : [report.courier],
  );
  return couriers.find(isSuperseded) ?? couriers.toSorted((one, other) => rank(other) - rank(one))[0];
}

export const isSuperseded = ({ trouble }: Courier): boolean => trouble?.reason === "Superseded";

/** The order with which the agents send the guest back to its former site; undefined if they have none, or that of a DRPolicy. */
export function findReturnOrder(pair: Partial<Pick<GuestPair, "spec">> | undefined): GuestPair["spec"]["recovery"] {
  const order = pair?.spec?.recovery;
  return order !== undefined && isOrderOfReturn(order) ? order : undefined;
}

/** The courier that knows the latest point is the one that the vault heard last. */
const rank = ({ points: [newest] }: Courier): number => newest?.number ?? -1;
