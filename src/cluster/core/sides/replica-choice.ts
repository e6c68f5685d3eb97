/** The replicas that an override can select: a side's present volumes, or the retired volumes of a former side. */
import { formatForceOwnerCommand } from "../../../api/remedies.ts";
import type { RetiredNote } from "../../../api/retired-volumes.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import { findPeerConflict, hasGoneBack } from "../../../replication/core/generation.ts";
import { describeUnbootable } from "../../../replication/core/override-refusal.ts";
import { findBootingStandby } from "../guest/copy-state.ts";
import { hasExaminedVolumes, type PairSide, type PairView, peerOf, viewFutureSide } from "../guest/pair-view.ts";
import { isSideDown } from "../guest/power-view.ts";
import { isConflictOnBothSides } from "../guest/replica-conflict.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { mayBeBackedUpCopy } from "./override-loser.ts";
import { findMissingClaim, listWritableClaims } from "./owner-volumes.ts";

export type ReplicaChoice = {
  readonly side: PairSide;
  /** The claims of a former side; undefined for a present one. */
  readonly retired?: readonly string[] | undefined;
  /** Undefined if it is unknown. */
  readonly content: RetiredNote["content"];
  /** The reason why the VM cannot boot from it. */
  readonly blocker: string | undefined;
};

export const listReplicaChoices = (context: GuestContext, view: PairView): readonly ReplicaChoice[] => [
  ...view.sides.map((side) => viewPresentReplica(context, view, side)),
  ...listFormerReplicas(context, view),
];

/** True if the side's claims are not the ones that it had when it last held the VM's data. */
export function hasOtherClaims(context: GuestContext, { notes }: PairView, side: PairSide): boolean {
  const recorded = notes.claims?.[side.node] ?? {};
  return (
    notes.override?.otherVolumesOn === side.node ||
    listWritableClaims(context, side).some(({ volume, uid }) => !isSameJson(recorded[volume] ?? uid, uid))
  );
}

/** The operator has created the side's volumes empty, and has never seen them in sync. */
const isUnfilled = ({ notes }: PairView, { node, isOrigin }: PairSide): boolean =>
  !isOrigin &&
  notes.override?.otherVolumesOn !== node &&
  (notes.claims === undefined
    ? notes.inSyncTerm === undefined && notes.running === undefined
    : !(node in notes.claims));

/** The side's reported content, unless the report may be about volumes that its node had before. */
function readCredibleContent(context: GuestContext, view: PairView, side: PairSide): ReplicaChoice["content"] {
  const reported = side.report?.content;
  const isDoubtful = isUnfilled(view, side) ? reported?.state === "Consistent" : hasOtherClaims(context, view, side);
  return (isDoubtful && !hasExaminedVolumes(side)) || mayBeBackedUpCopy(context, view, side) ? undefined : reported;
}

function viewPresentReplica(context: GuestContext, view: PairView, side: PairSide): ReplicaChoice {
  const name = `the replica on ${side.node}`;
  const content = readCredibleContent(context, view, side);
  if (content === undefined && isUnfilled(view, side)) {
    return { side, content, blocker: `${name} is Empty: it was never in sync` };
  }
  const missing = findMissingClaim(context, view, side);
  const blocker =
    describeUnbootable(name, content) ?? (missing === undefined ? undefined : `${name} lacks volume ${missing}`);
  return { side, content, blocker };
}

/** The most recently retired comes first. */
function listFormerReplicas(context: GuestContext, view: PairView): readonly ReplicaChoice[] {
  const notes = (view.notes.retired ?? []).filter(({ reason }) => reason !== "Detached").toReversed();
  const groups = Map.groupBy(notes, ({ namespace, replica }) => `${namespace}/${replica}`);
  return [...groups.values()].flatMap(([first, ...others]) =>
    first === undefined ? [] : [viewFormerReplica(context, view, first, [first, ...others])],
  );
}

