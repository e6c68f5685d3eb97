/** Reads what the replacement of a server needs, and performs its steps (core/server-replacement.ts) with the user's credentials. */
import { REVOKED_CONFIG_MAP } from "../../api/revoked-config-map.ts";
import type { ClusterObject, Pod } from "../../cluster/core/objects/cluster-objects.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import type { GuestPairView, ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { componentOf } from "../../cluster/core/objects/workloads.ts";
import { readOperatorOutage } from "../../cluster/informers/operator-health.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { messageOf } from "../../lib/failure.ts";
import { valueOr } from "../../lib/known.ts";
import { NODE_SETTINGS_CONFIG_MAP } from "../api/node-settings.ts";
import {
  type ClusterReader,
  findObject,
  isTolerableKubeError,
  kinds,
  listObjects,
  tryLookup,
} from "../../platform/kube/cluster-reader.ts";
import { hasKubeCode, KubeFailure } from "../../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type { ReplacementBasis, ReplacementProgress } from "../api/console-protocol.ts";
import { type ServerFacts, type LossFacts, viewOldServer, type MemberFacts } from "../core/server-checks.ts";
import { offerReplacement } from "../core/server-plan.ts";
import type { ReplacementOffer, ServerAction } from "../core/server-step.ts";
import { decideReplacementStep } from "../core/server-replacement.ts";
import { removeConfirmed } from "./confirmed-deletion.ts";
import { readQuorumFacts } from "../doctor/quorum-facts.ts";
import { readPairStatus, execEtcdctl, execPairCommand } from "../doctor/quorum-commands.ts";
import { findLostMember, parseMemberList } from "../core/server-member.ts";
import { formatControlPlaneAdvice } from "../core/server-recovery-plan.ts";
import { offerLabelRestoration } from "../core/server-labels.ts";
import { findPodOn } from "../doctor/pod-command.ts";

type ReplacementContext = ClusterReader & { readonly systemNamespace: string; readonly fieldManager: string };

type ReplacementNames = Pick<ServerFacts, "name" | "to">;

type ReplacementRequest = ReplacementNames & {
  /** Given for a lost server, whose VMs are then recovered first. */
  readonly reason?: string | undefined;
  readonly restoresLabels?: boolean | undefined;
};

type ConfigMap = KubeObject & { readonly data?: Readonly<Record<string, string>> };

const KINDS = { ...kinds, configMap: kindOf("v1", "ConfigMap") };

async function readServerFacts(context: ReplacementContext, { name, to }: ReplacementNames): Promise<ServerFacts> {
  const { systemNamespace: namespace } = context;
  const labelSelector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=agent";
  const [nodes, vms, pairs, machines, claims, volumes, agents, revoked, settings] = await Promise.all([
    listObjects<Node>(context, kinds.node),
    listObjects<ProtectedVmView>(context, kinds.protectedVm),
    listObjects<GuestPairView>(context, kinds.guestPair, { namespace }),
    listObjects<ClusterObject>(context, kinds.virtualMachine),
    listObjects<ClusterObject>(context, kinds.claim),
    listObjects<ClusterObject>(context, kinds.volume),
    listObjects<Pod>(context, kinds.pod, { namespace, labelSelector }),
    findObject<ConfigMap>(context, { kind: KINDS.configMap, namespace, name: REVOKED_CONFIG_MAP }),
    findObject<ConfigMap>(context, { kind: KINDS.configMap, namespace, name: NODE_SETTINGS_CONFIG_MAP }),
  ]);
  // With the wrong namespace no VM would seem to have a replica on the server.
  if (agents.length === 0) {
    throw new CliFailure("Failed", `there is no agent in namespace ${namespace}: set --system-namespace`);
  }
  const objects = { nodes, vms, pairs, machines, claims, volumes, agents };
  const revocations = revoked && (revoked.data ?? {});
  return {
    ...objects,
    ...(await readQuorumFacts(context)),
    name,
    to: to === name ? undefined : to,
    revocations,
    nodeSettings: settings && (settings.data ?? {}),
    systemNamespace: namespace,
    nowMs: Date.now(),
  };
}

async function readLoss(context: ReplacementContext, facts: ServerFacts, reason: string): Promise<LossFacts> {
  const pod = valueOr(facts.pods, []).find(
    (each) => componentOf(each) === "pair-store" && ![undefined, facts.name].includes(each.spec?.nodeName),
  );
  const [outage, store] = await Promise.all([
    readOperatorOutage(context, facts.vms),
    pod && tryLookup(readPairStatus(context, pod)),
  ]);
  return { reason, outage: outage?.message, store };
}

