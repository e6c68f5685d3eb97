/** Tests of the agent lock and the startup timeout, with real agents and no guests. */
import type { ChildProcess } from "node:child_process";
import { existsSync, realpathSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { AgentHost, until } from "../../test/fixtures/replication/agent-host.ts";
import { present } from "../lib/assert.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { acquireAgentLock } from "./agent-lock.ts";
import { readIdentity } from "../platform/linux/linux-process.ts";

const findFixture = (file: string): string => fileURLToPath(new URL(`../../test/fixtures/${file}`, import.meta.url));

let host: AgentHost;
beforeEach(async () => {
  host = await AgentHost.open();
  host.assign();
});
afterEach(() => host.close());

test("a second agent is refused also if it knows the directory by another name", async () => {
  await host.start();
  const alias = join(host.directory, "alias");
  symlinkSync(host.runDirectory, alias);
  const refused = host.startRefused("--run-directory", alias);
  expect(await refused).toBe(2);
  expect(host.output).toMatch(/^twinrun agent: .*--successor/m);
});

/** Blocks until the child has exited, however slow the host is. */
function stopAtOnce(child: ChildProcess): void {
  const pid = present(child.pid, "a process");
  child.kill("SIGTERM");
  const deadlineMs = performance.now() + 60_000;
  while (readIdentity(pid) !== undefined && performance.now() < deadlineMs) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  }
}

test("a successor that is stopped just after its agent does not count as a successor", async () => {
  const program = {
    path: findFixture("replication/fake-engine.ts"),
    cacheDirectory: join(host.directory, "cache"),
    logLevel: "info",
  };
  const runDirectory = realpathSync(host.runDirectory);
  const turn = await acquireAgentLock({ runDirectory, program, isSuccessor: false, log: silentLog });
  try {
    expect(await turn.hasSuccessor()).toBe(false);
    const successor = await host.startSuccessor();
    expect(await turn.hasSuccessor()).toBe(true);
    setTimeout(() => {
      stopAtOnce(successor);
    }, 300);
    expect(await turn.hasSuccessor()).toBe(false);
  } finally {
    turn.release();
  }
});

describe("the agent's startup timeout", () => {
  const linkOf = (): string => join(host.directory, "started");

  beforeEach(() => {
    host.nodeFlags = ["--import", findFixture("leaping-timers.ts")];
  });

  /** Returns the exit status; undefined if the agent has outlived all its long timers. */
  async function leap(agent: ChildProcess): Promise<number | undefined> {
    const outputBefore = host.output.length;
    agent.kill("SIGUSR2");
    await until(
      "time has leapt",
      () => agent.exitCode !== null || host.output.includes("has leapt", outputBefore) || undefined,
    );
    return agent.exitCode ?? undefined;
  }

  async function succeed(...flags: readonly string[]): Promise<ChildProcess> {
    await host.start();
    const successor = await host.startSuccessor("--started-link", linkOf(), ...flags);
    expect(await leap(successor)).toBeUndefined();
    await host.stop("SIGKILL");
    return successor;
  }

  test("aborts a start that hangs, but not the wait for the lock", async () => {
    const missing = join(host.directory, "missing");
    const successor = await succeed(
      ...["--assignments", "kubernetes", "--namespace", "twinrun", "--kubeconfig", missing],
      ...["--cert", missing],
    );
    await until("it hangs", () => host.output.includes(`"missing":["${missing}"`) || undefined);
    expect(await leap(successor)).toBe(1);
    await until("the error is reported", () => host.output.includes('"limitMs":') || undefined);
  });

  test("does not stop an agent that has started", async () => {
    const successor = await succeed();
    await until("it has started", () => existsSync(linkOf()) || undefined);
    expect(await leap(successor)).toBeUndefined();
  });
});
