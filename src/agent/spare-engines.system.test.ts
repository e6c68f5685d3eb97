/** Tests with real processes of the fake engine and a fake clock. */
import { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { AgentHost, until } from "../../test/fixtures/replication/agent-host.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { forkEngine } from "./engine-process.ts";
import { readIdentity } from "../platform/linux/linux-process.ts";
import { SpareEngines } from "./spare-engines.ts";

const path = fileURLToPath(new URL("../../test/fixtures/replication/fake-engine.ts", import.meta.url));
let host: AgentHost;
let engine: ChildProcess;
let spares: SpareEngines;
let sparePid: number;

const takeSpare = (): number | undefined => spares.take(join(host.runDirectory, "web"))?.pid;

beforeEach(async () => {
  host = await AgentHost.open();
  const program = { path, cacheDirectory: join(host.directory, "cache"), logLevel: "info" };
  engine = forkEngine(program, join(host.runDirectory, "web"));
  await until("the engine runs", () => host.listEngines()[0]);
  jest.useFakeTimers({ doNotFake: ["nextTick", "setImmediate"] });
  spares = new SpareEngines(program, host.runDirectory, silentLog);
  spares.startPolling();
  sparePid = await until("there is a spare", () => host.listEngines().find((pid) => pid !== engine.pid));
});

afterEach(async () => {
  spares.stopPolling();
  jest.useRealTimers();
  jest.restoreAllMocks();
  await host.close();
});

/** Uses few steps, because each poll reads all of /proc. */
async function passMinutes(count: number): Promise<void> {
  for (let minute = 0; minute < count; minute += 1) {
    jest.advanceTimersByTime(60_000);
    await new Promise((resolve) => setImmediate(resolve));
  }
}

async function endEngine(): Promise<void> {
  engine.kill("SIGKILL");
  await once(engine, "exit");
}

async function expectSpareEnded(): Promise<void> {
  expect(takeSpare()).toBeUndefined();
  await until("the spare is gone", () => readIdentity(sparePid) === undefined || undefined);
}

test("a spare stays while its engine runs, and while the agent of that engine stops", async () => {
  await passMinutes(15);
  await endEngine();
  await passMinutes(3);
  expect([takeSpare(), takeSpare()]).toEqual([sparePid, undefined]);
});

test("the spare of a guest that has left the node is killed while the successor still waits", async () => {
  await endEngine();
  await passMinutes(15);
  await expectSpareEnded();
});

test("a spare that is slow to exit is not mistaken for an engine, and gets no spare of its own", async () => {
  await endEngine();
  const kill = jest.spyOn(ChildProcess.prototype, "kill").mockImplementation(function (this: ChildProcess) {
    Object.assign(this, { killed: true });
    return true;
  });
  await passMinutes(15);
  expect(kill).toHaveBeenCalledTimes(1);
  expect(takeSpare()).toBeUndefined();
});

test("an unclaimed spare is killed soon after the successor takes over", async () => {
  spares.stopPolling();
  await passMinutes(1);
  await expectSpareEnded();
});
