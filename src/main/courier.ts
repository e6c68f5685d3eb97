/**
 * Courier entry point: sends one guest's recovery points to its vault, or receives its disks in a failback or restore. Started by
 * the agent with an IPC channel; the first message configures it. Exits when the channel closes, and the next courier
 * resends in-flight data.
 */
import { setPriority } from "node:os";
import type { CourierConfig, FromCourier, ToCourier } from "../replication/core/journal/recovery-spec.ts";
import { GuestCourier } from "../recovery/courier/guest-courier.ts";
import { FailbackCourier } from "../recovery/courier/failback-courier.ts";
import { createLog } from "../platform/telemetry/log.ts";
import { createKeyUpdater } from "../platform/memory/tls-key-update.ts";
import { setKeyUpdater } from "../platform/net/key-limit.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";
import { RestoreCourier } from "../recovery/courier/restore-courier.ts";

/** Lower priority than guests and engines: a recovery point may be late, a checkpoint may not. */
const COURIER_NICE = 10;

type Courier = Pick<GuestCourier, "onMessage"> & { readonly run: () => Promise<void> };

function start(config: CourierConfig): Courier {
  const level = process.env["TWINRUN_LOG_LEVEL"] === "debug" ? "debug" : "info";
  const log = createLog({ level, role: "courier", node: config.node, guest: config.order.guest.name });
  const die = (error: unknown): void => {
    log.error({ error }, "the DR sender is exiting because of a bug; its replacement will resume sending");
    log.flush();
    process.exit(70);
  };
  process.on("uncaughtException", die);
  const sendToAgent = (message: FromCourier): void => {
    process.send?.(message);
  };
  const { returning: failback, restoring: job } = config;
  // A restore runs at normal priority, because the VM is off until it ends.
  if (job === undefined) {
    setPriority(COURIER_NICE);
  }
  const courier: Courier =
    job !== undefined
      ? new RestoreCourier({ config, job, log, sendToAgent })
      : failback === undefined
        ? new GuestCourier({ config, log, sendToAgent })
        : new FailbackCourier({ config, failback, log, sendToAgent });
  courier.run().catch(die);
  return courier;
}

const USAGE = "usage: this process is started by the agent to send a VM's recovery points: run twinrun agent";

exitIfHelpRequested(USAGE);
if (process.send === undefined) {
  process.stderr.write(`${USAGE}\n`);
  process.exit(2);
}
setKeyUpdater(createKeyUpdater());
process.on("disconnect", () => {
  process.exit(0);
});
process.on("SIGTERM", () => undefined); // Only the agent stops this process.
let courier: Courier | undefined;
process.on("message", (message: ToCourier) => {
  if (courier === undefined && message.tag === "configure") {
    courier = start(message.config);
  } else {
    courier?.onMessage(message);
  }
});
