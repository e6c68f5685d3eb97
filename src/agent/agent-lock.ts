/**
 * Agent lock: one agent per run directory. Two agents would each start an engine for every guest.
 *
 * The lock is an abstract Unix socket named after the run directory, so the kernel releases it however its holder dies.
 *
 * A successor waits for the lock with its code loaded and a spare engine for each guest, so that no guest is
 * unprotected while processes start. Meanwhile it listens on RUN/.successor.sock, which the current agent probes when
 * it stops.
 */
import { once } from "node:events";
import { rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Failure } from "../lib/failure.ts";
import { isListening } from "../platform/net/is-listening.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { openEngineCache } from "./engine-process.ts";
import { SpareEngines } from "./spare-engines.ts";
import type { EngineProgram } from "../platform/linux/helper-process.ts";

export type AgentLockOptions = {
  /** Its real path: under another name the directory would have another lock. */
  readonly runDirectory: string;
  readonly program: EngineProgram;
  /** Wait for a running agent to exit instead of failing. */
  readonly isSuccessor: boolean;
  readonly log: Log;
};

export type AgentLock = {
  /** The engine program, with its compile cache directory. */
  readonly program: EngineProgram;
  readonly spares: SpareEngines;
  /** Checks whether another agent is waiting to take over when the lock is released. */
  hasSuccessor(): Promise<boolean>;
  release(): void;
};

class AgentLockFailure extends Failure<{ readonly code: "AlreadyRunning"; readonly runDirectory: string }> {}

const TRY_LOCK_MS = 40;
/** When the node shuts down, an agent and its successor are stopped within this time of each other. */
const STOPPED_TOGETHER_MS = 500;

/** Resolves when no other agent uses the run directory. Rejects with `AlreadyRunning` if one does and this is not a successor. */
export async function acquireAgentLock({
  runDirectory,
  program,
  isSuccessor,
  log,
}: AgentLockOptions): Promise<AgentLock> {
  const acquired = await tryLock(runDirectory);
  if (acquired === undefined && !isSuccessor) {
    const remedy = "stop it, use another runDirectory, or pass --successor to wait for it to exit";
    const message = `another agent runs with the directory ${runDirectory}: ${remedy}`;
    throw new AgentLockFailure({ code: "AlreadyRunning", runDirectory }, message);
  }
  const compiled = { ...program, cacheDirectory: await openEngineCache(program.cacheDirectory, program.path, log) };
  const spares = new SpareEngines(compiled, runDirectory, log);
  const lock = acquired ?? (await awaitLock(runDirectory, spares, log));
  return {
    program: compiled,
    spares,
    hasSuccessor: () => isSuccessorWaiting(successorPathOf(runDirectory)),
    release: () => {
      lock.close();
    },
  };
}

async function awaitLock(runDirectory: string, spares: SpareEngines, log: Log): Promise<Server> {
  const path = successorPathOf(runDirectory);
  rmSync(path, { force: true });
  const successorSocket = await listenOn(path);
  log.info({}, "another agent is running; waiting for it to exit");
  spares.startPolling();
  for (;;) {
    const lock = await tryLock(runDirectory);
    if (lock !== undefined) {
      successorSocket.close();
      spares.stopPolling();
      log.info({}, "the previous agent has exited");
      return lock;
    }
    await sleep(TRY_LOCK_MS);
  }
}

const successorPathOf = (runDirectory: string): string => join(runDirectory, ".successor.sock");

/** Undefined while another process has the lock. */
function tryLock(runDirectory: string): Promise<Server | undefined> {
  return listenOn(`\0twinrun-agent:${runDirectory}`).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== "EADDRINUSE") {
      throw error;
    }
    return undefined;
  });
}

/** The socket carries no data. Accepting connections is the only signal. */
async function listenOn(path: string): Promise<Server> {
  const server = createServer((socket) => socket.destroy());
  await once(server.listen({ path }), "listening");
  return server.unref();
}

async function isSuccessorWaiting(path: string): Promise<boolean> {
  return (await isListening({ path })) && (await sleep(STOPPED_TOGETHER_MS).then(() => isListening({ path })));
}
