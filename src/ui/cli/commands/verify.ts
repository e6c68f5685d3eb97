/** `verify`: compares the standby's memory and disks with the primary's while the guest runs. */
import { shouldWait, waitForVm } from "../shell/follow.ts";
import { type Session, type Command, readNamedVm, patchVm } from "../shell/session.ts";
import {
  decideVerification,
  encodeVerify,
  findVerifyBlocker,
  hasDiffered,
  ONLY_DISKS_COMPARED,
  type VerifyOutcome,
} from "../../core/verify-request.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { ONE_VM, pickFlags } from "../shell/command.ts";

export const VERIFY_COMMAND: Command = {
  summary: "compare the standby with the primary while the VM runs",
  usage: "NAME",
  arguments: ONE_VM,
  flags: pickFlags("wait", "timeout"),
  waits: { isDefault: true, until: "the result is available", timeoutMs: 24 * 60 * 60_000 },
  details: [
    "Compares hashes of both replicas' memory and disks, taken at the same checkpoints. In " +
      "HighAvailability the standby has no copy of the memory, so only the disks are compared. It uses a fifth of " +
      "a CPU at most, and the VM stays protected.",
    "Differences give exit status 1. Memory is recopied, compared again, and recorded as a fault of the standby's node. " +
      "Disks that differ stay as they are, because either may be damaged, and DisksHealthy tells you " +
      "how to choose. The comparison also runs every 7 days; see spec.checkpoint.verifyEvery.",
  ],
  examples: [
    { line: "verify web", summary: "compare, and wait for the result" },
    { line: "verify web --no-wait", summary: "return at once; `describe web` shows the result later" },
  ],
  run: runVerify,
};

/** The exit status if something differed. */
const DIFFERED_STATUS = 1;

async function runVerify(session: Session): Promise<number> {
  const { terminal } = session;
  const vm = await readNamedVm(session);
  const { name, namespace = "" } = vm.metadata;
  const blocker = findVerifyBlocker(vm);
  if (blocker !== undefined) {
    throw new CliFailure("Refused", `${name} cannot be verified: ${blocker}`);
  }
  if (vm.spec?.mode === "HighAvailability") {
    terminal.log(ONLY_DISKS_COMPARED);
  }
  const requestId = new Date().toISOString();
  await patchVm(session, vm, encodeVerify(vm, requestId));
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
