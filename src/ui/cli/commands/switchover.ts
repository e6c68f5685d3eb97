/** `switchover`: a planned swap of primary and standby. */
import { listNodes } from "../../../cluster/core/objects/vm-views.ts";
import { type Session, readNamedVm, type Command } from "../shell/session.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { sendRequest } from "./submit-change.ts";
import { ONE_VM, pickFlags } from "../shell/command.ts";

export const SWITCHOVER_COMMAND: Command = {
  summary: "move the VM to its standby, with a brief pause for clients",
  usage: "NAME",
  arguments: ONE_VM,
  flags: pickFlags("to", "wait", "timeout"),
  waits: { isDefault: true, until: "the switchover is complete", timeoutMs: 5 * 60_000 },
  details: [
    "A planned swap of primary and standby, for example before maintenance. It is refused while the standby is not in sync, " +
      "while clients could not reach the VM on the other node, and while the quorum is unreachable.",
  ],
  examples: [{ line: "switchover web --to node-b", summary: "move the VM before node-a is taken down" }],
  run: runSwitchover,
};

async function runSwitchover(session: Session): Promise<number> {
  const vm = await readNamedVm(session);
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
    throw usageError(`--to must be a node of one of its replicas (${listNodes(vm).join(", ")}), not ${to}`);
  }
  return sendRequest(session, vm, { tag: "switchover", to });
}
