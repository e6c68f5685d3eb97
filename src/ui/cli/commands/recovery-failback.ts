/** `recovery failback`: requests or cancels the failback of a recovered VM, and follows its progress. */
import {
  findFailbackStatus,
  hasFailbackRequest,
  offerFailbackCancellation,
  offerFailback,
} from "../../core/failback-request.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitForVm, unlessDeleted } from "../shell/follow.ts";
import { readNamespace, readVm, type Session, readUsername, patchVm } from "../shell/session.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { isFlagGiven } from "../shell/command.ts";

/** Flags of other `recovery` subcommands. Ignoring --dry-run would start a real failback. */
const UNSUPPORTED_FLAGS = [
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

export async function runFailback(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const [namespace, name] = await readName(session);
  const vm = await readVm(session, namespace, name);
  const isCancel = invocation.switches.has("call-off");
  const { refused, confirmation, patch, evaluate } = isCancel
    ? offerFailbackCancellation(vm)
    : offerFailback(vm, await readUsername(session));
  if (refused !== undefined) {
    throw new CliFailure("Refused", refused);
  }
  // A repeated command only follows the existing request.
  if (isCancel ? hasFailbackRequest(vm) : !hasFailbackRequest(vm) && findFailbackStatus(vm)?.phase !== "Returned") {
    await confirm(session, confirmation);
    await patchVm(session, vm, patch);
  }
  if (!shouldWait(session)) {
    terminal.print([`the failback of ${name} ${isCancel ? "is being cancelled" : "was requested"}`]);
    return 0;
  }
  const timeoutHint = "it continues in the background; repeat the command to follow it";
  terminal.print([await waitForVm(session, { namespace, name, timeoutHint, decide: unlessDeleted(evaluate) })]);
  return 0;
}

/** Also accepts NAMESPACE/NAME, like `recovery start`. */
async function readName(session: Session): Promise<readonly [namespace: string, name: string]> {
  const { names } = session.invocation;
  const parts = names.length === 1 ? (names[0] ?? "").split("/") : [];
  const [name, namespace, ...more] = parts.toReversed();
  if (name === undefined || more.length > 0 || parts.includes("")) {
    throw usageError("recovery failback needs one NAME, that of the VM's ProtectedVM here");
  }
  const unsupported = UNSUPPORTED_FLAGS.find((flag) => isFlagGiven(session.invocation, flag));
  if (unsupported !== undefined) {
    throw usageError(`recovery failback takes no --${unsupported}`);
  }
  return [namespace ?? (await readNamespace(session)), name];
}
