/**
 * Planner for the role requests of a GuestPair.
 *
 * A switchover waits until the owner is in sync with its peer, and is then requested once per term and engine process.
 * A failover is performed once per request: the requester must remove the annotation before requesting another. A
 * shut-down guest is started for as long as the start request is set.
 */
import { type OverrideRequest } from "../../api/requests.ts";
import { type EngineReport } from "../../replication/core/assignment.ts";
import { type MigrationReport } from "../../replication/core/migration-order.ts";
import { type QuorumSeat } from "../../replication/core/quorum-record.ts";
import { type RoleRequest } from "./pair-assignment.ts";

export type WishView = {
  readonly node: string;
  readonly peerNode: string;
  readonly wish: RoleRequest;
  /** Null while no engine reports. */
  readonly report: EngineReport | null;
  /** Set while a migrator runs in the engine's place. */
  readonly migration?: Pick<MigrationReport, "override"> | undefined;
  readonly enginePid: number | null;
  /** The key of the last requested switchover; see {@link WishAction}. */
  readonly askedKey: string | undefined;
  readonly hasFailedOver: boolean;
  /** The guest shut itself down. */
  readonly isResting: boolean;
  /** Time since the last request to switch the active quorum. */
  readonly movedBeforeMs: number;
  /** Time since the last request to override the quorum. */
  readonly forcedBeforeMs: number;
};

export type WishAction =
  /** `key` identifies the request. */
  | { readonly tag: "requestSwitchover"; readonly key: string }
  | { readonly tag: "failGuest" }
  | { readonly tag: "startGuest" }
  | { readonly tag: "moveQuorum"; readonly to: QuorumSeat }
  | { readonly tag: "force"; readonly override: OverrideRequest }
  /** The switchover has completed or was refused. */
  | { readonly tag: "forgetSwitchover" }
  | { readonly tag: "forgetFailover" };

export function planWish(view: WishView): readonly WishAction[] {
  const start: readonly WishAction[] = view.isResting && view.wish.isStartAsked ? [{ tag: "startGuest" }] : [];
  return [...planSwitchover(view), ...planFailover(view), ...start, ...planQuorumMove(view), ...planOverride(view)];
}

/** Repeats the override until the record has it, because an engine may be down and the quorum's response may be lost. */
function planOverride({ wish: { override }, report, migration, forcedBeforeMs }: WishView): readonly WishAction[] {
  const asked = report ?? migration;
  const isDue = asked !== undefined && forcedBeforeMs >= FORCE_AGAIN_MS;
  return override !== undefined && isDue && asked.override?.at !== override.at ? [{ tag: "force", override }] : [];
}

const FORCE_AGAIN_MS = 10_000;

const MOVE_AGAIN_MS = 5_000;

/**
 * Both sides are asked to move the record: the first one moves it, the other one finds it moved. The request is repeated, because
 * either side may have to wait.
 */
function planQuorumMove({ wish: { quorumSeat }, report, movedBeforeMs }: WishView): readonly WishAction[] {
  const wanted = report?.quorums?.find(({ seat }) => seat === quorumSeat);
  const isDue = wanted?.reachable === true && !wanted.inForce && movedBeforeMs >= MOVE_AGAIN_MS;
  return isDue && report !== null && report.term > 0 ? [{ tag: "moveQuorum", to: wanted.seat }] : [];
}

function planSwitchover({ wish, report, peerNode, enginePid, askedKey, node }: WishView): readonly WishAction[] {
  const { roles } = wish;
  if (report === null || report.term === 0) {
    return [];
  }
  if (roles.term <= report.term || roles.primary !== peerNode || report.primaryNode !== node) {
    return askedKey === undefined ? [] : [{ tag: "forgetSwitchover" }];
  }
  const key = `${roles.term}.${enginePid ?? 0}`;
  return isProtectedPrimary(report) && askedKey !== key ? [{ tag: "requestSwitchover", key }] : [];
}

function planFailover({ wish, node, report, hasFailedOver }: WishView): readonly WishAction[] {
  if (wish.failoverFrom !== node) {
    return hasFailedOver ? [{ tag: "forgetFailover" }] : [];
  }
  return !hasFailedOver && report !== null && isProtectedPrimary(report) ? [{ tag: "failGuest" }] : [];
}

const isProtectedPrimary = ({ role, state }: EngineReport): boolean => role === "primary" && state === "protected";
