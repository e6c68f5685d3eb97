/** The guests with a side on a node, and what each waits for before it can do without that node. */
import { SETTLED_ANNOTATION } from "../../api/requests.ts";
import { vmiAnnotations } from "../../api/vmi-contract.ts";
import { findMaintenance, type Maintenance, maintenanceIdOf } from "../../cluster/core/objects/maintenance.ts";
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { type PairLike, summarizePair } from "../../cluster/core/objects/pair-summary.ts";
import { describePause } from "../../cluster/core/pair/failed-switchovers.ts";

export type NodeSnapshot = {
  readonly node: Node;
  readonly nodes: readonly Node[];
  readonly pairs: readonly PairLike[];
};

/** A guest with a side on the node. Printed by `maintenance status -o json`; `resting` means stopped. */
export type GuestOnNode = {
  /** `NAMESPACE/NAME` of its ProtectedVM. */
  readonly guest: string;
  readonly here: "primary" | "standby" | "resting";
  /** The primary's node; undefined if unknown or if the guest is stopped. */
  readonly runsOn: string | undefined;
  readonly otherNode: string;
  readonly isInSync: boolean;
  /** The unmet precondition for removing this node from the guest. */
  readonly lacks: string | undefined;
  /** The pending step; undefined if this guest does not block powering off the node. */
  readonly awaits: string | undefined;
};

export function listGuestsOn({ node, nodes, pairs }: NodeSnapshot): readonly GuestOnNode[] {
  const { name } = node.metadata;
  const maintenance = findMaintenance(node);
  const readyNodes = new Set(nodes.filter(isNodeReady).map(({ metadata }) => metadata.name));
  const rebootedVm = pairs.map((pair) => summarizePair(pair).rebootedVm).find((vm) => vm !== undefined);
  const pause = rebootedVm === undefined ? undefined : `a user, because ${describePause(rebootedVm)}`;
  return pairs
    .flatMap((pair) => {
      const sideNodes = (pair.spec?.sides ?? []).map((side) => side.node);
      return sideNodes.includes(name) ? [viewGuest({ name, maintenance, sideNodes, readyNodes, pause }, pair)] : [];
    })
    .toSorted((one, other) => (one.guest < other.guest ? -1 : 1));
}

type NodeContext = {
  readonly name: string;
  readonly maintenance: Maintenance | undefined;
  readonly sideNodes: readonly string[];
  readonly readyNodes: ReadonlySet<string>;
  /** Set while the operator starts no switchover. */
  readonly pause: string | undefined;
};

export const formatGuestName = ({ metadata }: PairLike): string =>
  metadata.annotations?.[vmiAnnotations.protectedVm] ?? metadata.name;

function viewGuest(context: NodeContext, pair: PairLike): GuestOnNode {
  const { name, sideNodes } = context;
  const summary = summarizePair(pair);
  const { primary, isRedundant } = summary;
  const isStopped = isRedundant && primary === undefined;
  const isHere = primary === name;
  const lacks = isHere ? (context.pause ?? summary.switchoverBlocker) : summary.failoverBlocker;
  const otherNode = sideNodes.find((each) => each !== name) ?? "";
  return {
    guest: formatGuestName(pair),
    here: isStopped ? "resting" : isHere ? "primary" : "standby",
    runsOn: primary,
    otherNode,
    isInSync: isRedundant && !isStopped,
    lacks,
    awaits: lacks ?? findPendingStep(viewMove(context, otherNode, pair), { primary, isRedundant, isStopped }),
  };
}

function viewMove({ name, maintenance, readyNodes }: NodeContext, otherNode: string, { metadata }: PairLike): Move {
  const settledFor = metadata.annotations?.[SETTLED_ANNOTATION];
  const isMoving = maintenance !== undefined && settledFor !== maintenanceIdOf(name, maintenance);
  return { name, otherNode, isMoving, isOtherReady: readyNodes.has(otherNode) };
}

type PairState = { readonly primary: string | undefined; readonly isRedundant: boolean; readonly isStopped: boolean };

type Move = {
  readonly name: string;
  readonly otherNode: string;
  readonly isMoving: boolean;
  readonly isOtherReady: boolean;
};

function findPendingStep(
  { name, otherNode, isMoving, isOtherReady }: Move,
  { primary, isRedundant, isStopped }: PairState,
): string | undefined {
  if (primary === name) {
    return isRedundant ? `its switchover to ${otherNode}` : `its standby on ${otherNode} to be in sync`;
  }
  if (primary === undefined && !isStopped) {
    return "a primary";
  }
  if (!isStopped && !isOtherReady) {
    // That node's last report may be stale, so the copy on this node may be the only one.
    return `${otherNode} to be Ready, where it runs`;
  }
  const message = isStopped ? "the operator" : "the operator, which is looking for another node for its standby";
  return isMoving ? message : undefined;
}
