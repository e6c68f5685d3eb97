/** Confirms a change of a ProtectedVM, sends its patch, and waits for the operator's result. */
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import type { GuestChange } from "../../core/guest-changes.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitForVm } from "../shell/follow.ts";
import { kinds, type Session } from "../shell/session.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";

type SubmitOptions = {
  readonly isDestructive: boolean;
  /** The plugin's arguments that show the result later. */
  readonly statusCommand: string;
};

export async function submitChange(
  session: Session,
  vm: ProtectedVmView,
  change: GuestChange,
  { isDestructive, statusCommand }: SubmitOptions,
): Promise<number> {
  const { cluster, terminal, call } = session;
  const { name, namespace = "" } = vm.metadata;
  if (change.refused !== undefined) {
    throw new CliFailure("Refused", change.refused);
  }
  if (isDestructive) {
    await confirm(session, change.confirmation);
  }
  await cluster.patch({ kind: kinds.protectedVm, namespace, name }, change.patch, {
    ...call,
    fieldManager: CLI_FIELD_MANAGER,
  });
  const timeoutHint = `it continues in the background; check with: kubectl twinrun ${statusCommand}`;
  if (!shouldWait(session)) {
    terminal.print([`requested; ${timeoutHint}`]);
    return 0;
  }
  const message = await waitForVm(session, {
    namespace,
    name,
    timeoutHint,
    decide: (current) =>
      current === undefined
        ? { tag: "refused", message: "the ProtectedVM was deleted meanwhile" }
        : change.evaluate(current),
  });
  terminal.print([message]);
  return 0;
}
