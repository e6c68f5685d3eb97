/** `switchover` and `failover`: send a request to the operator and wait for the result. */
import { encodeRequest, offerFailover } from "../../core/confirmations.ts";
import {
  buildForceOwnerConfirmation,
  findOwnerBlocker,
  listOwnerCandidates,
  resolveOwnerChoice,
} from "../../core/owner-confirmation.ts";
import { listReplicaViews } from "../../core/content-text.ts";
import { confirm } from "../shell/confirm.ts";
import { listEvents } from "../../doctor/guest-events.ts";
import { shouldWait, type VmWaitOptions, waitForVm } from "../shell/follow.ts";
import type { KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import { listNodes, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { annotationOf, countEvents, evaluateRequest, listNewEvents, type Request } from "../../core/requests.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import { kinds, readNamespace, readVm, type Session } from "../shell/session.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";

export const CLI_FIELD_MANAGER = "kubectl-twinrun";

async function readNamed(session: Session): Promise<ProtectedVmView> {
  const [name = ""] = session.invocation.names;
  return readVm(session, await readNamespace(session), name);
}

const namespaceOf = ({ metadata }: ProtectedVmView): string => metadata.namespace ?? "default";

export async function runSwitchover(session: Session): Promise<number> {
  const vm = await readNamed(session);
  const to = session.invocation.texts.get("to") ?? vm.status?.standby?.node;
  if (to === undefined) {
    throw new CliFailure(
      "Refused",
      `${vm.metadata.name} has no standby to switch over to; see: kubectl twinrun describe ${vm.metadata.name}`,
    );
  }
  if (vm.status?.primary?.node === to) {
    session.terminal.print([`the VM already runs on ${to}`]);
    return 0;
  }
  if (!listNodes(vm).includes(to)) {
    throw usageError(`--to must be a node of one of its replicas (${listNodes(vm).join(", ")}), not ${to}`);
  }
  return sendRequest(session, vm, { tag: "switchover", to });
}

export async function runFailover(session: Session): Promise<number> {
  const vm = await readNamed(session);
  const owner = session.invocation.texts.get("force-owner");
  if (owner === undefined && session.invocation.texts.has("retired")) {
    throw usageError("--retired needs --force-owner with the volume's node");
  }
  return owner === undefined ? failOver(session, vm) : overrideQuorum(session, vm, owner);
}

async function failOver(session: Session, vm: ProtectedVmView): Promise<number> {
  const offer = offerFailover(vm);
  if (offer.tag === "refused") {
    throw new CliFailure("Refused", offer.message);
  }
  await confirm(session, offer.confirmation);
  return sendRequest(session, vm, offer.request);
}

/** Refuses what the operator would refuse anyway, before the user is asked. The operator checks again. */
async function overrideQuorum(session: Session, vm: ProtectedVmView, node: string): Promise<number> {
  const { invocation } = session;
  const why = invocation.texts.get("reason");
  const nodes = listOwnerCandidates(vm);
  if (why === undefined) {
    throw usageError("--force-owner needs --reason: it is stored in the VM's record");
  }
  // An unreachable side may be missing from the list; the operator checks that case.
  if (listReplicaViews(vm).length > 1 && !nodes.includes(node)) {
    throw usageError(`--force-owner must be a node of one of its replicas (${nodes.join(", ")}), not ${node}`);
  }
  const choice = resolveOwnerChoice(vm, { node, retired: invocation.texts.get("retired") });
  const blocker = findOwnerBlocker(vm, choice);
  if (blocker !== undefined) {
    throw new CliFailure("Refused", blocker);
  }
  await confirm(session, buildForceOwnerConfirmation(vm, choice));
  const isCertain = invocation.switches.has("i-know-the-other-side-is-down");
  const who = await readUsername(session);
  const override = { ...choice, who, why: why.slice(0, 1_024), at: new Date().toISOString(), isCertain };
  return sendRequest(session, vm, { tag: "override", override });
}

type SelfReview = KubeObject & { readonly status?: { readonly userInfo?: { readonly username?: string } } };

/** The name of the user, as the API server knows it. */
export async function readUsername({ cluster, call }: Session): Promise<string> {
  const review: SelfReview = {
    apiVersion: "authentication.k8s.io/v1",
    kind: "SelfSubjectReview",
    metadata: { name: "self" },
  };
  const { status } = await cluster.create(review, call);
  return status?.userInfo?.username ?? "unknown user";
}

/** Writes the annotation and waits for the operator's result. */
export async function sendRequest(session: Session, vm: ProtectedVmView, request: Request): Promise<number> {
  const { name } = vm.metadata;
  const namespace = namespaceOf(vm);
  const decide = await submitRequest(session, vm, request);
  const timeoutHint = `the request is still pending; cancel it with: kubectl annotate pvm -n ${namespace} ${name} ${annotationOf(request)}-`;
  session.terminal.print([
    shouldWait(session)
      ? await waitForVm(session, { namespace, name, timeoutHint, decide })
      : `${request.tag} of ${name} was requested`,
  ]);
  return 0;
}

/** Writes the annotation. Returns the function that determines the request's progress. */
export async function submitRequest(
  session: Session,
  vm: ProtectedVmView,
  request: Request,
): Promise<VmWaitOptions["decide"]> {
  const ref = { kind: kinds.protectedVm, namespace: namespaceOf(vm), name: vm.metadata.name };
  const before = countEvents(await readEvents(session, vm));
  await session.cluster.patch(ref, encodeRequest(vm, request), { ...session.call, fieldManager: CLI_FIELD_MANAGER });
  let goneAtMs: number | undefined;
  return async (current) => {
    const isPending = current?.metadata.annotations?.[annotationOf(request)] !== undefined;
    goneAtMs = isPending ? undefined : (goneAtMs ?? performance.now());
    const newEvents = isPending ? [] : listNewEvents(await readEvents(session, vm), before);
    return evaluateRequest({
      vm: current,
      request,
      newEvents,
      goneForMs: goneAtMs === undefined ? 0 : performance.now() - goneAtMs,
    });
  };
}

/** Reads only events of the ProtectedVM itself, because the operator answers there. */
async function readEvents(session: Session, vm: ProtectedVmView): Promise<readonly KubeEvent[]> {
  const events = await listEvents(session, [{ ...vm, status: {} }]);
  return events.filter(({ regarding }) => regarding?.kind === "ProtectedVM");
}
