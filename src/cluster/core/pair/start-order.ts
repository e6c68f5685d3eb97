/**
 * Start order (spec.start) for cold starts: the first boot, and a boot after both sides lost the guest's memory, as in
 * a power failure. It does not apply to takeovers, which need no new QEMU.
 *
 * A guest waits until all guests in its namespace with a lower order run (and are ready, if they have a readiness
 * probe), or until a timeout. The start of the wait is recorded in its pair's notes (startAt).
 */
import { isTrue } from "../../../api/conditions.ts";
import { isStoppedUntilReboot } from "../../../api/site-shutdown.ts";
import { findCondition, isTerminating, type Pod } from "../objects/cluster-objects.ts";
import { isWorkingAgent } from "../objects/node-eligibility.ts";
import { listLatestReports } from "../objects/pair-summary.ts";
import type { Neighbour, NeighbourVm } from "../objects/neighbours.ts";
import { isColdState, type PairView } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** Returns the start of the wait, or undefined if the guest is running, shut down or first in order. */
export function planStartAt(observed: Observed, view: PairView): string | undefined {
  const { nowMs, protectedVm } = observed;
  return protectedVm.spec.start.order > 0 && isStarting(view) && !(view.isNew && awaitsRecovery(observed))
    ? (view.notes.startAt ?? new Date(nowMs).toISOString())
    : undefined;
}

/** The disks of an earlier guest may take hours to come from the vault, so the timeout begins only after that. */
const awaitsRecovery = ({ neighbours, protectedVm: { spec } }: Observed<"neighbours" | "protectedVm">): boolean =>
  neighbours.some(
    ({ protectedVm: other, pair }) =>
      other.spec?.recoverFrom?.use === "Takeover" &&
      (other.spec.start?.order ?? 0) < spec.start.order &&
      pair === undefined &&
      !isStalled(other),
  );

/** True if a side is about to boot the guest from disk. */
const isStarting = ({ isNew, sides, notes }: PairView): boolean =>
  isNew || notes.coldStart?.mayClaim === false || sides.some(({ report }) => report?.wantedShape === "primary");

/** Describes the guests that must start first. Returns undefined if this one may start. */
export function findStartBlocker(observed: Observed, view: PairView): string | undefined {
  const { order, waitSeconds } = observed.protectedVm.spec.start;
  const { startAt } = view.notes;
  const isTimedOut = startAt !== undefined && elapsedSince(Date.parse(startAt), observed.nowMs) >= waitSeconds * 1_000;
  if (isTimedOut || waitSeconds === 0) {
    return undefined;
  }
  const earlier = observed.neighbours.filter(
    ({ protectedVm }) => (protectedVm.spec?.start?.order ?? 0) < order && !isTerminating(protectedVm),
  );
  const [awaited, ...more] = earlier.filter((each) => !hasStarted(observed, each));
  const others = more.length === 0 ? ", which starts" : ` and ${more.length} more, which start`;
  return awaited && `${awaited.protectedVm.metadata.name}${others} before it (spec.start)`;
}

/** A guest that is shut down or stalled does not delay others, unless a site shutdown has stopped it. */
function hasStarted(observed: Observed<"agents" | "findVmi">, { protectedVm, pair }: Neighbour): boolean {
  if (pair === undefined) {
    return isStalled(protectedVm);
  }
  const reports = listLatestReports(pair).filter(({ node, reportedAt }) =>
    isFromCurrentAgent(observed.agents, node, reportedAt),
  );
  if (staysOff(pair, reports)) {
    return !isStoppedBySite(protectedVm);
  }
  const primary = reports.find(({ role, state }) => role === "primary" && !isColdState(state));
  const name = pair.spec?.sides?.find(({ node }) => node === primary?.node)?.vmi;
  const vmi = name === undefined ? undefined : observed.findVmi(name);
  return vmi !== undefined && findCondition(vmi, "Ready")?.status !== "False";
}

/** Just after a start request the sides still report the end of the previous cycle. */
function staysOff({ spec }: NonNullable<Neighbour["pair"]>, reports: ReturnType<typeof listLatestReports>): boolean {
  const { state, since } = spec?.power ?? {};
  return (
    state === "Off" || (since === undefined && reports.some(({ role }) => role === "ended" || role === "released"))
  );
}

const isStoppedBySite = ({ status }: NeighbourVm): boolean => isStoppedUntilReboot(status?.power);

const isStalled = ({ status }: NeighbourVm): boolean => isTrue(status?.conditions, "Stalled");

/** A report from before the node went down is still there when the node comes back, and does not count. */
function isFromCurrentAgent(agents: readonly Pod[], node: string, reportedAt: string): boolean {
  const agent = agents.find((pod) => pod.spec?.nodeName === node && isWorkingAgent(pod));
  const ready = agent === undefined ? undefined : findCondition(agent, "Ready");
  if (agent === undefined || ready === undefined) {
    return false;
  }
  const starts = (agent.status?.containerStatuses ?? []).flatMap(({ state }) => state?.running?.startedAt ?? []);
  const since = starts.length === 0 ? (ready.lastTransitionTime ?? "") : (starts.sort().at(-1) ?? "");
  return Date.parse(reportedAt) >= Date.parse(since);
}
