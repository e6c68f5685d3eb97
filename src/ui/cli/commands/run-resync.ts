/** `resync`: requests a full copy to the standby, regardless of change tracking. */
import { buildResyncConfirmation, encodeResync } from "../../core/confirmations.ts";
import { confirm } from "../shell/confirm.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";
import { kinds, readNamespace, readVm, type Session } from "../shell/session.ts";

export async function runResync(session: Session): Promise<number> {
  const { cluster, terminal, call, invocation } = session;
  const [given = ""] = invocation.names;
  const namespace = await readNamespace(session);
  const vm = await readVm(session, namespace, given);
  const { name } = vm.metadata;
  await confirm(session, buildResyncConfirmation(vm));
  await cluster.patch({ kind: kinds.protectedVm, namespace, name }, encodeResync(vm, new Date().toISOString()), {
    ...call,
    fieldManager: CLI_FIELD_MANAGER,
  });
  terminal.print([`a full resync of ${name} was requested; follow it with: kubectl twinrun status ${name} --watch`]);
  return 0;
}
