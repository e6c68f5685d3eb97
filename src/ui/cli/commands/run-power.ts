/** `start`, `stop`, `restart`, `reset`, `pause` and `resume`. */
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { offerPower, type PowerAction } from "../../core/power-changes.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitForVm } from "../shell/follow.ts";
import { kinds, readNamespace, readVm, type Session } from "../shell/session.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";
import { runShutdown, runShutdownEnd } from "./run-shutdown.ts";

/** `start` and `stop` take a name or --all. */
export function runStartOrStop(session: Session, action: "start" | "stop"): Promise<number> {
  const { names, switches, numbers } = session.invocation;
  if (switches.has("all") === names.length > 0) {
    throw usageError(`${action} needs either the name of a VM or --all`);
  }
  if (switches.has("all")) {
    return action === "stop" ? runShutdown(session) : runShutdownEnd(session);
  }
  if (switches.has("all-namespaces") || numbers.has("for")) {
    throw usageError(`${numbers.has("for") ? "--for" : "--all-namespaces"} needs --all instead of a name`);
  }
  return runPower(session, action);
}

export async function runPower(session: Session, action: PowerAction): Promise<number> {
  const { cluster, terminal, call, invocation } = session;
  const namespace = await readNamespace(session);
  const vm = await readVm(session, namespace, invocation.names[0] ?? "");
  const { name } = vm.metadata;
  const offer = offerPower(vm, action, { isForced: invocation.switches.has("force") });
  if (offer.refused !== undefined) {
    if (!offer.isReached) {
      throw new CliFailure("Refused", offer.refused);
    }
    terminal.print([offer.refused]);
    return 0;
  }
  if (["stop", "restart", "reset"].includes(action)) {
    await confirm(session, offer.confirmation);
  }
  await cluster.patch({ kind: kinds.protectedVm, namespace, name }, offer.patch, {
    ...call,
    fieldManager: CLI_FIELD_MANAGER,
  });
  if (!shouldWait(session)) {
    terminal.print([`${action} of ${name} was requested`]);
    return 0;
  }
  const message = await waitForVm(session, {
    namespace,
    name,
    timeoutHint: `it continues in the background; check with: kubectl twinrun describe ${name} -n ${namespace}`,
    decide: (current) =>
      current === undefined
        ? { tag: "refused", message: "the ProtectedVM was deleted meanwhile" }
        : offer.evaluate(current),
  });
  terminal.print([message]);
  return 0;
}
