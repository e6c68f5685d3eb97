/** `resync`: requests a full copy to the standby, regardless of change tracking. */
import { buildResyncConfirmation, encodeResync } from "../../core/confirmations.ts";
import { confirm } from "../shell/confirm.ts";
import { type Session, type Command, readNamedVm, patchVm } from "../shell/session.ts";
import { ONE_VM, pickFlags } from "../shell/command.ts";

export const RESYNC_COMMAND: Command = {
  summary: "force a full resync of the standby",
  usage: "NAME",
  arguments: ONE_VM,
  flags: pickFlags("yes"),
  details: [
    "A normal resync copies the changes that both replicas have tracked, and compares the rest by hash. This " +
      "command copies every block and page instead. The VM keeps running, but is unprotected until the resync ends; " +
      "spec.checkpoint.resyncMiBPerSecond limits the rate. If the replicas' disks differ, it keeps the primary's data.",
  ],
  examples: [{ line: "resync web", summary: "explain the consequences and ask for confirmation" }],
  run: runResync,
};

async function runResync(session: Session): Promise<number> {
  const vm = await readNamedVm(session);
  const { name } = vm.metadata;
  await confirm(session, buildResyncConfirmation(vm));
  await patchVm(session, vm, encodeResync(vm, new Date().toISOString()));
  session.terminal.print([
    `a full resync of ${name} was requested; follow it with: kubectl twinrun status ${name} --watch`,
  ]);
  return 0;
}
