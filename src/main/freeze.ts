/**
 * Freezer entry point: freezes one guest's file systems for a recovery point and thaws them. Started by the agent with
 * an IPC channel; the first message names the target. Exits only after the thaw, even if the agent dies.
 */
import { type FromFreezer, type ToFreezer } from "../replication/core/journal/freeze.ts";
import { GuestAgentClient } from "../recovery/freeze/guest-agent-client.ts";
import { GuestFreezing } from "../recovery/freeze/guest-freezing.ts";
import { LauncherClient } from "../recovery/freeze/launcher-client.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";

function begin({ tag, target }: ToFreezer): GuestFreezing {
  const begun = new GuestFreezing({
    freezer: target.tag === "guestAgent" ? new GuestAgentClient(target.socketPath) : new LauncherClient(target),
    tell: (news: FromFreezer) => {
      if (process.connected) {
        process.send?.(news, undefined, undefined, () => undefined);
      }
    },
    onOver: () => {
      process.exit(0);
    },
  });
  begun.begin(tag);
  return begun;
}

const USAGE = "usage: this process is started by the agent to freeze a guest's file systems: run twinrun agent";

exitIfHelpRequested(USAGE);
if (process.send === undefined) {
  process.stderr.write(`${USAGE}\n`);
  process.exit(2);
}
let freezing: GuestFreezing | undefined;
process.on("disconnect", () => {
  freezing?.thaw();
});
process.on("SIGTERM", () => undefined); // The guest must be thawed first.
process.on("message", (message: ToFreezer) => {
  if (freezing === undefined) {
    freezing = begin(message);
  } else if (message.tag === "thaw") {
    freezing.thaw();
  }
});
