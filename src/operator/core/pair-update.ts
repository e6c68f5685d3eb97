/** The notes and changes of all operations, as one update of the GuestPair. */
import type { GuestNotes } from "../../api/notes-schema.ts";
import type { GuestPairSpec } from "../../api/guest-pair.ts";
import { type PairView, type PairSide, listDrained } from "../../cluster/core/guest/pair-view.ts";
import type { RolePlan } from "../../cluster/core/pair/pair-roles.ts";
import { type Replacement, type GuestContext, encodePair, planOrigin } from "../../cluster/core/pair/pair-spec.ts";
import type { RetiredNote } from "../../api/retired-volumes.ts";
import type { DesiredPair } from "../../cluster/core/guest/plan-types.ts";
import { planExemptionsNote } from "../../cluster/core/pair/spec-difference.ts";
import { planMachineNotes } from "../../cluster/core/guest/machine-pinning.ts";
import { decideTranslatedNetworks } from "../../cluster/core/guest/translated-networks.ts";
import { planRebootNote } from "../../cluster/core/pair/failed-switchovers.ts";
import { planStartAt } from "../../cluster/core/pair/start-order.ts";
import { planGroupNote, viewGroup } from "../../cluster/core/pair/guest-group.ts";
import { planMacsNote } from "../../cluster/core/guest/retained-macs.ts";
import { planHolderNote } from "../../cluster/core/pair/claim-holder.ts";
import { planLivenessNote } from "../../cluster/core/guest/liveness-note.ts";
import { planUnschedulableNote } from "../../cluster/core/pair/unschedulable.ts";
import { planTakeoverNote } from "../../cluster/core/guest/takeover-note.ts";
import { planEvacuationNote } from "./move/degraded-nodes.ts";
import { planPreferredNote } from "./move/preferred-node.ts";
import { planFetchNotes, planCopiedToOrigin } from "../../cluster/core/guest/fetch-notes.ts";
import { addRollbackGuard } from "../../cluster/core/objects/guest-notes.ts";
import { awaitsResume } from "../../cluster/core/objects/vm-identity.ts";
import { findAdmissionBlocker } from "../../cluster/core/pair/pair-admission.ts";
import { planLauncherPods } from "../../cluster/core/pair/launcher-pods.ts";
import { recoveryStatus } from "../../api/recover-from.ts";

export type PairResize = { readonly note: GuestNotes["resize"]; readonly diskSizes: GuestPairSpec["diskSizes"] };

const decidePairResize = ({ notes, pair }: PairView, { resize }: PairUpdate): PairResize =>
  resize ?? { note: notes.resize, diskSizes: pair.spec.diskSizes };

const decideRetired = ({ notes }: PairView, { retired = notes.retired ?? [] }: PairUpdate): GuestNotes["retired"] =>
  retired.length === 0 ? undefined : [...retired];

export type PairUpdate = {
  /** Default: unchanged. */
  readonly resize?: PairResize;
  readonly rolePlan: RolePlan;
  readonly intent: GuestPairSpec["intent"];
  readonly replacement: Replacement | undefined;
  /** A replica that takes the place of the one on its node. */
  readonly moved?: PairSide | undefined;
  /** The node of `moved`, if that takes over the claims of the replica there. */
  readonly heirNode?: string | undefined;
  readonly work: Pick<GuestNotes, "turnAt" | "trial"> & { readonly settledFor?: string | undefined };
  /** Default: unchanged. */
  readonly power?: GuestPairSpec["power"];
  readonly claims: GuestNotes["claims"];
  readonly blockClaims?: GuestNotes["blockClaims"];
  /** Default: unchanged. */
  readonly retired?: readonly RetiredNote[];
  /** Default: unchanged. */
  readonly override?: GuestNotes["override"];
  readonly firstStart?: GuestNotes["firstStart"];
  readonly coldStart?: GuestNotes["coldStart"];
  readonly autoRestart?: GuestNotes["autoRestart"];
  /** Default: unchanged. */
  readonly volumeCheck?: GuestNotes["volumeCheck"];
};

