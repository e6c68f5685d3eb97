/**
 * Whose turn it is to be the agent of a run directory. Two agents at a time would each start an engine for every guest.
 *
 * The lock is an abstract unix socket named after the run directory: the kernel gives it to one process and takes it back when that
 * dies, however it dies.
 *
 * A successor waits for the lock with its code loaded and a spare engine for each guest, so that no guest is unprotected while
 * programs start. It listens on RUN/.successor.sock meanwhile, where the agent before it looks when it is told to stop.
 */
import { once } from "node:events";
import { rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Failure } from "../lib/failure.ts";
import { isListening } from "../platform/net/is-listening.ts";
import { type Log } from "../platform/telemetry/log.ts";
import { openEngineCache } from "./engine-process.ts";
import { SpareEngines } from "./spare-engines.ts";
import { type EngineProgram } from "../platform/linux/helper-process.ts";

export type AgentLockOptions = {
  /** Its real path: under another name the directory would have another lock. */
  readonly runDirectory: string;
  readonly program: EngineProgram;
  /** Whether to wait for the end of an agent that runs, instead of failing. */
  readonly isSuccessor: boolean;
  readonly log: Log;
};

export type AgentLock = {
  /** With the directory that holds its compiled code. */
  readonly program: EngineProgram;
  readonly spares: SpareEngines;
  /** Whether another agent is prepared to go on as soon as this turn ends. */
  hasSuccessor(): Promise<boolean>;
  end(): void;
};

class AgentTurnFailure extends Failure<{ readonly code: "AlreadyRunning"; readonly runDirectory: string }> {}

const TRY_LOCK_MS = 40;
/** When the node shuts down, an agent and its successor are stopped within this time of each other. */
const STOPPED_TOGETHER_MS = 500;

/** Resolves when no other agent uses the run directory. Rejects with `AlreadyRunning` if one does and this is no successor. */
export async function takeTurn({ runDirectory, program, isSuccessor, log }: AgentLockOptions): Promise<AgentLock> {
  const free = await tryLock(runDirectory);
  if (free === undefined && !isSuccessor) {
    const remedy = "stop it, or give this one another runDirectory; with --successor this one waits for its end";
    const says = `another agent runs with the directory ${runDirectory}: ${remedy}`;
    throw new AgentTurnFailure({ code: "AlreadyRunning", runDirectory }, says);
  }
  const compiled = { ...program, cacheDirectory: await openEngineCache(program.cacheDirectory, program.path, log) };
  const spares = new SpareEngines(compiled, runDirectory, log);
  const lock = free ?? (await awaitLock(runDirectory, spares, log));
  return {
    program: compiled,
    spares,
    hasSuccessor: () => isSuccessorThere(successorPathOf(runDirectory)),
    end: () => {
      lock.close();
    },
  };
}

async function awaitLock(runDirectory: string, spares: SpareEngines, log: Log): Promise<Server> {
  const path = successorPathOf(runDirectory);
  rmSync(path, { force: true });
  const sign = await listenOn(path);
  log.info({}, "another agent runs here; this one goes on when that has ended");
  spares.beginFollowing();
  for (;;) {
    const lock = await tryLock(runDirectory);
    if (lock !== undefined) {
      sign.close();
      spares.endFollowing();
      log.info({}, "the agent before this one has ended");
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

/** The socket says nothing and reads nothing: that it takes connections is all that it tells. */
async function listenOn(path: string): Promise<Server> {
  const server = createServer((socket) => socket.destroy());
  await once(server.listen({ path }), "listening");
  return server.unref();
}

async function isSuccessorThere(path: string): Promise<boolean> {
  return (await isListening({ path })) && (await sleep(STOPPED_TOGETHER_MS).then(() => isListening({ path })));
}
