/**
 * Creation of a guest's GuestPair. Nodes are chosen once, so all placement inputs must be final. The location of an
 * adopted VirtualMachine's volumes can still change, because KubeVirt may be starting it concurrently on any node. So
 * the VirtualMachine is reserved first, and placed afterwards.
 */
import {
  findStranger,
  isReserved,
  mayHaveGuest,
  mayRestart,
  planReservation,
  planReturn,
} from "../../cluster/core/sides/adoption.ts";
import { type Vmi } from "../../cluster/core/objects/cluster-objects.ts";
import { decideLiveBeginning, recallRestartNeeded } from "../../live-protection/core/plan/live-beginning.ts";
import { viewGroup } from "../../cluster/core/pair/guest-group.ts";
import { listFullLinks } from "../../cluster/core/objects/link-capacity.ts";
import { encodeNewPair, type Placed, sayNoPort, type Subject } from "../../cluster/core/pair/pair-spec.ts";
import { listOwnQuorums, listQuorumsOf } from "../../cluster/core/pair/pair-quorum.ts";
import { ORIGINAL_ANNOTATION } from "../../cluster/core/guest/original-spec.ts";
import { listFaults } from "../../cluster/core/guest/pair-view.ts";
import { planRemains } from "../../cluster/core/sides/rebound-volume.ts";
import { decidePlacement, type PlacementInput } from "../../cluster/core/pair/placement.ts";
import { encodePlacementInput } from "../../cluster/core/pair/placement-input.ts";
import { type Action, type PlannedEvent } from "../../cluster/core/guest/plan-types.ts";
import { type Findings } from "./plan-findings.ts";
import { findLastNode, findUnreachable, listOriginalClaims } from "../../cluster/core/pair/volume-places.ts";

export type PartialPlan = {
  readonly actions: readonly Action[];
  readonly findings: Omit<Findings, "guest" | "view" | "faults">;
  readonly events: readonly PlannedEvent[];
};

export function planCreation(subject: Subject): PartialPlan {
  const { observed, source, identity } = subject;
  const stranger = findStranger(observed, source, identity.guest);
  if (stranger !== undefined && mayHaveGuest(stranger) && !mayRestart(observed)) {
    const unasked = recallRestartNeeded(observed, stranger);
    return unasked === undefined ? planLive(subject, stranger) : stall(unasked, planRelinquish(subject));
  }
  const plan = planStart(subject, stranger);
  return { ...plan, findings: { ...plan.findings, liveProtection: undefined } };
}

function planLive(subject: Subject, stranger: Vmi): PartialPlan {
  const beginning = decideLiveBeginning(subject, stranger, encodeFirstPlacement(subject, stranger));
  if (beginning.tag === "waiting") {
    return beginning.plan;
  }
  const { findings } = beginning;
  if (beginning.tag === "refused") {
    return { actions: planRelinquish(subject), findings, events: [] };
  }
  // A record that an earlier pair has left may name the target as the owner, which would then boot its empty disks.
  const { pair } = beginning;
  const forget: Action = {
    tag: "deleteRecord",
    guest: subject.identity.guest,
    quorums: listQuorumsOf(pair.spec.quorum),
  };
  return { actions: [forget, { tag: "applyPair", pair }], findings, events: [] };
}

/** The guest is started under protection, after a restart if it runs. */
function planStart(subject: Subject, stranger: Vmi | undefined): PartialPlan {
  const { observed, source } = subject;
  const placement = decidePlacement(encodeFirstPlacement(subject, stranger));
  if (placement.tag === "stalled") {
    return stall(placement, planRelinquish(subject));
  }
  const remains = planRemains(subject);
  if (remains !== undefined) {
    return { actions: remains.actions, findings: { waitsFor: remains.waitsFor }, events: [] };
  }
  const { actions, waitsFor, settlesInMs } = planReservation(observed, source, stranger);
  return waitsFor === undefined
    ? planPair(subject, placement)
    : { actions, findings: { waitsFor, settlesInMs }, events: [] };
}

const stall = (stalled: NonNullable<Findings["stalled"]>, actions: readonly Action[] = []): PartialPlan => ({
  actions,
  findings: { stalled },
  events: [],
});

/** For a guest without a pair that cannot be protected. Its VirtualMachine may have been held for a migration before. */
export function planUnprotectable(subject: Subject, stalled: NonNullable<Findings["stalled"]>): PartialPlan {
  const before = subject.observed.previous?.liveProtection;
  const liveProtection = before?.phase === "Preparing" ? undefined : before;
  return { actions: planRelinquish(subject), findings: { stalled, liveProtection }, events: [] };
}

/** Releases an unneeded reservation of a VirtualMachine, so that its owner can start it. */
function planRelinquish({ observed, source, identity }: Subject): readonly Action[] {
  const isChanged = source.virtualMachine?.metadata.annotations?.[ORIGINAL_ANNOTATION] !== undefined;
  return isChanged ? planReturn(observed, identity.guest) : [];
}

function encodeFirstPlacement(subject: Subject, stranger: Vmi | undefined): PlacementInput {
  const { observed, source } = subject;
  const group = viewGroup(observed);
  const hasCheckpoints = observed.protectedVm.spec.mode === "FaultTolerant";
  const claims = listOriginalClaims(observed, source);
  const unreachable = observed.nodes.flatMap((node) => {
    const why = findUnreachable(observed, claims, node);
    return why === undefined ? [] : [[node.metadata.name, why] as const];
  });
  return encodePlacementInput(subject, {
    faults: listFaults(observed, []),
    current: stranger?.status?.nodeName ?? findLastNode(claims),
    unreachable: new Map(unreachable),
    group: group?.nodes && { name: group.name, nodes: group.nodes, first: group.node ?? "" },
    fullLinks: hasCheckpoints ? listFullLinks(observed.linkUses, observed.nodes) : new Map(),
  });
}

function planPair(subject: Subject, placement: Placed): PartialPlan {
  const [first, second] = [placement.first.metadata.name, placement.second.metadata.name];
  const pair = encodeNewPair(subject, placement);
  if (pair === undefined) {
    return stall(sayNoPort(subject, placement));
  }
  // If an earlier pair was abandoned, the quorum may still have its record, which names another node as the owner.
  const hadPair = isReserved(subject.source) || subject.observed.previous?.liveProtection?.attempt !== undefined;
  const forgets = hadPair ? [forgetRecord(subject)] : [];
  return {
    actions: [...forgets, { tag: "applyPair", pair }],
    findings: { waitsFor: "the GuestPair" },
    events: [{ type: "Normal", reason: "Placed", message: `the VM starts on ${first}, its standby on ${second}` }],
  };
}

const forgetRecord = ({ observed, identity }: Subject): Action => ({
  tag: "deleteRecord",
  guest: identity.guest,
  quorums: listOwnQuorums(observed),
});