/** Encodes the update of an existing pair. */
export function encodePairUpdate(context: GuestContext, view: PairView, change: PairUpdate): DesiredPair {
  const { rolePlan, replacement, work, claims } = change;
  const { notes } = view;
  const { note: resize, diskSizes } = decidePairResize(view, change);
  return encodePair(context, view, {
    ...change,
    notes: {
      ...planIdentityNotes(context, view),
      exemptions: planExemptionsNote(context.observed, view),
      ...planMachineNotes(context.source, view),
      expansion: context.source.expansion,
      translatedNetworks: decideTranslatedNetworks(context.observed, context.source.spec, view),
      inSyncTerm: view.isInSync ? view.term : notes.inSyncTerm,
      rolesAt: rolePlan.rolesAt,
      requestTerm: planRequestTerm(view, rolePlan),
      turnAt: work.turnAt,
      trial: work.trial,
      reboot: planRebootNote(context.observed, view),
      startAt: planStartAt(context.observed, view),
      drained: listDrained(view),
      group: planGroupNote(viewGroup(context.observed), view.pair.metadata.name),
      virtualMachineUid: context.source.virtualMachine?.metadata.uid,
      macs: planMacsNote(context.source, context.identity.uid),
      claims,
      blockClaims: change.blockClaims,
      hashedDisks: view.sides[0].hashedNames,
      claimHolder: planHolderNote(context.observed, view, planOrigin(view, change)),
      retired: decideRetired(view, change),
      override: decideOverrideNote(context, view, change),
      resize,
      firstStart: change.firstStart,
      coldStart: change.coldStart,
      followsRunStrategy: notes.followsRunStrategy,
      autoRestart: change.autoRestart,
      liveness: planLivenessNote(context.observed, context.source, view),
      ...decideCheckNotes(view, change),
      unschedulable: planUnschedulableNote(context.observed, view, replacement?.lost),
      ...planLauncherNotes(context, view, rolePlan),
      takeover: planTakeoverNote(view, context.observed.nowMs),
      fled: planEvacuationNote(context.observed, view, rolePlan, replacement?.lost),
      preferred: planPreferredNote(context.observed, view, change),
      ...planFetchNotes(context.observed, context.source, view),
      copiedToOrigin: planCopiedToOrigin(view, change.heirNode),
    },
    settledFor: work.settledFor,
    diskSizes,
  });
}

/** Agents read only the cycle. */
const decideCheckNotes = (
  { notes }: PairView,
  { volumeCheck }: PairUpdate,
): Pick<GuestNotes, "checkCycle" | "volumeCheck"> => ({
  checkCycle: volumeCheck?.cycle ?? notes.checkCycle,
  volumeCheck: volumeCheck ?? notes.volumeCheck,
});

/** A pair that was restored without its status has no term until its engines report. */
const planRequestTerm = ({ term }: PairView, { override, failoverFrom }: RolePlan): number | undefined =>
  (override ?? failoverFrom) === undefined || term === 0 ? undefined : term;

function decideOverrideNote({ observed }: GuestContext, view: PairView, change: PairUpdate): GuestNotes["override"] {
  const note = "override" in change ? change.override : view.notes.override;
  const adopted = observed.protectedVm.spec.virtualMachineRef?.name;
  return adopted === undefined || planOrigin(view, change) !== undefined ? note : addRollbackGuard(note, adopted);
}

function planLauncherNotes(
  { observed }: GuestContext,
  view: PairView,
  { override }: RolePlan,
): Pick<GuestNotes, "launcherPods" | "isPending"> {
  // A restored VM gets no pod before an engine has carried out the override that confirms the restore.
  const isConfirmed = override !== undefined && awaitsResume(view.pair, observed.protectedVm.metadata);
  const isPending = !isConfirmed && findAdmissionBlocker(observed, view) !== undefined;
  return { launcherPods: planLauncherPods(view, observed.nowMs), isPending: isPending || undefined };
}

/** Plans the notes that a restore needs. */
function planIdentityNotes(
  { identity, observed }: GuestContext,
  view: PairView,
): Pick<GuestNotes, "id" | "series" | "resumedBy" | "owner" | "recovered"> {
  const { resumedBy, recovered } = view.notes;
  const recovery = observed.previous?.recovery;
  // Parsing puts the fields in a fixed order, so that the text of the notes does not change with the next plan.
  const completed =
    recovery?.completedAt === undefined ? undefined : recoveryStatus.safeParse({ ...recovery, return: undefined }).data;
  return {
    id: identity.uid,
    series: identity.series,
    resumedBy,
    owner: planOwnerNote(view),
    recovered: recovered ?? completed,
  };
}

/** Another owner without a later term comes from a restored quorum, and counts only when both replicas are equal again. */
function planOwnerNote({ primary, term, isInSync, notes }: PairView): GuestNotes["owner"] {
  const isCurrent = isInSync || term > (notes.owner?.term ?? 1);
  return primary !== undefined && isCurrent ? { node: primary.node, term } : notes.owner;
}
