/** `unprotect`, `switchover` and `failover`: send a request to the operator and wait for the result. */
import { decideFarewell, encodeFarewell, encodeRequest, offerFailover } from "../../core/confirmations.ts";
import { askOwner, findOwnerObstacle } from "../../core/owner-confirmation.ts";
import { confirm } from "../shell/confirm.ts";
import { listEvents } from "../../doctor/guest-events.ts";
import { isToWait, type Wait, waitForVm } from "../shell/follow.ts";
import { type KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import { listNodes, type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { annotationOf, countEvents, judgeRequest, listNewEvents, type Request } from "../../core/requests.ts";
import { type KubeObject } from "../../../platform/kube/kube-object.ts";
import { kinds, readNamespace, readVm, type Session } from "../shell/session.ts";
import { CliFailure, usageWrong } from "../../../lib/cli-failure.ts";

export const CLI_FIELD_MANAGER = "kubectl-twinrun";

async function readNamed(session: Session): Promise<ShownVm> {
  const [name = ""] = session.invocation.names;
  return readVm(session, await readNamespace(session), name);
}

const namespaceOf = ({ metadata }: ShownVm): string => metadata.namespace ?? "default";

export async function runUnprotect(session: Session): Promise<number> {
  const vm = await readNamed(session);
  const { name, uid } = vm.metadata;
  const namespace = namespaceOf(vm);
  await confirm(session, encodeFarewell(vm));
  await session.cluster.remove(
    { kind: kinds.protectedVm, namespace, name },
    { ...session.call, ...(uid === undefined ? {} : { uid }) },
  );
  if (!isToWait(session)) {
    session.terminal.print([`protectedvm.twinrun.dev/${name} is being deleted`]);
    return 0;
  }
  const says = await waitForVm(session, {
    namespace,
    name,
    stays: "it continues in the background; check with: kubectl twinrun status",
    decide: (now) => decideFarewell(now, vm),
  });
  session.terminal.print([says]);
  return 0;
}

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
    throw usageWrong(`--to must be a node of one of its replicas (${listNodes(vm).join(", ")}), not ${to}`);
  }
  return sendRequest(session, vm, { tag: "switchover", to });
}

export async function runFailover(session: Session): Promise<number> {
  const vm = await readNamed(session);
  const owner = session.invocation.texts.get("force-owner");
  return owner === undefined ? failOver(session, vm) : overrideQuorum(session, vm, owner);
}

async function failOver(session: Session, vm: ShownVm): Promise<number> {
  const offer = offerFailover(vm);
  if (offer.tag === "refused") {
    throw new CliFailure("Refused", offer.says);
  }
  await confirm(session, offer.question);
  return sendRequest(session, vm, offer.request);
}

/** Refuses what the operator would refuse anyway, before the user is asked. The operator checks again. */
async function overrideQuorum(session: Session, vm: ShownVm, node: string): Promise<number> {
  const { invocation } = session;
  const why = invocation.texts.get("reason");
  const nodes = listNodes(vm);
  if (why === undefined) {
    throw usageWrong("--force-owner needs --reason: it is stored in the VM's record");
  }
  // An unreachable side may be missing from the list; the operator checks that case.
  if (nodes.length > 1 && !nodes.includes(node)) {
    throw usageWrong(`--force-owner must be a node of one of its replicas (${nodes.join(", ")}), not ${node}`);
  }
  const obstacle = findOwnerObstacle(vm, node);
  if (obstacle !== undefined) {
    throw new CliFailure("Refused", obstacle);
  }
  await confirm(session, askOwner(vm, node));
  const isCertain = invocation.switches.has("i-know-the-other-side-is-down");
  const who = await readOwnName(session);
  const override = { who, node, why: why.slice(0, 1_024), at: new Date().toISOString(), isCertain };
  return sendRequest(session, vm, { tag: "override", override });
}

type SelfReview = KubeObject & { readonly status?: { readonly userInfo?: { readonly username?: string } } };

/** The name of the user, as the API server knows it. */
export async function readOwnName({ cluster, call }: Session): Promise<string> {
  const review: SelfReview = {
    apiVersion: "authentication.k8s.io/v1",
    kind: "SelfSubjectReview",
    metadata: { name: "self" },
  };
  const { status } = await cluster.create(review, call);
  return status?.userInfo?.username ?? "unknown user";
}

/** Writes the annotation and waits for the operator's result. */
export async function sendRequest(session: Session, vm: ShownVm, asked: Request): Promise<number> {
  const { name } = vm.metadata;
  const namespace = namespaceOf(vm);
  const decide = await submitRequest(session, vm, asked);
  const stays = `the request is still pending; cancel it with: kubectl annotate pvm -n ${namespace} ${name} ${annotationOf(asked)}-`;
  session.terminal.print([
    isToWait(session)
      ? await waitForVm(session, { namespace, name, stays, decide })
      : `${asked.tag} of ${name} was requested`,
  ]);
  return 0;
}

/** Writes the annotation. Returns the function that determines the request's progress. */
export async function submitRequest(session: Session, vm: ShownVm, request: Request): Promise<Wait["decide"]> {
  const ref = { kind: kinds.protectedVm, namespace: namespaceOf(vm), name: vm.metadata.name };
  const before = countEvents(await readEvents(session, vm));
  await session.cluster.patch(ref, encodeRequest(vm, request), { ...session.call, fieldManager: CLI_FIELD_MANAGER });
  let goneAtMs: number | undefined;
  return async (now) => {
    const isThere = now?.metadata.annotations?.[annotationOf(request)] !== undefined;
    goneAtMs = isThere ? undefined : (goneAtMs ?? performance.now());
    const newEvents = isThere ? [] : listNewEvents(await readEvents(session, vm), before);
    return judgeRequest({
      vm: now,
      request,
      newEvents,
      goneForMs: goneAtMs === undefined ? 0 : performance.now() - goneAtMs,
    });
  };
}

/** Reads only events of the ProtectedVM itself, because the operator answers there. */
async function readEvents(session: Session, vm: ShownVm): Promise<readonly KubeEvent[]> {
  const events = await listEvents(session, [{ ...vm, status: {} }]);
  return events.filter(({ regarding }) => regarding?.kind === "ProtectedVM");
}
