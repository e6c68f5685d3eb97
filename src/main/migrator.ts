/**
 * Migrator entry point, for the live protection of one guest (replication/core/migration-spec.ts). Started by the
 * agent with an IPC channel; the first message configures it. Exits when the channel closes, and the next agent starts
 * a new one.
 */
import { randomBytes } from "node:crypto";
import { setPriority } from "node:os";
import { MigratorContext } from "../live-protection/migrator/migrator-context.ts";
import { SourceMigrator } from "../live-protection/migrator/source-migrator.ts";
import { TargetMigrator } from "../live-protection/migrator/target-migrator.ts";
import { TlsCredentials } from "../platform/net/tls.ts";
import type { MigratorConfig, ToMigrator } from "../replication/core/migration-spec.ts";
import { createLog } from "../platform/telemetry/log.ts";
import { createKeyUpdater } from "../platform/memory/tls-key-update.ts";
import { setKeyUpdater } from "../platform/net/key-limit.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";

/** High priority: during the switch, any wait for a CPU lengthens the guest's pause. */
const MIGRATOR_NICE = -15;

async function start(config: MigratorConfig): Promise<SourceMigrator | TargetMigrator> {
  const level = process.env["TWINRUN_LOG_LEVEL"] === "debug" ? "debug" : "info";
  const log = createLog({ level, role: "migrator", node: config.node, guest: config.guest });
  const exit = (status: number): void => {
    log.flush();
    process.exit(status);
  };
  process.on("uncaughtException", (error) => {
    log.error({ error }, "the migrator failed; its replacement will recover the state");
    exit(70);
  });
  try {
    setPriority(MIGRATOR_NICE);
  } catch (error) {
    log.warn({ error }, "the migrator runs at normal priority: under load the VM is paused for longer");
  }
  const context = new MigratorContext({
    config,
    credentials: await TlsCredentials.open(config.tls),
    nonce: randomBytes(6).toString("hex"),
    log,
    sendToAgent: (message) =>
      new Promise((resolve) => {
        process.send?.(message, undefined, {}, () => resolve());
      }),
    exit: () => exit(0),
  });
  return config.order.role === "source" ? new SourceMigrator(context) : new TargetMigrator(context);
}

const USAGE = "usage: this process is started by the agent to protect a running VM: run twinrun agent";

exitIfHelpRequested(USAGE);
if (process.send === undefined) {
  process.stderr.write(`${USAGE}\n`);
  process.exit(2);
}
setKeyUpdater(createKeyUpdater());
process.on("disconnect", () => {
  process.exit(0);
});
process.on("SIGTERM", () => undefined); // The agent cancels the migration before it stops.
let migrator: Promise<SourceMigrator | TargetMigrator> | undefined;
process.on("message", (message: ToMigrator) => {
  if (migrator === undefined && message.tag === "configure") {
    migrator = start(message.config);
    return;
  }
  void migrator?.then((running) => running.onAgentMessage(message));
});
