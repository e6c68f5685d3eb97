/**
 * Creation: gives a new VM its two nodes and its GuestPair.
 *
 *   from a template, or with a restart:  reserved --> placed --> the GuestPair --> the first start (first-start.ts)
 *   by live protection:                  placed --> the GuestPair --> it migrates (live-protection/core/plan/migration-plan.ts)
 *
 * Nodes are chosen once, so all placement inputs must be final. The location of an adopted VirtualMachine's volumes can still change,
 * because KubeVirt may be starting it concurrently on any node. So the VirtualMachine is reserved first, and placed afterwards.
 */
import {
  findUnmanagedVmi,
  isReserved,
  mayHaveGuest,
  mayRestart,
  planReservation,
  planVmRestore,
} from "../../../cluster/core/sides/adoption.ts";
import { type Vmi, isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { decideLiveStart, findPreviousRestartNeeded } from "../../../live-protection/core/plan/live-start.ts";
import { viewGroup } from "../../../cluster/core/pair/guest-group.ts";
import { listSaturatedLinks } from "../../../cluster/core/objects/link-capacity.ts";
import {
  encodeNewPair,
  type Placed,
  describePortExhaustion,
  type GuestContext,
} from "../../../cluster/core/pair/pair-spec.ts";
import { listOwnQuorums, listQuorumsOf } from "../../../cluster/core/pair/pair-quorum.ts";
import { ORIGINAL_ANNOTATION } from "../../../cluster/core/guest/original-spec.ts";
import { findCreationConflict } from "../../../cluster/core/guest/claim-users.ts";
import { planFirstCdDrive } from "../cd/drive-presence.ts";
import { listFaults } from "../../../cluster/core/guest/pair-view.ts";
import { planLeftoverCleanup } from "../../../cluster/core/sides/rebound-volume.ts";
import { decidePlacement, type PlacementInput } from "../../../cluster/core/pair/placement.ts";
import { encodePlacementInput } from "../../../cluster/core/pair/placement-input.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findLastNode, findUnreachable, listOriginalClaims } from "../../../cluster/core/pair/volume-affinity.ts";
import type { VmFacts, Outcome, Findings } from "../../../cluster/core/operation.ts";
import { viewMigration, hasArrived } from "../../../live-protection/core/plan/migration-view.ts";
import { findSource, findAnySource } from "../../../cluster/core/guest/guest-source.ts";
import { pinRunningMachine } from "../../../cluster/core/guest/machine-pinning.ts";
import { planMigration } from "../../../live-protection/core/plan/migration-plan.ts";
import { identifyGuest } from "../../../cluster/core/guest/guest-identity.ts";
import type { StalledProblem } from "../../../cluster/core/sides/side-template.ts";
import type { StalledReason } from "../../../api/conditions.ts";
import { findMissingAttachment } from "../../../cluster/core/guest/guest-networks.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

const MIGRATION_RECHECK_MS = 5_000;

/** Plans a migration into the GuestPair. The pair has no roles, terms or faults yet, so the status is that of a VM being created. */
export function planLiveProtection({ observed, view }: VmFacts<"observed" | "view">): Outcome | undefined {
  const migration = view && viewMigration(view);
  if (migration === undefined || hasArrived(migration)) {
    return undefined;
  }
  const choice = findSource(observed);
  const source = choice.tag === "found" ? pinRunningMachine(choice.source, migration.view.notes.running) : undefined;
  const { actions, findings, events } = planMigration(
    { observed, identity: identifyGuest(observed), migration },
    source,
  );
  const message = `waiting for ${findings.waitsFor ?? "the end of the migration"}`;
  const deleting = isTerminating(observed.protectedVm) ? message : undefined;
  const all = { view: undefined, faults: listFaults(observed, []), deleting, ...findings };
  return { actions, events, findings: all, recheckAfterMs: MIGRATION_RECHECK_MS };
}

export function planCreation({ view, readContext }: VmFacts<"view" | "readContext">): Outcome | undefined {
  if (view !== undefined) {
    return undefined;
  }
  const context = readContext();
  const { observed, source, identity } = context;
  const conflict = findCreationConflict(observed);
  if (conflict !== undefined) {
    return planUnprotectable(context, { reason: "StorageUnusable", message: conflict });
  }
  const unmanagedVmi = findUnmanagedVmi(observed, source, identity.guest);
  if (unmanagedVmi !== undefined && mayHaveGuest(unmanagedVmi) && !mayRestart(observed)) {
    const restartNeeded = findPreviousRestartNeeded(observed, unmanagedVmi);
    return restartNeeded === undefined ? planLive(context, unmanagedVmi) : stall(restartNeeded, planUnreserve(context));
  }
  const plan = planStart(context, unmanagedVmi);
  return { ...plan, findings: { ...plan.findings, liveProtection: undefined } };
}

function planLive(context: GuestContext, unmanagedVmi: Vmi): Outcome {
  const start = decideLiveStart(context, unmanagedVmi, encodeFirstPlacement(context, unmanagedVmi));
  if (start.tag === "waiting") {
    return start.plan;
  }
  const { findings } = start;
  if (start.tag === "refused") {
    return { actions: planUnreserve(context), findings };
  }
  // A record that an earlier pair has left may name the target as the owner, which would then boot its empty disks.
  const { pair } = start;
  const recordDeletion: Action = {
    tag: "deleteRecord",
    guest: context.identity.guest,
    quorums: listQuorumsOf(pair.spec.quorum),
  };
  return { actions: [recordDeletion, { tag: "applyPair", pair }], findings };
}

/** The guest is started under protection, after a restart if it runs. */
function planStart(context: GuestContext, unmanagedVmi: Vmi | undefined): Outcome {
  const { observed, source } = context;
  const placement = decidePlacement(encodeFirstPlacement(context, unmanagedVmi));
  if (placement.tag === "stalled") {
    return stall(placement, planUnreserve(context));
  }
  const leftovers = planLeftoverCleanup(context);
  if (leftovers !== undefined) {
    return { actions: leftovers.actions, findings: { waitsFor: leftovers.waitsFor } };
  }
  const { actions, waitsFor, settlesInMs } = planReservation(observed, source, unmanagedVmi);
  return waitsFor === undefined ? planPair(context, placement) : { actions, findings: { waitsFor, settlesInMs } };
}

const stall = (stalled: StalledProblem, actions: readonly Action[] = []): Outcome => ({
  actions,
  findings: { stalled },
});

/** For a guest without a pair that cannot be protected. Its VirtualMachine may have been reserved for a migration before. */
export function planUnprotectable(context: GuestContext, stalled: StalledProblem): Outcome {
  const before = context.observed.previous?.liveProtection;
  const liveProtection = before?.phase === "Preparing" ? undefined : before;
  return { actions: planUnreserve(context), findings: { stalled, liveProtection } };
}

/** Releases an unneeded reservation of a VirtualMachine, so that its owner can start it. */
function planUnreserve({ observed, source, identity }: GuestContext): readonly Action[] {
  const isChanged = source.virtualMachine?.metadata.annotations?.[ORIGINAL_ANNOTATION] !== undefined;
  return isChanged ? planVmRestore(observed, identity.guest) : [];
}

function encodeFirstPlacement(context: GuestContext, unmanagedVmi: Vmi | undefined): PlacementInput {
  const { observed, source } = context;
  const group = viewGroup(observed);
  const hasCheckpoints = observed.protectedVm.spec.mode === "FaultTolerant";
  const claims = listOriginalClaims(observed, source);
  const unreachable = observed.nodes.flatMap((node) => {
    const why = findUnreachable(observed, claims, node);
    return why === undefined ? [] : [[node.metadata.name, why] as const];
  });
  return encodePlacementInput(context, {
    faults: listFaults(observed, []),
    current: unmanagedVmi?.status?.nodeName ?? findLastNode(claims),
    unreachable: new Map(unreachable),
    group: group?.nodes && { name: group.name, nodes: group.nodes, first: group.node ?? "" },
    saturatedLinks: hasCheckpoints ? listSaturatedLinks(observed.linkUsage, observed.nodes) : new Map(),
  });
}

function planPair(context: GuestContext, placement: Placed): Outcome {
  const [first, second] = [placement.first.metadata.name, placement.second.metadata.name];
  const pair = encodeNewPair(context, placement, planFirstCdDrive(context.observed));
  if (pair === undefined) {
    return stall(describePortExhaustion(context, placement));
  }
  // If an earlier pair was abandoned, the quorum may still have its record, which names another node as the owner.
  const { observed, source, identity } = context;
  const isRunning = findUnmanagedVmi(observed, source, identity.guest) !== undefined;
  const hadPair = isReserved(source) || isRunning || observed.previous?.liveProtection?.attempt !== undefined;
  const deletion: Action = { tag: "deleteRecord", guest: identity.guest, quorums: listOwnQuorums(observed) };
  return {
    actions: [...(hadPair ? [deletion] : []), { tag: "applyPair", pair }],
    findings: { waitsFor: "the replicas to be created" },
    events: [{ type: "Normal", reason: "Placed", message: `the VM starts on ${first}, its standby on ${second}` }],
  };
}

/**
 * Grace period for the references of a new ProtectedVM. Helm and Argo CD may create it before the VirtualMachine, SplitSitePair or
 * network of the same commit, and take Stalled for a failure.
 */
const GRACE_MS = 60_000;
const MISSING_REFERENCE: readonly StalledReason[] = ["VirtualMachineNotFound", "SplitSitePairNotFound"];

export function applyReferenceGrace(observed: Observed, findings: Findings): Findings {
  const { protectedVm, pair, nowMs } = observed;
  const { stalled } = findings;
  const isNew =
    pair === undefined && elapsedSince(Date.parse(protectedVm.metadata.creationTimestamp ?? ""), nowMs) < GRACE_MS;
  return isNew &&
    stalled !== undefined &&
    (MISSING_REFERENCE.includes(stalled.reason) || isAboutMissingNetwork(observed, stalled.message))
    ? { ...findings, stalled: undefined, waitsFor: `a referenced object: ${stalled.message}` }
    : findings;
}

/** The reason NotProtectable has other causes too, which no wait removes. */
function isAboutMissingNetwork(observed: Observed, message: string): boolean {
  const choice = findAnySource(observed);
  const missing = choice.tag === "found" ? findMissingAttachment(observed, choice.source) : undefined;
  return missing !== undefined && message.endsWith(missing);
}