async function readMember(context: ReplacementContext, facts: ServerFacts): Promise<ServerFacts["member"]> {
  const { name = "", peers: [peer] = [] } = findLostMember(facts, viewOldServer(facts)) ?? {};
  const ref = { namespace: context.systemNamespace, name };
  const read = async (pod: string): Promise<MemberFacts | undefined> => {
    const [list, statefulSet, service] = await Promise.all([
      execEtcdctl(context, pod, ["member", "list"]),
      findObject<ClusterObject>(context, { ...ref, kind: kinds.statefulSet }),
      findObject<ClusterObject>(context, { ...ref, kind: kinds.service }),
    ]);
    return statefulSet && service && { registered: parseMemberList(list), statefulSet, service };
  };
  return peer && tryLookup(read(peer.metadata.name));
}

export async function readReplacementOffer(
  context: ReplacementContext,
  request: ReplacementRequest,
): Promise<ReplacementOffer> {
  const facts = await readServerFacts(context, request).catch((error: unknown) => {
    if (hasKubeCode(error, "Unreachable", "TimedOut", "ServerTrouble")) {
      throw new KubeFailure(error.detail, `${error.message}\n${formatControlPlaneAdvice(request.name)}`);
    }
    throw error;
  });
  if (request.restoresLabels === true) {
    return offerLabelRestoration(facts);
  }
  const loss = request.reason === undefined ? undefined : await readLoss(context, facts, request.reason);
  return offerReplacement({ ...facts, loss, member: await readMember(context, facts) });
}

export async function runReplacementStep(
  context: ReplacementContext,
  names: ReplacementNames,
  basis: ReplacementBasis,
  by: string,
): Promise<ReplacementProgress> {
  const facts = await readServerFacts(context, names);
  const loss = basis.recovery && (await readLoss(context, facts, basis.recovery.why));
  // An evacuation takes long, and has no use for the member.
  const isMemberDue = basis.memberClaimUid !== undefined && !viewOldServer(facts).isUp;
  const member = isMemberDue ? await readMember(context, facts) : undefined;
  const step = decideReplacementStep({ ...facts, loss, member }, basis, by);
  const done: string[] = [];
  for (const action of step.actions) {
    try {
      await performAction(context, action);
    } catch (error) {
      if (isRepeatable(action, error)) {
        return { tag: "waiting", message: `${step.message}: ${messageOf(error)}`, done, basis };
      }
      if (!isSettled(action, error)) {
        throw error;
      }
    }
    done.push(...(action.done === undefined ? [] : [action.done]));
  }
  return { tag: step.tag, message: step.message, done, basis: step.basis ?? basis };
}

/** etcd refuses a change of its members for some seconds after another, and a StatefulSet's status may change at any time. */
function isRepeatable(action: ServerAction, error: unknown): boolean {
  const isStatefulSet = action.tag === "patch" && action.target.kind === "statefulSet";
  return action.tag === "etcdctl" ? isTolerableKubeError(error) : isStatefulSet && hasKubeCode(error, "Conflict");
}

/** True if the error shows that the action is not needed: an earlier run or a controller was faster. */
function isSettled({ tag }: ServerAction, error: unknown): boolean {
  if (tag === "create") {
    return hasKubeCode(error, "AlreadyExists");
  }
  return (
    (tag !== "forceSole" && hasKubeCode(error, "NotFound")) || (tag === "remove" && hasKubeCode(error, "Conflict"))
  );
}

async function performAction(context: ReplacementContext, action: ServerAction): Promise<unknown> {
  const { cluster, call, fieldManager } = context;
  if (action.tag === "etcdctl") {
    return execEtcdctl(context, action.pod, action.args);
  }
  if (action.tag === "forceSole") {
    return execPairCommand(context, await findPodOn(context, "pair-store", action.node), "force-sole", "--confirm");
  }
  const options = { ...call, fieldManager };
  if (action.tag === "create") {
    return cluster.create(action.object, options);
  }
  const ref = { ...action.target, kind: KINDS[action.target.kind] };
  return action.tag === "patch"
    ? cluster.patch(ref, action.patch, options)
    : removeConfirmed(cluster, ref, { ...options, uid: action.uid });
}
