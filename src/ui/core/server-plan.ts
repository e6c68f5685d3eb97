/** What the replacement of a server will do, as the user sees and confirms it; see server-replacement.ts. */
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import { needsDecision } from "../../cluster/core/objects/retired-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { ReplacementBasis } from "../api/console-protocol.ts";
import { decideMaintenanceStart } from "./node-maintenance.ts";
import { evaluatePowerOff, type PowerOffFacts } from "./power-off.ts";
import {
  findReplacementBlocker,
  isInDisputeThere,
  listDoubts,
  listOverriddenVolumes,
  listUncheckedVms,
  listUnreleased,
  needsSuccessor,
  type OldServer,
  renamePlacement,
  type ServerFacts,
  viewOldServer,
  findNameBlocker,
} from "./server-checks.ts";
import { decideReplicaDeletion, findOtherNode, isExchangedClaim } from "./server-evidence.ts";
import { formatObjectName, isDeletedWithNode, type ServerVolume } from "./server-volumes.ts";
import type { ReplacementOffer } from "./server-step.ts";
import {
  planServerRecovery,
  explainNeed,
  explainOverrideRisks,
  FAILED_SERVER_PAGE,
  type ServerRecoveryPlan,
} from "./server-recovery-plan.ts";
import { findLostMember, findMemberBlocker, type LostMember } from "./server-member.ts";
import { explainSettings } from "./server-labels.ts";

export function offerReplacement(facts: ServerFacts): ReplacementOffer {
  const server = viewOldServer(facts);
  if (server.hasSuccessor) {
    const count = server.pending.length;
    return confirmPlan(facts, server, [
      `A new ${facts.name} has joined, and stays as it is. Volumes of the old one that are still to be deleted: ${count}.`,
    ]);
  }
  const message = findUnknownName(facts, server) ?? (facts.loss ? findNameBlocker(facts) : findRefusal(facts, server));
  if (message !== undefined) {
    return { tag: "refused", message };
  }
  return facts.loss === undefined
    ? offerRemoval(facts, server, explainServer(facts, server))
    : offerRecovery(facts, { ...server, isUp: false }, facts.loss.reason);
}

function confirmPlan(
  { name, nowMs }: ServerFacts,
  { node }: OldServer,
  explains: readonly string[],
  consent: Partial<ReplacementBasis> = {},
): ReplacementOffer {
  const asks = consent.recovery?.removesServer === false ? `Recover these VMs from ${name}?` : `Replace ${name}?`;
  const basis = { nodeUid: node?.metadata.uid ?? "", retiredUids: [], at: new Date(nowMs).toISOString(), ...consent };
  return { tag: "possible", confirmation: { explains, asks, word: name }, basis };
}

function offerRecovery(facts: ServerFacts, server: OldServer, reason: string): ReplacementOffer {
  const { name } = facts;
  const plan = planServerRecovery(facts, server, reason);
  if (plan.tag === "refused") {
    return plan;
  }
  const { consent, needs } = plan;
  const explains = [
    ...plan.explains,
    consent.removesServer ? explainPower(facts, server) : `${name} is down. Make sure that it is off.`,
    ...needs.map((need) => `${explainNeed(facts, plan, need)}${explainCaveats(facts, need.vm)}`),
    ...explainOverrideRisks(facts, plan),
  ];
  if (consent.removesServer) {
    return offerRemoval(facts, server, explains, plan);
  }
  const rest = `${name} and its volumes stay for as long as a VM may need them; see ${FAILED_SERVER_PAGE}`;
  return consent.vms.length === 0 && consent.soleNode === undefined
    ? { tag: "refused", message: [rest, ...explains].join("\n") }
    : confirmPlan(facts, server, [...explains, `${rest}.`], { recovery: consent });
}

