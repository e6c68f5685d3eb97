/**
 * Site shutdown: holds a VM stopped from a UPS's warning until the power is back (api/site-shutdown.ts).
 *
 *   requested --VMs of a higher start order are off--> held --its nodes have rebooted, or the time is up--> request removed
 *
 * The order is given up in time for the request's deadline. A VM that ran at the request is held however it stops, because its guest
 * OS may have a UPS client of its own.
 *
 * The VM starts only once the request is gone, so a node that turns up late cannot stop it a second time. Unlike other holds, this
 * one does not check that the VM could start again: the alternative is a power loss.
 */
import { POWER_ERROR_ANNOTATION, powerAnnotations, requestAnnotations } from "../../../api/requests.ts";
import { hasShutdownRequest, readShutdownRequest, type ShutdownRequest } from "../../../api/site-shutdown.ts";
import { listSideHardware, type PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import {
  isSideDown,
  isStoppedBySpec,
  isStopRequested,
  readPower,
  hasLasted,
} from "../../../cluster/core/guest/power-view.ts";
import { type OrderedStop, readGraceSeconds, sumStopSeconds } from "../../../cluster/core/objects/grace-period.ts";
import type { Neighbour } from "../../../cluster/core/objects/neighbours.ts";
import { isNodeReady } from "../../../cluster/core/objects/node-eligibility.ts";
import { hasPowerRequest, hasShutItselfDown, type PowerInput } from "./power-state.ts";

export type ShutdownHold = {
  /** Set while the VM is held: the time at which the request expires. */
  readonly until?: string | undefined;
  readonly waitsFor?: string;
  readonly isStoppedForSite?: boolean;
  readonly outcomes: readonly { readonly action: Action; readonly event: PlannedEvent }[];
};

type HoldInput = Pick<PowerInput, "observed" | "view" | "request" | "autoRestart">;

const REMOVAL = { tag: "clearRequest", annotation: powerAnnotations.stopUntilReboot } as const;

export function planShutdownHold(input: HoldInput): ShutdownHold {
  const { observed, view } = input;
  const shutdown = readShutdownRequest(observed.protectedVm);
  if (shutdown === undefined) {
    return hasShutdownRequest(observed.protectedVm) ? refuseMalformed() : { outcomes: [] };
  }
  // The API server refuses a status with some notations that a request may have.
  const expiry = new Date(shutdown.until).toISOString();
  if (hasShutDownSince(input, shutdown)) {
    // Even a request that has ended stays until the GuestPair has this stop, which would otherwise count as the guest OS's own.
    return { until: expiry, isStoppedForSite: true, outcomes: [] };
  }
  const until = staysOff(input) ? undefined : expiry;
  const cause = findEnd(input, shutdown);
  if (cause !== undefined) {
    const event = { type: "Normal", reason: "ShutdownEnded", message: `the shutdown has ended: ${cause}` } as const;
    return { until: isStopRequested(view) ? until : undefined, outcomes: [{ action: REMOVAL, event }] };
  }
  const awaited = isStopRequested(view) ? undefined : findEarlierStop(input, shutdown);
  return awaited === undefined
    ? { until, outcomes: [] }
    : { outcomes: [], waitsFor: `${awaited}, which stops before it (spec.start)` };
}

function refuseMalformed(): ShutdownHold {
  const message = `${REMOVAL.annotation} must be JSON with at, until and bootIds: use kubectl twinrun stop --all`;
  const action = { ...REMOVAL, resultAnnotations: { [POWER_ERROR_ANNOTATION]: message } };
  return { outcomes: [{ action, event: { type: "Warning", reason: "PowerRefused", message } }] };
}

/** True if the guest OS has shut down since the request. The operator may have recorded that before it saw the request. */
function hasShutDownSince({ observed, view }: HoldInput, { at, until }: ShutdownRequest): boolean {
  const { stoppedBy, since = "" } = readPower(view);
  const isRecent = Date.parse(since) > Date.parse(at) && Date.parse(since) < Date.parse(until);
  return (
    !isStoppedBySpec(observed) &&
    (stoppedBy === undefined ? hasShutItselfDown(view) : stoppedBy === "GuestOS" && isRecent)
  );
}

/** True if the VM would not start again anyway. It needs no hold, and its status must not promise a start. */
const staysOff = ({ observed, view, autoRestart }: HoldInput): boolean =>
  isStoppedBySpec(observed) || (readPower(view).stoppedBy !== undefined && autoRestart === undefined);

function findEnd({ observed, view, request }: HoldInput, { until, bootIds }: ShutdownRequest): string | undefined {
  if (request.action === "start" || hasPowerRequest(observed, requestAnnotations.start)) {
    return "a start was requested";
  }
  const rebooted = listRebooted(observed, bootIds);
  if (rebooted.length > 0) {
    return `${rebooted.join(" and ")} rebooted`;
  }
  return observed.nowMs < Date.parse(until) || (isStopRequested(view) && isOnBattery(view))
    ? undefined
    : `its nodes have not rebooted by ${until}`;
}

/** Empty while a node is still up in its old boot, because it may be about to lose power. One that is down may never return. */
function listRebooted({ nodes }: Observed<"nodes">, bootIds: ShutdownRequest["bootIds"]): readonly string[] {
  const up = nodes.filter((node) => Object.hasOwn(bootIds, node.metadata.name) && isNodeReady(node));
  const isOld = up.some(({ metadata, status }) => status?.nodeInfo?.bootID === bootIds[metadata.name]);
  return isOld ? [] : up.map(({ metadata }) => metadata.name);
}

const isOnBattery = ({ sides }: PairView): boolean =>
  sides.some((side) => !isSideDown(side) && listSideHardware(side).some(({ code }) => code === "OnBattery"));

/** Names a VM that starts after this one, and so may still need it. */
function findEarlierStop({ observed, view }: HoldInput, shutdown: ShutdownRequest): string | undefined {
  const { order, waitSeconds } = observed.protectedVm.spec.start;
  const running = observed.neighbours.filter(
    ({ protectedVm, pair }) =>
      hasShutdownRequest(protectedVm) && pair !== undefined && pair.spec?.power?.state !== "Off",
  );
  const others = running.map((neighbour) => readStop(observed, neighbour));
  const own = readStop(observed, { protectedVm: observed.protectedVm, pair: view.pair });
  const limitSeconds = Math.min(waitSeconds, findSpareSeconds(shutdown, own, others));
  return hasLasted(shutdown.at, limitSeconds, observed) || hasPowerRequest(observed, powerAnnotations.forceStop)
    ? undefined
    : running.find((neighbour) => orderOf(neighbour) > order)?.protectedVm.metadata.name;
}

const orderOf = ({ protectedVm }: Neighbour): number => protectedVm.spec?.start?.order ?? 0;

const readStop = (observed: Observed<"findVmi">, neighbour: Neighbour): OrderedStop => ({
  order: orderOf(neighbour),
  graceSeconds: readGraceSeconds((neighbour.pair?.spec?.sides ?? []).map(({ vmi }) => observed.findVmi(vmi))),
});

/**
 * Returns how long after the request a VM may still wait, so that it and the lower orders get their grace periods. One that exceeds
 * the whole time, such as an hour for Windows, does not show what the VM needs. It counts as an equal share of that time.
 */
function findSpareSeconds(shutdown: ShutdownRequest, own: OrderedStop, others: readonly OrderedStop[]): number {
  const totalSeconds = (Date.parse(shutdown.deadline ?? shutdown.until) - Date.parse(shutdown.at)) / 1_000;
  const stops = [own, ...others];
  const shareSeconds = totalSeconds / new Set(stops.map(({ order }) => order)).size;
  const remaining = stops
    .filter(({ order }) => order <= own.order)
    .map((stop) => (stop.graceSeconds < totalSeconds ? stop : { ...stop, graceSeconds: shareSeconds }));
  return totalSeconds - sumStopSeconds(remaining);
}
