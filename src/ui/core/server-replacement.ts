/**
 * Replacement of a server, for the CLI and the console. Each step follows from what the cluster shows, so it can be repeated.
 *
 *   up --maintenance, power-off--> down --check, revoke, delete the claims, then the Node--> gone --delete the volumes--> done
 *
 * For a server that the user declares lost, server-recovery.ts comes first. server-member.ts precedes the deletions.
 *
 * Nothing is deleted while the server is up, or while a VM lacks a current copy on a working node. A server that still ran would
 * also get a new certificate at once.
 */
import { REVOKED_CONFIG_MAP } from "../../api/revoked-config-map.ts";
import { ALLOW_DELETE_LABEL } from "../../api/unprotect-options.ts";
import { CHECK_VOLUMES_ANNOTATION } from "../../api/volume-check-request.ts";
import { isTerminating } from "../../cluster/core/objects/cluster-objects.ts";
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { ReplacementBasis } from "../api/console-protocol.ts";
import { decideMaintenanceStart, encodeMaintenanceStart } from "./node-maintenance.ts";
import { evaluatePowerOff } from "./power-off.ts";
import {
  findReplacementBlocker,
  listDoubts,
  listUncheckedVms,
  listUnreleased,
  needsSuccessor,
  type OldServer,
  renamePlacement,
  type ServerFacts,
  viewOldServer,
} from "./server-checks.ts";
import { buildCheckRequest, decideVolumeDeletion, findOtherNode, isCheckRequested } from "./server-evidence.ts";
import { formatObjectName, isDeletedWithNode, planClaimRemoval, planVolumeRemoval } from "./server-volumes.ts";
import type { ServerAction, ReplacementStep } from "./server-step.ts";
import { decideLabelRestoration, planSettingsStorage, formatRestoreHint } from "./server-labels.ts";
import { decideRecoveryStep } from "./server-recovery.ts";
import { decideMemberStep } from "./server-member.ts";

const waiting = (message: string, actions: readonly ServerAction[] = []): ReplacementStep => ({
  tag: "waiting",
  message,
  actions,
});

const refuseUnconfirmed = (event: string): ReplacementStep => ({
  tag: "refused",
  message: `${event} meanwhile: start again, to see what would be lost`,
  actions: [],
});

export function decideReplacementStep(facts: ServerFacts, basis: ReplacementBasis, by: string): ReplacementStep {
  if (basis.restored !== undefined) {
    return decideLabelRestoration(facts, basis);
  }
  const server = viewOldServer(facts, basis.nodeUid);
  return server.hasSuccessor
    ? decideCleanup(facts, server)
    : (decideRecoveryStep(facts, server, basis, by) ?? decideWithdrawal(facts, server, basis, by));
}

function decideWithdrawal(facts: ServerFacts, server: OldServer, basis: ReplacementBasis, by: string): ReplacementStep {
  const unconfirmed = listUnreleased(server).find(({ uid }) => !basis.retiredUids.includes(uid));
  if (unconfirmed !== undefined) {
    return refuseUnconfirmed(`${unconfirmed.claim} on ${facts.name} was retired`);
  }
  const blocker = findReplacementBlocker(facts, server);
  if (blocker !== undefined) {
    return waiting(blocker); // It may pass by itself, as during a switchover.
  }
  const doubt = listDoubts(facts, server).find(({ uid }) => basis.doubtUids?.includes(uid) !== true);
  if (doubt !== undefined) {
    return refuseUnconfirmed(doubt.event);
  }
  if (server.isUp) {
    return decideEvacuation(facts, server, by);
  }
  return decideChecks(facts, server) ?? decideMemberStep(facts, server, basis) ?? decideRemoval(facts, server, basis);
}

/** The checks follow the power-off: they are recent then, and an owner that is up would give up the standby that is checked. */
function decideChecks(facts: ServerFacts, server: OldServer): ReplacementStep | undefined {
  const vms = listUncheckedVms(facts, server);
  const requests = vms
    .filter((vm) => !isCheckRequested(facts, vm))
    .map((vm): ServerAction => {
      const { namespace, name, uid } = vm.metadata;
      const request = JSON.stringify(buildCheckRequest(facts, findOtherNode(facts, vm) ?? ""));
      const patch = { metadata: { uid, annotations: { [CHECK_VOLUMES_ANNOTATION]: request } } };
      return { tag: "patch", target: { kind: "protectedVm", namespace, name }, patch };
    });
  const names = vms.map(formatObjectName).join(", ");
  return vms.length === 0
    ? undefined
    : waiting(`checking the remaining volumes of ${names}; if that does not end, start the VM`, requests);
}

function decideRemoval(facts: ServerFacts, server: OldServer, basis: ReplacementBasis): ReplacementStep {
  const claims: ServerAction[] = [];
  for (const each of server.removable) {
    const verdict = decideVolumeDeletion(facts, each, basis.retiredUids);
    if (verdict.tag === "refused") {
      return waiting(`volume ${each.volume.metadata.name} may have data that no other has (${verdict.code})`);
    }
    claims.push(
      ...planClaimRemoval(each, { node: facts.name, nodeUid: basis.nodeUid }, needsSuccessor(facts, each), verdict),
    );
  }
  const actions = planRemoval(facts, server, basis, claims);
  if (server.node !== undefined || server.removable.length > 0) {
    return waiting(`removing ${facts.name}${formatNodeWait(server)}`, actions);
  }
  const cleanup = decideCleanup(facts, server);
  return { ...cleanup, actions: [...actions, ...cleanup.actions] };
}

