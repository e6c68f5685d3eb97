/**
 * Planner for the role requests of a GuestPair.
 *
 * A switchover waits until the owner is in sync with its peer, and is then requested once per term and engine process.
 * A failover is performed once per request: the requester must remove the annotation before requesting another. A
 * shut-down guest is started for as long as the start request is set.
 */
import type { OverrideRequest } from "../../api/requests.ts";
import type { EngineReport } from "../../replication/core/assignment.ts";
import type { MigrationReport } from "../../replication/core/migration-spec.ts";
import type { QuorumName } from "../../replication/core/quorum-record.ts";
import type { RoleRequest } from "./pair-assignment.ts";

export type RoleRequestView = {
  readonly node: string;
  readonly peerNode: string;
  readonly request: RoleRequest;
  /** Null while no engine reports. */
  readonly report: EngineReport | null;
  /** Set while a migrator runs in the engine's place. */
  readonly migration?: Pick<MigrationReport, "override"> | undefined;
  readonly enginePid: number | null;
  /** The key of the last requested switchover; see {@link RoleRequestAction}. */
  readonly requestedKey: string | undefined;
  readonly hasFailedOver: boolean;
  /** The guest shut itself down. */
  readonly isShutDown: boolean;
  /** Time since the last request to switch the active quorum. */
  readonly sinceQuorumMoveMs: number;
  /** Time since the last request to override the quorum. */
  readonly sinceOverrideMs: number;
};

export type RoleRequestAction =
  /** `key` identifies the request. */
  | { readonly tag: "requestSwitchover"; readonly key: string }
  | { readonly tag: "failGuest" }
  | { readonly tag: "startGuest" }
  | { readonly tag: "moveQuorum"; readonly to: QuorumName }
  | { readonly tag: "force"; readonly override: OverrideRequest }
  | { readonly tag: "releaseVolumes" }
  /** The switchover has completed or was refused. */
  | { readonly tag: "forgetSwitchover" }
  | { readonly tag: "forgetFailover" };

export function planRoleRequest(view: RoleRequestView): readonly RoleRequestAction[] {
  const start: readonly RoleRequestAction[] =
    view.isShutDown && view.request.isStartRequested ? [{ tag: "startGuest" }] : [];
  return [
    ...planSwitchover(view),
    ...planFailover(view),
    ...start,
    ...planQuorumMove(view),
    ...planOverride(view),
    ...planVolumeRelease(view),
  ];
}

/** A GuestPair from a backup may have a request that was carried out long ago. The operator updates the term of a current one. */
export const isRequestOutdated = ({ requestTerm = Infinity }: RoleRequest, term: number): boolean => term > requestTerm;

/** Repeats the override until the record has it, because an engine may be down and the quorum's response may be lost. */
function planOverride({ request, report, migration, sinceOverrideMs }: RoleRequestView): readonly RoleRequestAction[] {
  const [{ override }, current] = [request, report ?? migration];
  const isOutdated = report !== null && isRequestOutdated(request, report.term);
  const isDue = current !== undefined && !isOutdated && sinceOverrideMs >= OVERRIDE_RETRY_MS;
  return override !== undefined && isDue && current.override?.at !== override.at ? [{ tag: "force", override }] : [];
}

/** A release applies to one override only, because a later one may retire newer data. */
const planVolumeRelease = ({ request: { releasedTerm }, report }: RoleRequestView): readonly RoleRequestAction[] =>
  report?.isRetired === true && releasedTerm !== undefined && report.override?.term === releasedTerm
    ? [{ tag: "releaseVolumes" }]
    : [];

const OVERRIDE_RETRY_MS = 10_000;

const MOVE_RETRY_MS = 5_000;

/**
 * Both sides are asked to move the record: the first one moves it, the other one finds it moved. The request is repeated, because
 * either side may have to wait.
 */
function planQuorumMove({
  request: { activeQuorum: quorumSeat },
  report,
  sinceQuorumMoveMs,
}: RoleRequestView): readonly RoleRequestAction[] {
  const desired = report?.quorums?.find(({ seat }) => seat === quorumSeat);
  const isDue = desired?.reachable === true && !desired.inForce && sinceQuorumMoveMs >= MOVE_RETRY_MS;
  return isDue && report !== null && report.term > 0 ? [{ tag: "moveQuorum", to: desired.seat }] : [];
}

function planSwitchover({
  request,
  report,
  peerNode,
  enginePid,
  requestedKey,
  node,
}: RoleRequestView): readonly RoleRequestAction[] {
  const { roles } = request;
  if (report === null || report.term === 0) {
    return [];
  }
  if (roles.term <= report.term || roles.primary !== peerNode || report.primaryNode !== node) {
    return requestedKey === undefined ? [] : [{ tag: "forgetSwitchover" }];
  }
  const key = `${roles.term}.${enginePid ?? 0}`;
  return isProtectedPrimary(report) && requestedKey !== key ? [{ tag: "requestSwitchover", key }] : [];
}

function planFailover({ request, node, report, hasFailedOver }: RoleRequestView): readonly RoleRequestAction[] {
  if (request.failoverFrom !== node) {
    return hasFailedOver ? [{ tag: "forgetFailover" }] : [];
  }
  const isDue = report !== null && isProtectedPrimary(report) && !isRequestOutdated(request, report.term);
  return isDue && !hasFailedOver ? [{ tag: "failGuest" }] : [];
}

const isProtectedPrimary = ({ role, state }: EngineReport): boolean => role === "primary" && state === "protected";
