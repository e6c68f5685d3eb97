/**
 * Freezer entry point: freezes one guest's file systems for a recovery point and thaws them. Started by the agent with
 * an IPC channel; the first message names the target. Exits only after the thaw, even if the agent dies.
 */
import type { FromFreezer, ToFreezer } from "../replication/core/journal/freeze.ts";
import { GuestAgentClient } from "../recovery/freeze/guest-agent-client.ts";
import { FreezeSession } from "../recovery/freeze/freeze-session.ts";
import { LauncherClient } from "../recovery/freeze/launcher-client.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";

function start({ tag, target }: ToFreezer): FreezeSession {
  const started = new FreezeSession({
    freezer: target.tag === "guestAgent" ? new GuestAgentClient(target.socketPath) : new LauncherClient(target),
    report: (report: FromFreezer) => {
      if (process.connected) {
        process.send?.(report, undefined, undefined, () => undefined);
      }
    },
    onDone: () => {
      process.exit(0);
    },
  });
  started.start(tag);
  return started;
}

const USAGE = "usage: this process is started by the agent to freeze a guest's file systems: run twinrun agent";

exitIfHelpRequested(USAGE);
if (process.send === undefined) {
  process.stderr.write(`${USAGE}\n`);
  process.exit(2);
}
let session: FreezeSession | undefined;
process.on("disconnect", () => {
  session?.thaw();
});
process.on("SIGTERM", () => undefined); // The guest must be thawed first.
process.on("message", (message: ToFreezer) => {
  if (session === undefined) {
    session = start(message);
  } else if (message.tag === "thaw") {
    session.thaw();
  }
});
