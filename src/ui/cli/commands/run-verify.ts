/** `verify`: compares the standby's memory and disks with the primary's while the guest runs. */
import { shouldWait, waitForVm } from "../shell/follow.ts";
import { kinds, readNamespace, readVm, type Session } from "../shell/session.ts";
import {
  decideVerification,
  encodeVerify,
  findVerifyBlocker,
  hasDiffered,
  ONLY_DISKS_COMPARED,
  type VerifyOutcome,
} from "../../core/verify-request.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";

/** The exit status if something differed. */
const DIFFERED_STATUS = 1;

export async function runVerify(session: Session): Promise<number> {
  const { cluster, terminal, call, invocation } = session;
  const [given = ""] = invocation.names;
  const namespace = await readNamespace(session);
  const vm = await readVm(session, namespace, given);
  const { name } = vm.metadata;
  const blocker = findVerifyBlocker(vm);
  if (blocker !== undefined) {
    throw new CliFailure("Refused", `${name} cannot be verified: ${blocker}`);
  }
  if (vm.spec?.mode === "HighAvailability") {
    terminal.log(ONLY_DISKS_COMPARED);
  }
  const requestId = new Date().toISOString();
  await cluster.patch({ kind: kinds.protectedVm, namespace, name }, encodeVerify(vm, requestId), {
    ...call,
    fieldManager: CLI_FIELD_MANAGER,
  });
  if (!shouldWait(session)) {
    terminal.print([`a verification of ${name} was requested; kubectl twinrun describe ${name} shows the result`]);
    return 0;
  }
  const seen: { last?: VerifyOutcome | undefined } = {};
  const message = await waitForVm(session, {
    namespace,
    name,
    timeoutHint: `it continues in the background; check with: kubectl twinrun describe ${name}`,
    decide: (current) => {
      seen.last = current?.status?.verification?.last;
      return decideVerification(current, { requestId, node: vm.status?.primary?.node });
    },
  });
  terminal.print([message]);
  return hasDiffered(seen.last) ? DIFFERED_STATUS : 0;
}
