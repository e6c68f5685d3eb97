/** What the replacement of a server will do, as the user sees and confirms it; see server-replacement.ts. */
import { MAINTENANCE_ANNOTATION } from "../../api/requests.ts";
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { needsDecision } from "../../cluster/core/objects/retired-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";
import type { ReplacementBasis } from "../api/console-protocol.ts";
import { decideMaintenanceStart } from "./node-maintenance.ts";
import { evaluatePowerOff, type PowerOffFacts } from "./power-off.ts";
import {
  findReplacementBlocker,
  isInDisputeThere,
  listDoubts,
  listUncheckedVms,
  listUnreleased,
  needsSuccessor,
  type OldServer,
  renamePlacement,
  type ServerFacts,
  viewOldServer,
} from "./server-checks.ts";
import { decideReplicaDeletion, findOtherNode, isExchangedClaim } from "./server-evidence.ts";
import { formatObjectName, isDeletedWithNode, type ServerVolume } from "./server-volumes.ts";

export type ReplacementOffer =
  | { readonly tag: "refused"; readonly message: string }
  | { readonly tag: "possible"; readonly confirmation: ConfirmationPrompt; readonly basis: ReplacementBasis };

export function offerReplacement(facts: ServerFacts): ReplacementOffer {
  const { name, nowMs } = facts;
  const server = viewOldServer(facts);
  const refusal = server.hasSuccessor ? undefined : findRefusal(facts, server);
  if (refusal !== undefined) {
    return { tag: "refused", message: refusal };
  }
  const explains = server.hasSuccessor
    ? [
        `A new ${name} has joined, and stays as it is. Volumes of the old one that are still to be deleted: ${server.pending.length}.`,
      ]
    : [...explainServer(facts, server), ...explainVolumes(facts, server), ...explainSuccessor(facts, server)];
  const retiredUids = listUnreleased(server).map(({ uid }) => uid);
  const doubtUids = listDoubts(facts, server).map(({ uid }) => uid);
  return {
    tag: "possible",
    confirmation: { explains, asks: `Replace ${name}?`, word: name },
    basis: { nodeUid: server.node?.metadata.uid ?? "", retiredUids, doubtUids, at: new Date(nowMs).toISOString() },
  };
}

function findRefusal(facts: ServerFacts, server: OldServer): string | undefined {
  const { name, nodes, revocations } = facts;
  const { node, vms, removable, pending } = server;
  if (
    node === undefined &&
    [...vms, ...removable, ...pending].length === 0 &&
    revocations?.[`node.${name}`] === undefined
  ) {
    return `there is no node ${name}; there are ${nodes.map(({ metadata }) => metadata.name).join(", ")}`;
  }
  const isWorking = node !== undefined && isNodeReady(node);
  return findReplacementBlocker(facts, server) ?? (isWorking ? findPowerOffRefusal({ ...facts, node }) : undefined);
}

/** A server that is down already needs no power-off, and stays replaceable whatever else is down. */
function findPowerOffRefusal(facts: PowerOffFacts): string | undefined {
  const [maintenance, powerOff] = [decideMaintenanceStart(facts), evaluatePowerOff(facts, "permanent")];
  if (maintenance.tag === "refused") {
    return maintenance.message;
  }
  return powerOff.tag === "refused" ? powerOff.refusal : undefined;
}

function explainCopy(facts: ServerFacts, server: OldServer, vm: ProtectedVmView): string {
  const other = findOtherNode(facts, vm) ?? "";
  if (listUncheckedVms(facts, server).includes(vm)) {
    return `is stopped. Its volumes on ${other} are checked once ${facts.name} is off, before anything is deleted`;
  }
  if (decideReplicaDeletion(facts, vm).tag === "permitted") {
    return `has a current copy on ${other}`;
  }
  return `has no volume on ${facts.name}, so its copy on ${other} is not checked`;
}

