/** `recovery failback`: requests or cancels the failback of a recovered VM, and follows its progress. */
import { findReturnStatus, isReturnAsked, offerCallOff, offerReturn } from "../../core/return-request.ts";
import { confirm } from "../shell/confirm.ts";
import { isToWait, waitForVm } from "../shell/follow.ts";
import { kinds, readNamespace, readVm, type Session } from "../shell/session.ts";
import { CLI_FIELD_MANAGER, readOwnName } from "./run-changes.ts";
import { CliFailure, usageWrong } from "../../../lib/cli-failure.ts";

/** Flags of other `recovery` subcommands. Ignoring --dry-run would start a real failback. */
const FOREIGN_FLAGS = [
  "dry-run",
  "at",
  "reason",
  "nodes",
  "selector",
  "name",
  "mode",
  "site",
  "all-namespaces",
] as const;

export async function returnRecovery(session: Session): Promise<number> {
  const { invocation, terminal, cluster, call } = session;
  const [namespace, name] = await readName(session);
  const vm = await readVm(session, namespace, name);
  const isCallOff = invocation.switches.has("call-off");
  const { refused, question, patch, judge } = isCallOff
    ? offerCallOff(vm)
    : offerReturn(vm, await readOwnName(session));
  if (refused !== undefined) {
    throw new CliFailure("Refused", refused);
  }
  // A repeated command only follows the existing request.
  if (isCallOff ? isReturnAsked(vm) : !isReturnAsked(vm) && findReturnStatus(vm)?.phase !== "Returned") {
    await confirm(session, question);
    await cluster.patch({ kind: kinds.protectedVm, namespace, name }, patch, {
      ...call,
      fieldManager: CLI_FIELD_MANAGER,
    });
  }
  if (!isToWait(session)) {
    terminal.print([`the failback of ${name} ${isCallOff ? "is being cancelled" : "was requested"}`]);
    return 0;
  }
  const says = await waitForVm(session, {
    namespace,
    name,
    stays: "it continues in the background; repeat the command to follow it",
    decide: (now) =>
      now === undefined ? { tag: "refused", says: "the ProtectedVM was deleted meanwhile" } : judge(now),
  });
  terminal.print([says]);
  return 0;
}

/** Also accepts NAMESPACE/NAME, like `recovery start`. */
async function readName(session: Session): Promise<readonly [namespace: string, name: string]> {
  const { names, texts, switches } = session.invocation;
  const parts = names.length === 1 ? (names[0] ?? "").split("/") : [];
  const [name, namespace, ...more] = parts.toReversed();
  if (name === undefined || more.length > 0 || parts.includes("")) {
    throw usageWrong("recovery failback needs one NAME, that of the VM's ProtectedVM here");
  }
  const foreign = FOREIGN_FLAGS.find((flag) => texts.has(flag) || switches.has(flag));
  if (foreign !== undefined) {
    throw usageWrong(`recovery failback takes no --${foreign}`);
  }
  return [namespace ?? (await readNamespace(session)), name];
}
