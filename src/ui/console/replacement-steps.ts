/** Reads what the replacement of a server needs, and performs its steps (core/server-replacement.ts) with the user's credentials. */
import { REVOKED_CONFIG_MAP } from "../../api/revoked-config-map.ts";
import type { ClusterObject, Pod } from "../../cluster/core/objects/cluster-objects.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import type { GuestPairView, ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { type ClusterReader, findObject, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type { ReplacementBasis, ReplacementProgress } from "../api/console-protocol.ts";
import type { ServerFacts } from "../core/server-checks.ts";
import { offerReplacement, type ReplacementOffer } from "../core/server-plan.ts";
import { decideReplacementStep } from "../core/server-replacement.ts";
import type { ServerAction } from "../core/server-volumes.ts";
import { removeConfirmed } from "./confirmed-deletion.ts";
import { readQuorumFacts } from "../doctor/quorum-facts.ts";

type ReplacementContext = ClusterReader & { readonly systemNamespace: string; readonly fieldManager: string };

type ReplacementNames = Pick<ServerFacts, "name" | "to">;

const KINDS = { ...kinds, configMap: kindOf("v1", "ConfigMap") };

async function readServerFacts(context: ReplacementContext, { name, to }: ReplacementNames): Promise<ServerFacts> {
  const { systemNamespace: namespace } = context;
  const labelSelector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=agent";
  const [nodes, vms, pairs, machines, claims, volumes, agents, revoked] = await Promise.all([
    listObjects<Node>(context, kinds.node),
    listObjects<ProtectedVmView>(context, kinds.protectedVm),
    listObjects<GuestPairView>(context, kinds.guestPair, { namespace }),
    listObjects<ClusterObject>(context, kinds.virtualMachine),
    listObjects<ClusterObject>(context, kinds.claim),
    listObjects<ClusterObject>(context, kinds.volume),
    listObjects<Pod>(context, kinds.pod, { namespace, labelSelector }),
    findObject<KubeObject & { readonly data?: Readonly<Record<string, string>> }>(context, {
      kind: KINDS.configMap,
      namespace,
      name: REVOKED_CONFIG_MAP,
    }),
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
    systemNamespace: namespace,
    nowMs: Date.now(),
  };
}

export async function readReplacementOffer(
  context: ReplacementContext,
  names: ReplacementNames,
): Promise<ReplacementOffer> {
  return offerReplacement(await readServerFacts(context, names));
}

export async function runReplacementStep(
  context: ReplacementContext,
  names: ReplacementNames,
  basis: ReplacementBasis,
  by: string,
): Promise<ReplacementProgress> {
  const { actions, tag, message } = decideReplacementStep(await readServerFacts(context, names), basis, by);
  for (const action of actions) {
    await performAction(context, action).catch((error: unknown) => {
      if (!isSettled(action, error)) {
        throw error;
      }
    });
  }
  return { tag, message, done: actions.flatMap(({ done }) => done ?? []) };
}

/** True if the error shows that the action is not needed: an earlier run or a controller was faster. */
function isSettled({ tag }: ServerAction, error: unknown): boolean {
  if (tag === "create") {
    return hasKubeCode(error, "AlreadyExists");
  }
  return hasKubeCode(error, "NotFound") || (tag === "remove" && hasKubeCode(error, "Conflict"));
}

function performAction({ cluster, call, fieldManager }: ReplacementContext, action: ServerAction): Promise<unknown> {
  const options = { ...call, fieldManager };
  if (action.tag === "create") {
    return cluster.create(action.object, options);
  }
  const ref = { ...action.target, kind: KINDS[action.target.kind] };
  return action.tag === "patch"
    ? cluster.patch(ref, action.patch, options)
    : removeConfirmed(cluster, ref, { ...options, uid: action.uid });
}
