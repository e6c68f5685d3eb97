/**
 * Failover groups (spec.failover.group): guests that share the same two nodes and run on the same one.
 *
 * Co-location is enough for consistency. A FaultTolerant guest's output is released only after its epoch is
 * acknowledged, so anything that one member has received from another is covered by the sender's committed state.
 * Acknowledged but undelivered packets are in flight, as in any network. After a node failure each member resumes from
 * its own last epoch. The exception is a member without a standby, whose state is lost with its node.
 *
 * This module therefore decides only the location. All members compute the same `node`: the oldest member records where
 * the group was last co-located, and the first recorded member that now runs elsewhere, after a takeover or switchover,
 * determines the new node. The others switch over as soon as their standbys allow.
 *
 *   together on A --one member moves to B--> scattered --the others switch over--> together on B
 */
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { isTerminating } from "../objects/cluster-objects.ts";
import { type GroupNote, parseNotes } from "../objects/guest-notes.ts";
import { compareAge, listNodesOf, type Neighbour } from "../objects/neighbours.ts";
import { summarizePair } from "../objects/pair-summary.ts";
import { isSideInMaintenance, type PairView, peerOf } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

type Member = {
  readonly guest: string;
  readonly name: string;
  readonly nodes: readonly string[];
  /** The node that reports running the guest. */
  readonly primary: string | undefined;
  readonly note: GroupNote | undefined;
};

export type Group = {
  readonly name: string;
  /** The placed members, oldest first. */
  readonly members: readonly Member[];
  /** The two nodes that most of its running members have; undefined until one is placed. */
  readonly nodes: readonly string[] | undefined;
  readonly node: string | undefined;
};

/** Undefined for a guest without a group. */
export function viewGroup(observed: Observed<"neighbours" | "pair" | "protectedVm">): Group | undefined {
  const { protectedVm, pair } = observed;
  const name = protectedVm.spec.failover.group;
  if (name === undefined) {
    return undefined;
  }
  const others = observed.neighbours.filter((each) => each.protectedVm.spec?.failover?.group === name);
  const members = [{ protectedVm, pair }, ...others]
    .filter((each) => !isTerminating(each.protectedVm))
    .sort((left, right) => compareAge(left.protectedVm, right.protectedVm))
    .flatMap(viewMember);
  const running = members.filter(({ primary }) => primary !== undefined);
  const nodes = findMostCommon((running.length === 0 ? members : running).map((each) => [...each.nodes].sort()));
  return { name, members, nodes, node: findNode(members) ?? nodes?.[0] };
}

function viewMember({ protectedVm, pair }: Neighbour): readonly Member[] {
  if (pair === undefined) {
    return [];
  }
  const { guest, primary } = summarizePair(pair);
  return [
    {
      guest,
      name: protectedVm.metadata.name,
      nodes: listNodesOf(pair),
      note: parseNotes(pair)?.group,
      // A guest that is being created counts as running where it is meant to start.
      primary: pair.status?.sides === undefined ? pair.spec?.roles?.primary : primary,
    },
  ];
}

function findNode(members: readonly Member[]): string | undefined {
  const note = members[0]?.note;
  if (note === undefined) {
    return findMostCommon(members.flatMap(({ primary }) => primary ?? []));
  }
  const moved = members.find(
    ({ guest, primary }) => primary !== undefined && primary !== note.node && note.guests.includes(guest),
  );
  return moved?.primary ?? note.node;
}

/** If several values are equally common, the first of them. */
function findMostCommon<Value>(values: readonly Value[]): Value | undefined {
  const count = (value: Value): number => values.filter((each) => String(each) === String(value)).length;
  return values.reduce<Value | undefined>(
    (best, value) => (best === undefined || count(value) > count(best) ? value : best),
    undefined,
  );
}

/** Plans the oldest member's group note. The previous note is retained until the group is co-located. */
export function planGroupNote(group: Group | undefined, guest: string): GroupNote | undefined {
  const [oldest] = group?.members ?? [];
  return group === undefined || oldest?.guest !== guest ? undefined : recordColocation(group, oldest.note);
}

function recordColocation({ members, node }: Group, note: GroupNote | undefined): GroupNote | undefined {
  const running = members.filter(({ primary }) => primary !== undefined);
  if (node === undefined || running.length === 0 || running.some(({ primary }) => primary !== node)) {
    return note;
  }
  // While a guest changes sides, no node reports that it runs it; the note keeps it in the group.
  const before = note?.node === node ? note.guests : [];
  const guests = members.filter((member) => member.primary !== undefined || before.includes(member.guest));
  return { node, guests: guests.map((member) => member.guest) };
}

/** Returns the reason for a switchover, or undefined if the guest is with its group or cannot join it. */
export function findGroupSwitchoverReason(group: Group | undefined, view: PairView): string | undefined {
  const { primary } = view;
  if (group?.node === undefined || primary === undefined || primary.node === group.node) {
    return undefined;
  }
  const peer = peerOf(view, primary);
  return peer.node === group.node && !isSideInMaintenance(peer)
    ? `its group ${group.name} is on ${group.node}`
    : undefined;
}

/** Lists the nodes that may replace a side. Undefined means any node. */
export function listGroupReplacementNodes(
  group: Group | undefined,
  guest: string,
  { lost, survivor }: { readonly lost: string; readonly survivor: string },
): readonly string[] | undefined {
  const others = (group?.members ?? []).filter((member) => member.guest !== guest && member.primary !== undefined);
  const memberNodes = others.filter(({ nodes }) => nodes.includes(survivor)).flatMap(({ nodes }) => nodes);
  const candidates = memberNodes.filter((node) => node !== survivor && node !== lost);
  if (candidates.length > 0) {
    return candidates;
  }
  // No guest of the group is where this one could stay, so it moves to the nodes of the others.
  return others.length > 0 && memberNodes.length === 0 ? group?.nodes?.filter((node) => node !== lost) : undefined;
}

/** Returns the reason to move the standby, or undefined if it is on one of the group's nodes. */
export function findGroupRelocationReason(group: Group | undefined, view: PairView): string | undefined {
  const { primary } = view;
  if (group?.nodes === undefined || primary === undefined || group.nodes.includes(peerOf(view, primary).node)) {
    return undefined;
  }
  return `its group ${group.name} is on ${group.nodes.join(" and ")}`;
}

/** Undefined while the guest is with its group, or has no nodes yet. */
export function describeScatteredGroup(group: Group | undefined, view: PairView): string | undefined {
  const { nodes, node, name } = group ?? {};
  if (nodes === undefined || node === undefined || name === undefined) {
    return undefined;
  }
  const own = view.sides.map((side) => side.node);
  if (own.some((each) => !nodes.includes(each))) {
    return (
      `group ${name} is on ${nodes.join(" and ")}, this VM on ${own.join(" and ")}: it joins the group once a replica can ` +
      "be created there; if this persists, check that its placement allows those nodes"
    );
  }
  const where = view.primary?.node;
  return where === undefined || where === node
    ? undefined
    : `group ${name} is on ${node}, this VM still runs on ${where}: it follows as soon as its standby is in sync`;
}

const STATUS_MEMBERS_MAX = 64;

export function encodeGroup(group: Group | undefined): ProtectedVmStatus["group"] {
  if (group === undefined || group.members.length === 0) {
    return undefined; // The API server treats an empty list as absent, but `members` is required.
  }
  const { name, node, members } = group;
  return {
    name,
    ...omitUndefined({ node }),
    members: members
      .slice(0, STATUS_MEMBERS_MAX)
      .map((member) => ({ name: member.name, ...omitUndefined({ primary: member.primary }) })),
  };
}