function decideEvacuation(facts: ServerFacts, server: OldServer, by: string): ReplacementStep {
  const { name, nowMs } = facts;
  const { node = { apiVersion: "v1", kind: "Node", metadata: { name } } } = server;
  const powerOff = evaluatePowerOff({ ...facts, node }, "permanent");
  const next =
    powerOff.tag === "allowed"
      ? [`power ${name} off now`, ...powerOff.caveats, "the replacement continues once it is down"].join("; ")
      : powerOff.message;
  if (!isNodeReady(node)) {
    return waiting(`${name} is not Ready, but its replicas are in sync: ${next}`);
  }
  const decision = decideMaintenanceStart({ ...facts, node });
  if (decision.tag === "refused") {
    return { ...decision, actions: [] };
  }
  if (decision.tag === "begun" || powerOff.tag === "refused") {
    return waiting(next);
  }
  const patch = encodeMaintenanceStart(node, { by, since: new Date(nowMs).toISOString(), reason: "replacement" });
  const done = `began the maintenance of ${name}`;
  return waiting(`evacuating ${name}`, [{ tag: "patch", target: { kind: "node", name }, patch, done }]);
}

/** The chart's deletion protection also denies TopoLVM the deletion of a VM's CD. */
function formatNodeWait({ node, foreign }: OldServer): string {
  const claims = foreign
    .filter((each) => node !== undefined && isTerminating(node) && isDeletedWithNode(each, node))
    .flatMap(({ claim }) => (claim === undefined || isTerminating(claim) ? [] : [formatObjectName(claim)]));
  return claims.length === 0
    ? ""
    : `: TopoLVM retains its Node until it can delete ${claims.join(", ")}; to allow that, label each claim ${ALLOW_DELETE_LABEL}=true`;
}

/** The Node goes last: for as long as it exists, no new server can be mistaken for the old one. */
function planRemoval(
  facts: ServerFacts,
  { node }: OldServer,
  basis: ReplacementBasis,
  claims: readonly ServerAction[],
): readonly ServerAction[] {
  const { name } = facts;
  const removal = { tag: "remove", target: { kind: "node", name }, uid: basis.nodeUid } as const;
  return [
    ...planRevocation(facts, node === undefined ? Date.parse(basis.at) : facts.nowMs),
    ...facts.vms.flatMap((vm) => planPlacement(facts, vm)),
    ...claims,
    ...(node === undefined ? [] : [...planSettingsStorage(facts, node), { ...removal, done: `deleted Node ${name}` }]),
  ];
}

/** An entry that is not a time revokes all certificates, and stays. */
function planRevocation(
  { name, revocations, systemNamespace, nowMs }: ServerFacts,
  dueMs: number,
): readonly ServerAction[] {
  const before = revocations?.[`node.${name}`];
  if (before !== undefined && !(Date.parse(before) < dueMs)) {
    return [];
  }
  const metadata = { namespace: systemNamespace, name: REVOKED_CONFIG_MAP };
  const data = { [`node.${name}`]: new Date(Math.max(nowMs, dueMs)).toISOString() };
  const done = `revoked the certificates of ${name}`;
  return [
    ...(revocations === undefined
      ? [{ tag: "create", object: { apiVersion: "v1", kind: "ConfigMap", metadata } } as const]
      : []),
    { tag: "patch", target: { kind: "configMap", ...metadata }, patch: { data }, done },
  ];
}

function planPlacement(facts: ServerFacts, vm: ProtectedVmView): readonly ServerAction[] {
  const placement = renamePlacement(facts, vm);
  const { namespace, name, uid } = vm.metadata;
  const patch = { metadata: { uid }, spec: { placement } };
  const done = `placed ${formatObjectName(vm)} on ${facts.to ?? ""}`;
  return placement === undefined
    ? []
    : [{ tag: "patch", target: { kind: "protectedVm", namespace, name }, patch, done }];
}

function decideCleanup(facts: ServerFacts, server: OldServer): ReplacementStep {
  const { name, to = name } = facts;
  const { pending, foreign, hasSuccessor } = server;
  const held = pending.find(({ claim }) => claim !== undefined)?.claim;
  if (pending.length > 0) {
    const message =
      held === undefined
        ? `deleting the volumes of ${name}`
        : `waiting for Kubernetes to remove the pods of ${name}, and then claim ${formatObjectName(held)}`;
    return waiting(message, pending.flatMap(planVolumeRemoval));
  }
  const next = hasSuccessor ? "" : `; its VMs are protected again once ${to} is in the cluster, or another node fits`;
  const claims = foreign.flatMap(({ claim }) => (claim === undefined ? [] : formatObjectName(claim)));
  const rest = claims.length === 0 ? "" : `; its claims that were not deleted: ${claims.join(", ")}`;
  return { tag: "done", message: `the old ${name} is removed${next}${rest}${formatRestoreHint(facts)}`, actions: [] };
}
