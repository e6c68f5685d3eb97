/** `describe`: the details and events of one protected VM. */
import { formatVmDescription } from "../display/description.ts";
import { listEvents } from "../../doctor/guest-events.ts";
import { tryLookup, tryReadPair, type Session, type Command, readNamedVm } from "../shell/session.ts";
import { verifyVmStatus } from "../../../cluster/informers/operator-health.ts";
import { ONE_VM } from "../shell/command.ts";

export const DESCRIBE_COMMAND: Command = {
  summary: "show the details and events of a protected VM",
  usage: "NAME",
  arguments: ONE_VM,
  flags: {},
  details: ["Includes both agents' reports if you have permission to read GuestPairs in the system namespace."],
  examples: [{ line: "describe web -n shop", summary: "replicas, conditions, metrics, disks, events" }],
  run: runDescribe,
};

async function runDescribe(session: Session): Promise<number> {
  const vm = await verifyVmStatus(session, await readNamedVm(session));
  const [pair, events] = await Promise.all([tryReadPair(session, vm), tryLookup(listEvents(session, [vm]))]);
  session.terminal.print(formatVmDescription({ vm, pair, events, nowMs: Date.now() }, session.terminal.paint));
  return 0;
}