function explainServer(facts: ServerFacts, server: OldServer): readonly string[] {
  const [{ name }, { node, isUp, vms }] = [facts, server];
  const explainVm = (vm: ProtectedVmView): string => {
    const dispute = isInDisputeThere(facts, vm)
      ? ` Its replicas differ, and the one on ${name} may be the only GOOD copy.`
      : "";
    const manual =
      vm.spec?.failover?.reprotect === "Manual" ? " Set its failover.reprotect to Automatic afterwards." : "";
    return `${formatObjectName(vm)} ${explainCopy(facts, server, vm)}.${dispute}${manual}`;
  };
  return [
    isUp
      ? `${name} is up. Its VMs switch over, and you are then asked to power it off. Nothing is deleted before that.`
      : `${name} is down. Make sure that it is off, and never start it again with its disks.`,
    ...vms.map(explainVm),
    `Its certificates are revoked${node === undefined ? "" : ", and its Node is deleted"}.`,
  ];
}

function explainDoubt(facts: ServerFacts, volume: ServerVolume): string {
  const { retired } = volume;
  if (retired !== undefined && needsDecision(retired)) {
    return ` It is retired (${retired.reason}), and may have data that the VM LACKS.`;
  }
  return isExchangedClaim(facts, volume)
    ? " The VM has never been in sync with it: data that you have put there has NO copy."
    : "";
}

/** The operator may move a replica at any time. Twinrun then no longer knows what the user's claims of the former one contain. */
const explainMove = (removable: readonly ServerVolume[]): readonly string[] =>
  removable.some(({ disk, retired }) => disk !== undefined || retired?.isUserOwned === true)
    ? ["If a replica moves to another node first, your own claims of it stay, and are named at the end."]
    : [];

function explainVolumes(facts: ServerFacts, { node, removable, foreign }: OldServer): readonly string[] {
  const nameOf = ({ claim, volume }: ServerVolume): string =>
    claim === undefined
      ? `Volume ${volume.metadata.name}`
      : `Claim ${formatObjectName(claim)} (volume ${volume.metadata.name})`;
  const explainRemoval = (each: ServerVolume): string =>
    `${nameOf(each)} is deleted${needsSuccessor(facts, each) ? ", and created again empty" : ""}.` +
    explainDoubt(facts, each);
  return [
    ...removable.map(explainRemoval),
    ...explainMove(removable),
    ...foreign.map(
      (each) =>
        `${nameOf(each)} is not replicated by Twinrun. ` +
        (isDeletedWithNode(each, node)
          ? "TopoLVM DELETES it with the Node, so copy what you need first."
          : "It is not deleted, and its data does not move."),
    ),
  ];
}

function explainSuccessor(facts: ServerFacts, { node }: OldServer): readonly string[] {
  const { name, to, nodes, vms, revocations } = facts;
  const renamed = vms.filter((vm) => renamePlacement(facts, vm) !== undefined).map(formatObjectName);
  const isAbsent = to !== undefined && !nodes.some(({ metadata }) => metadata.name === to);
  const successor = to ?? name;
  const isBanned = Number.isNaN(Date.parse(revocations?.[`node.${successor}`] ?? "2000"));
  return [
    ...(renamed.length === 0
      ? []
      : [
          `spec.placement gets ${successor} instead of ${name}; with GitOps, also change it in Git: ${renamed.join(", ")}.`,
        ]),
    ...(isAbsent ? [`There is no node ${to} yet.`] : []),
    ...(isBanned
      ? [
          `All future certificates of ${successor} are revoked too: set its entry in the ConfigMap twinrun-revoked to a time.`,
        ]
      : []),
    ...(node === undefined ? [] : explainSettings(node)),
  ];
}

/** The Node has the only record of these. Kubernetes and KubeVirt set their own again, except for roles. */
function explainSettings({ metadata: { labels = {}, annotations = {} } }: Node): readonly string[] {
  const isAutomatic = (key: string): boolean =>
    /^(?!node-role|topology[.]kub)([^/]*[.])?(kubernetes|kubevirt)[.]io\//.test(key);
  const settings = {
    labels: Object.entries(labels).filter(([key]) => !isAutomatic(key)),
    annotations: Object.entries(annotations).filter(
      ([key]) => key.startsWith("twinrun.dev/") && key !== MAINTENANCE_ANNOTATION,
    ),
  };
  return Object.entries(settings).flatMap(([kind, entries]) =>
    entries.length === 0
      ? []
      : [`The new server may need these ${kind}: ${entries.map((entry) => entry.join("=")).join(" ")}`],
  );
}