function viewFormerReplica(
  context: GuestContext,
  view: PairView,
  { node, namespace, replica, isOrigin = false }: RetiredNote,
  notes: readonly RetiredNote[],
): ReplicaChoice {
  const side = viewFutureSide(context.observed, view, { node, vmi: { namespace, name: replica }, isOrigin });
  const name = `the retired replica on ${node}`;
  const claims = listWritableClaims(context, side);
  const missing = claims.find(({ uid }) => !notes.some((note) => note.uid === uid));
  const written = notes.filter((note) => claims.some(({ uid }) => uid === note.uid));
  const { content } = written.find((note) => describeUnbootable(name, note.content) !== undefined) ?? written[0] ?? {};
  return {
    side,
    retired: [...new Set([...written, ...notes].map(({ claim }) => claim))],
    content,
    blocker: describeUnbootable(name, content) ?? (missing && `${name} lacks volume ${missing.name}`),
  };
}

function formatChoice(
  { identity }: GuestContext,
  { side, retired, content }: ReplicaChoice,
  mayPeerBeUp: boolean,
): string {
  const name = `the ${retired === undefined ? "" : "retired "}replica on ${side.node}`;
  const age = content?.time === undefined ? " (may be stale)" : ` (data of ${content.time}, may be stale)`;
  const condition = isSideDown(side) ? ", once that node is back" : "";
  return `${name}${age}${condition}: ${formatForceOwnerCommand(identity, side.node, { retired: retired?.[0], mayPeerBeUp })}`;
}

const CHOICES_SHOWN_MAX = 2;

/** Advises the overrides that would work, except one for `rejected`, unless the other replica needs none. */
export function adviseOverride(
  context: GuestContext,
  view: PairView,
  rejected?: Pick<PairSide, "vmiName">,
  { mayPeerBeUp = true }: { readonly mayPeerBeUp?: boolean } = {},
): string {
  const standby = rejected && findBootingStandby(view);
  if (standby !== undefined && !isSameJson(standby.vmiName, rejected?.vmiName)) {
    return `wait for ${standby.node}, which boots the VM by itself if its replica was in sync`;
  }
  const choices = listReplicaChoices(context, view).filter(
    ({ side, blocker }) => blocker === undefined && !isSameJson(side.vmiName, rejected?.vmiName),
  );
  const shown = choices.toSorted((left, right) => Number(isSideDown(left.side)) - Number(isSideDown(right.side)));
  return shown.length === 0
    ? "no other replica has a complete copy, so restore the VM from a backup or a recovery point"
    : `select ${shown
        .slice(0, CHOICES_SHOWN_MAX)
        .map((choice) => formatChoice(context, choice, mayPeerBeUp || choice.retired !== undefined))
        .join("; or ")}`;
}

/**
 * Advises the override that ends a conflict of generations. It names a replica only if that loses nothing. A higher term does not
 * show this: a standby that took over while it was cut off has one, and lacks all that the primary has written since.
 */
export function adviseNewerReplica(context: GuestContext, view: PairView): string {
  const usable = view.sides.filter((side) => viewPresentReplica(context, view, side).blocker === undefined);
  const [one, other] = usable;
  if (one === undefined) {
    return adviseOverride(context, view);
  }
  const formatCommand = (node: string): string =>
    formatForceOwnerCommand(context.identity, node, { mayPeerBeUp: !isConflictOnBothSides(view) });
  if (other === undefined) {
    return `only the replica on ${one.node} can boot, and it may be stale: ${formatCommand(one.node)}`;
  }
  // Engines that refuse each other have compared newer facts than these reports.
  const isDisputed = usable.some(
    ({ report }) => report?.conditions.some(({ reason }) => reason === "GenerationConflict") === true,
  );
  const complete = usable.find((side) => !isDisputed && continuesReplica(side, peerOf(view, side)));
  return complete === undefined
    ? `${one.node} and ${other.node} may each have writes that the other lacks, whatever their terms, so select the one that ` +
        `served the clients: ${formatCommand("NODE")}`
    : `select the replica on ${complete.node}: ${formatCommand(complete.node)}`;
}

/** True if `side` is known to have all writes of `peer`. A replica on a node that is down may have run since its last report. */
function continuesReplica(side: PairSide, peer: PairSide): boolean {
  const [own, other] = [side, peer].map((each) => (isSideDown(each) ? undefined : each.report?.content?.generation));
  const isReverted = hasGoneBack(peer.report?.content?.serial, side.report?.content?.serial);
  return !isReverted && own?.isOwner === true && other !== undefined && findPeerConflict(other, own) === undefined;
}
