/** Sends a change or a request to a ProtectedVM, and waits for the operator's result. */
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import type { GuestChange } from "../../core/guest-changes.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitForVm, type VmWaitOptions, unlessDeleted } from "../shell/follow.ts";
import { type Session, patchVm } from "../shell/session.ts";
import { encodeRequest } from "../../core/confirmations.ts";
import { listEvents } from "../../doctor/guest-events.ts";
import type { KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import { annotationOf, countEvents, evaluateRequest, listNewEvents, type Request } from "../../core/requests.ts";

type SubmitOptions = {
  readonly isDestructive: boolean;
  /** The plugin's arguments that show the result later. */
  readonly statusCommand: string;
  /** The message with --no-wait. */
  readonly requested?: string;
};

export async function submitChange(
  session: Session,
  vm: ProtectedVmView,
  change: GuestChange,
  { isDestructive, statusCommand, requested }: SubmitOptions,
): Promise<number> {
  const { terminal } = session;
  const { name, namespace = "" } = vm.metadata;
  if (change.refused !== undefined) {
    throw new CliFailure("Refused", change.refused);
  }
  if (isDestructive) {
    await confirm(session, change.confirmation);
  }
  await patchVm(session, vm, change.patch);
  const timeoutHint = `it continues in the background; check with: kubectl twinrun ${statusCommand}`;
  if (!shouldWait(session)) {
    terminal.print([requested ?? `requested; ${timeoutHint}`]);
    return 0;
  }
  terminal.print([await waitForVm(session, { namespace, name, timeoutHint, decide: unlessDeleted(change.evaluate) })]);
  return 0;
}

/** Writes the annotation and waits for the operator's result. */
export async function sendRequest(session: Session, vm: ProtectedVmView, request: Request): Promise<number> {
  const { name, namespace = "default" } = vm.metadata;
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
  const before = countEvents(await readEvents(session, vm));
  await patchVm(session, vm, encodeRequest(vm, request));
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
