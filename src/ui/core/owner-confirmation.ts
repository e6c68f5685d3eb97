/** Preconditions and confirmation prompt for forcing a guest's owner against the quorum. */
import type { RetiredVolume } from "../../api/retired-volumes.ts";
import {
  findRetired,
  formatUnknownRetired,
  listRetired,
  listRetiredWith,
} from "../../cluster/core/objects/retired-views.ts";
import { findMigration, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";
import { type ContentView, explainContents, formatContent, isUnbootable, listReplicaViews } from "./content-text.ts";
import { explainRetired } from "./retired-table.ts";

/** `retired` is the claim of a retired volume on `node`. Without it, the node's replica is selected. */
export type OwnerChoice = { readonly node: string; readonly retired?: string | undefined };

/** A detached disk is not a whole copy of the VM, and a volume without a record has no node. */
const listSelectable = (vm: ProtectedVmView): readonly RetiredVolume[] =>
  listRetired(vm).filter(({ reason, node }) => reason !== "Detached" && node !== undefined);

/** The nodes that have a replica, or the retired volumes of one. */
export const listOwnerCandidates = (vm: ProtectedVmView): readonly string[] => [
  ...new Set([...listReplicaViews(vm), ...listSelectable(vm)].flatMap(({ node }) => node ?? [])),
];

/** A node without a replica stands for its retired volumes, if these belong to one former replica. */
export function resolveOwnerChoice(vm: ProtectedVmView, choice: OwnerChoice): OwnerChoice {
  const { node, retired } = choice;
  const [first, ...others] = listSelectable(vm).filter((volume) => volume.node === node);
  const isAmbiguous = others.some(({ replica }) => replica !== first?.replica);
  const hasReplica = listReplicaViews(vm).some((replica) => replica.node === node);
  return retired !== undefined || hasReplica || isAmbiguous ? choice : { node, retired: first?.claim };
}

function listChosenVolumes(vm: ProtectedVmView, { retired }: OwnerChoice): readonly RetiredVolume[] {
  const volume = retired === undefined ? undefined : findRetired(vm, retired);
  return volume === undefined ? [] : listRetiredWith(vm, volume);
}

function listChosenContents(vm: ProtectedVmView, choice: OwnerChoice): readonly (ContentView | undefined)[] {
  // During live protection the VM may still be in its original VMI, which no replica's content describes.
  if (findMigration(vm) !== undefined) {
    return [];
  }
  return choice.retired === undefined
    ? [listReplicaViews(vm).find(({ node }) => node === choice.node)?.content]
    : listChosenVolumes(vm, choice).map(({ content }) => content);
}

/** Returns why the choice must not own the guest. The operator may find further blockers. */
export function findOwnerBlocker(vm: ProtectedVmView, choice: OwnerChoice): string | undefined {
  const { node, retired } = choice;
  const { phase, sourceNode = "its node", targetNode } = vm.status?.liveProtection ?? {};
  if (node === targetNode && (phase === "Preparing" || phase === "Disks")) {
    return `${node} has no complete copy of ${vm.metadata.name}: the VM has not left its original VMI on ${sourceNode}`;
  }
  return findSelectionProblem(vm, choice) ?? findContentProblem(vm, choice, retired ?? `the replica on ${node}`);
}

function findSelectionProblem(vm: ProtectedVmView, { node, retired }: OwnerChoice): string | undefined {
  const claims = listSelectable(vm).flatMap((volume) => (volume.node === node ? [volume.claim] : []));
  if (retired === undefined) {
    return claims.length === 0 || listReplicaViews(vm).some((replica) => replica.node === node)
      ? undefined
      : `${node} has the retired volumes of several replicas: name one of ${claims.join(", ")} with --retired`;
  }
  if (findRetired(vm, retired) === undefined) {
    return formatUnknownRetired(vm, retired);
  }
  return claims.includes(retired)
    ? undefined
    : `${retired} is not a volume of a former replica on ${node}; see: kubectl twinrun retired ${vm.metadata.name}`;
}

function findContentProblem(vm: ProtectedVmView, choice: OwnerChoice, subject: string): string | undefined {
  const content = listChosenContents(vm, choice).find(isUnbootable);
  return content && `${subject} is ${formatContent(content)}, so the VM cannot run from it; ${formatAlternatives(vm)}`;
}

function formatAlternatives(vm: ProtectedVmView): string {
  const replicas = listReplicaViews(vm).filter(({ content }) => content?.state === "Consistent");
  const formerReplicas = listSelectable(vm).filter(
    (volume) => volume.content?.state === "Consistent" && listRetiredWith(vm, volume)[0] === volume,
  );
  const choices = [
    ...replicas.map(({ node, content }) => `--force-owner ${node} (${formatContent(content)})`),
    ...formerReplicas.map(
      ({ node = "", claim, content }) => `--force-owner ${node} --retired ${claim} (${formatContent(content)})`,
    ),
  ];
  return choices.length === 0
    ? "no copy is known to be Consistent: bring the other node back, or recover the VM from a vault"
    : `use ${choices.join(" or ")}`;
}

export function buildForceOwnerConfirmation(vm: ProtectedVmView, choice: OwnerChoice): ConfirmationPrompt {
  const { name } = vm.metadata;
  const { node, retired } = choice;
  const others = listReplicaViews(vm)
    .map((replica) => replica.node)
    .filter((each) => each !== node)
    .join(", ");
  const outcome = retired === undefined ? formatOutcome(vm, node) : "boots the VM from these retired volumes";
  return {
    explains: [
      ...explainContents(vm),
      ...listChosenVolumes(vm, choice).map(explainRetired),
      `${node} becomes the owner of ${name}, overriding the quorum's record, and ${outcome}.`,
      ...(listChosenContents(vm, choice).includes(undefined)
        ? ["The selected content is Unknown: it may be empty or only partly copied."]
        : []),
      "Volumes that may have newer writes are retired: the VM continues without those writes.",
      `If the other replica${others === "" ? "" : ` (${others})`} runs the VM or comes back with it, the result is SPLIT BRAIN: clients see two VMs, and the writes of one are lost.`,
    ],
    asks: `Are you sure that the other replica of ${name} is down?`,
    word: name,
  };
}

function formatOutcome({ status }: ProtectedVmView, node: string): string {
  const { phase, sourceNode } = status?.liveProtection ?? {};
  if (phase !== "Switch" && phase !== "Memory") {
    return "runs the VM from its local state";
  }
  return node === sourceNode
    ? "the VM resumes there in its original VMI, unprotected. If it has run on the target node since the switch began, those changes are lost"
    : "resumes the VM if its full state has arrived. If not, it has only a copy of the disks, which may be missing writes";
}
