/**
 * Engine entry point, one process per guest. Started by the agent with an IPC channel; the first message configures it.
 * Exits when the channel closes, because the next agent starts a new engine.
 */
import { randomBytes } from "node:crypto";
import { setPriority } from "node:os";
import type { AgentMessage, EngineMessage } from "../replication/core/assignment.ts";
import { Engine } from "../replication/engine/engine.ts";
import { TlsCredentials } from "../platform/net/tls.ts";
import { createLog } from "../platform/telemetry/log.ts";
import { createKeyUpdater } from "../platform/memory/tls-key-update.ts";
import { setKeyUpdater } from "../platform/net/key-limit.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";

/** Higher priority than guests: a heartbeat that waits for a busy guest looks like a dead host. */
const ENGINE_NICE = -15;

async function start(message: Extract<AgentMessage, { tag: "configure" }>): Promise<Engine> {
  const { config, found } = message;
  const level = process.env["TWINRUN_LOG_LEVEL"] === "debug" ? "debug" : "info";
  const log = createLog({ level, role: "engine", node: config.node, guest: config.guest });
  process.on("uncaughtException", (error) => {
    log.error({ error }, "the engine is exiting because of a bug; the VM's output stays buffered");
    log.flush();
    process.exit(70);
  });
  try {
    setPriority(ENGINE_NICE);
  } catch (error) {
    log.warn({ error }, "the engine runs at normal priority: under load, pauses are longer and heartbeats are delayed");
  }
  const credentials = await TlsCredentials.open(config.tls);
  const engine = new Engine({
    config,
    found,
    credentials,
    nonce: randomBytes(6).toString("hex"),
    log,
    sendToAgent: (out: EngineMessage) => {
      process.send?.(out);
    },
    exit: () => {
      log.flush();
      process.exit(0);
    },
  });
  await engine.start();
  return engine;
}

const USAGE = "usage: this process is started by the agent to replicate one VM: run twinrun agent";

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
let engine: Promise<Engine> | undefined;
process.on("message", (message: AgentMessage) => {
  if (engine === undefined && message.tag === "configure") {
    engine = start(message);
    return;
  }
  void engine?.then((running) => running.receiveAgentMessage(message));
});
