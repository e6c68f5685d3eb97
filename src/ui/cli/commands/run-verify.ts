/** `verify`: compares the standby's memory and disks with the primary's while the guest runs. */
import { isToWait, waitForVm } from "../shell/follow.ts";
import { kinds, readNamespace, readVm, type Session } from "../shell/session.ts";
import {
  decideVerification,
  encodeVerify,
  explainObstacle,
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
  const obstacle = explainObstacle(vm);
  if (obstacle !== undefined) {
    throw new CliFailure("Refused", `${name} cannot be verified: ${obstacle}`);
  }
  if (vm.spec?.mode === "HighAvailability") {
    terminal.say(ONLY_DISKS_COMPARED);
  }
  const asked = new Date().toISOString();
  await cluster.patch({ kind: kinds.protectedVm, namespace, name }, encodeVerify(vm, asked), {
    ...call,
    fieldManager: CLI_FIELD_MANAGER,
  });
  if (!isToWait(session)) {
    terminal.print([`a verification of ${name} was requested; kubectl twinrun describe ${name} shows the result`]);
    return 0;
  }
  const seen: { last?: VerifyOutcome | undefined } = {};
  const says = await waitForVm(session, {
    namespace,
    name,
    stays: `it continues in the background; check with: kubectl twinrun describe ${name}`,
    decide: (now) => {
      seen.last = now?.status?.verification?.last;
      return decideVerification(now, { asked, node: vm.status?.primary?.node });
    },
  });
  terminal.print([says]);
  return hasDiffered(seen.last) ? DIFFERED_STATUS : 0;
}
