/**
 * The process that sends the recovery points of one guest to its vault, or brings the guest's disks back from there. Started by the
 * agent with an IPC channel; the first message configures it. It ends when the channel does. What was on its way comes again with
 * the next one.
 */
import { setPriority } from "node:os";
import { type CourierConfig, type FromCourier, type ToCourier } from "../replication/core/journal/recovery-order.ts";
import { GuestCourier } from "../recovery/courier/guest-courier.ts";
import { ReturnCourier } from "../recovery/courier/return-courier.ts";
import { createLog } from "../platform/telemetry/log.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";

/** Behind guests and engines: a point may be late, a checkpoint may not. */
const COURIER_NICE = 10;

type Courier = Pick<GuestCourier, "take"> & { readonly run: () => Promise<void> };

function start(config: CourierConfig): Courier {
  const level = process.env["TWINRUN_LOG_LEVEL"] === "debug" ? "debug" : "info";
  const log = createLog({ level, role: "courier", node: config.node, guest: config.order.guest.name });
  const die = (error: unknown): void => {
    log.error({ error }, "the courier dies of a bug; the next one goes on with the recovery points");
    log.flush();
    process.exit(70);
  };
  process.on("uncaughtException", die);
  const sendToAgent = (message: FromCourier): void => {
    process.send?.(message);
  };
  const { returning } = config;
  const courier: Courier =
    returning === undefined
      ? new GuestCourier({ config, log, sendToAgent })
      : new ReturnCourier({ config, returning, log, sendToAgent });
  courier.run().catch(die);
  return courier;
}

const USAGE = "usage: this process is started by the agent to send a VM's recovery points: run twinrun agent";

exitIfHelpRequested(USAGE);
if (process.send === undefined) {
  process.stderr.write(`${USAGE}\n`);
  process.exit(2);
}
setPriority(COURIER_NICE);
process.on("disconnect", () => {
  process.exit(0);
});
process.on("SIGTERM", () => undefined); // The agent's word counts, and its end.
let courier: Courier | undefined;
process.on("message", (message: ToCourier) => {
  if (courier === undefined && message.tag === "configure") {
    courier = start(message.config);
  } else {
    courier?.take(message);
  }
});