function offerRemoval(
  facts: ServerFacts,
  server: OldServer,
  introduction: readonly string[],
  recovery?: ServerRecoveryPlan,
): ReplacementOffer {
  const earlier = listOverriddenVolumes(facts, server);
  const overridden = server.removable.filter(
    (each) => earlier.includes(each) || recovery?.overridden.some(({ vm }) => vm === each.vm) === true,
  );
  const member = findLostMember(facts, server);
  const memberBlocker = member && findMemberBlocker(member, facts.member);
  const replaced = memberBlocker === undefined ? member?.volume : undefined;
  const explains = [
    ...introduction,
    `Its certificates are revoked${server.node === undefined ? "" : ", and its Node is deleted"}.`,
    ...explainVolumes(facts, { ...server, foreign: server.foreign.filter((each) => each !== replaced) }, overridden),
    ...(member === undefined ? [] : [explainMember(member, memberBlocker)]),
    ...explainSuccessor(facts, server),
  ];
  const overriddenUids = overridden.flatMap(({ claim }) => claim?.metadata.uid ?? []);
  return confirmPlan(facts, server, explains, {
    // The operator may retire the volumes that an override leaves behind.
    retiredUids: [...listUnreleased(server).map(({ uid }) => uid), ...overriddenUids],
    doubtUids: [...listDoubts(facts, server).map(({ uid }) => uid), ...overriddenUids],
    memberClaimUid: replaced?.claim?.metadata.uid,
    recovery: recovery?.consent,
  });
}

const explainMember = ({ name, volume }: LostMember, blocker: string | undefined): string =>
  blocker === undefined
    ? `${formatVolume(volume)} is deleted, and the quorum's etcd member ${name} is replaced with an empty one. That ` +
      "joins by itself once a node fits."
    : `The quorum's etcd member ${name} is NOT replaced, because ${blocker}. Repeat the command before a new server joins.`;

function findUnknownName({ name, nodes, revocations }: ServerFacts, server: OldServer): string | undefined {
  const { node, vms, removable, pending } = server;
  const hasTrace = [...vms, ...removable, ...pending].length > 0 || revocations?.[`node.${name}`] !== undefined;
  return node !== undefined || hasTrace
    ? undefined
    : `there is no node ${name}; there are ${nodes.map(({ metadata }) => metadata.name).join(", ")}`;
}

function findRefusal(facts: ServerFacts, server: OldServer): string | undefined {
  const { node, isUp } = server;
  const blocker = findReplacementBlocker(facts, server);
  if (blocker !== undefined) {
    const hint = `; if ${facts.name} is lost for good, add --reason TEXT, and this command recovers its VMs first`;
    return isUp || findNameBlocker(facts) !== undefined ? blocker : `${blocker}${hint}`;
  }
  const isWorking = node !== undefined && isNodeReady(node);
  return isWorking ? findPowerOffRefusal({ ...facts, node }) : undefined;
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
    const isOverridden = listOverriddenVolumes(facts, server).some((each) => each.vm === vm);
    return isOverridden ? `runs on ${other} by an override` : `has a current copy on ${other}`;
  }
  return `has no volume on ${facts.name}, so its copy on ${other} is not checked`;
}

function explainCaveats(facts: ServerFacts, vm: ProtectedVmView): string {
  const dispute = isInDisputeThere(facts, vm)
    ? ` Its replicas differ, and the one on ${facts.name} may be the only GOOD copy.`
    : "";
  const manual =
    vm.spec?.failover?.reprotect === "Manual" ? " Set its failover.reprotect to Automatic afterwards." : "";
  return `${dispute}${manual}`;
}

const explainPower = ({ name }: ServerFacts, { isUp }: OldServer): string =>
  isUp
    ? `${name} is up. Its VMs switch over, and you are then asked to power it off. Nothing is deleted before that.`
    : `${name} is down. Make sure that it is off, and never start it again with its disks.`;

const explainServer = (facts: ServerFacts, server: OldServer): readonly string[] => [
  explainPower(facts, server),
  ...server.vms.map((vm) => `${formatObjectName(vm)} ${explainCopy(facts, server, vm)}.${explainCaveats(facts, vm)}`),
];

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

const formatVolume = ({ claim, volume }: ServerVolume): string =>
  claim === undefined
    ? `Volume ${volume.metadata.name}`
    : `Claim ${formatObjectName(claim)} (volume ${volume.metadata.name})`;

function explainVolumes(
  facts: ServerFacts,
  { node, removable, foreign }: OldServer,
  overridden: readonly ServerVolume[],
): readonly string[] {
  const explainRemoval = (each: ServerVolume): string =>
    `${formatVolume(each)} is deleted${needsSuccessor(facts, each) ? ", and created again empty" : ""}.` +
    (overridden.includes(each) ? " It may have writes that the VM will LACK." : "") +
    explainDoubt(facts, each);
  return [
    ...removable.map(explainRemoval),
    ...explainMove(removable),
    ...foreign.map(
      (each) =>
        `${formatVolume(each)} is not replicated by Twinrun. ` +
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
    ...(node === undefined ? [] : explainSettings(facts, node)),
  ];
}
