/** A guest that is frozen for a recovery point is always thawed, whichever process dies. The guest is fake. */
import { spawn } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { until } from "../../../test/fixtures/replication/agent-host.ts";
import { FakeGuestAgent } from "../../../test/fixtures/recovery/fake-guest-agent.ts";
import type { FreezeUpdate } from "../../replication/core/journal/freeze.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { GuestFreezer } from "./guest-freezer.ts";
import { listEnvironments } from "../../platform/linux/linux-process.ts";

jest.setTimeout(240_000);

let directory: string;
let socketPath: string;
let guest: FakeGuestAgent;
let updates: FreezeUpdate[];

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-freezer-"));
  socketPath = join(directory, "agent.sock");
  guest = await FakeGuestAgent.open(socketPath);
  updates = [];
});

afterEach(async () => {
  await guest.close();
  rmSync(directory, { recursive: true, force: true });
});

const startFreezer = (): GuestFreezer =>
  new GuestFreezer({
    runDirectory: directory,
    findTarget: () => ({ tag: "guestAgent", socketPath }),
    onUpdate: (each) => updates.push(each),
    log: silentLog,
  });

/** Identifies the freezer process. */
const listWorkers = (): readonly number[] =>
  listEnvironments((environment) => environment.includes(`TWINRUN_FREEZER=${directory}`)).map(
    ({ identity }) => identity.pid,
  );

const waitForUpdate = (tag: FreezeUpdate["tag"]): Promise<FreezeUpdate> =>
  until(`the guest is ${tag}`, () => updates.find((each) => each.tag === tag));

test("the guest stays frozen until a thaw is requested, and no state remains", async () => {
  const freezer = startFreezer();
  freezer.request("freeze");
  await waitForUpdate("frozen");
  expect(guest.isFrozen).toBe(true);
  freezer.request("thaw");
  // On a busy host the freeze may have timed out by then.
  expect(await waitForUpdate("thawed")).toMatchObject({ why: expect.stringMatching(/^$|\b8 s/) });
  expect(guest.isFrozen).toBe(false);
  await until("its process ends", () => (listWorkers().length === 0 ? true : undefined));
  await until("no file says that it is frozen", () => !readdirSync(directory).includes("frozen.json") || undefined);
});

test("without a request the guest is thawed after a timeout, which is reported", async () => {
  startFreezer().request("freeze");
  await waitForUpdate("frozen");
  expect(await waitForUpdate("thawed")).toMatchObject({ why: textWith("8 s") });
  expect(guest.isFrozen).toBe(false);
});

test("the process that holds it is killed: another one thaws it", async () => {
  startFreezer().request("freeze");
  await waitForUpdate("frozen");
  listWorkers().forEach((pid) => process.kill(pid, "SIGKILL"));
  await waitForUpdate("thawed");
  await until("it is thawed", () => !guest.isFrozen || undefined);
});

test("the agent is killed: the process that holds the guest thaws it", async () => {
  const code = `
    const { GuestFreezer } = await import(${JSON.stringify(new URL("guest-freezer.ts", import.meta.url).href)});
    const { silentLog } = await import(${JSON.stringify(new URL("../../platform/telemetry/log.ts", import.meta.url).href)});
    const target = { tag: "guestAgent", socketPath: ${JSON.stringify(socketPath)} };
    new GuestFreezer({
      runDirectory: ${JSON.stringify(directory)}, findTarget: () => target, log: silentLog,
      onUpdate: () => process.kill(process.pid, "SIGKILL"),
    }).request("freeze");`;
  const agent = spawn(process.execPath, ["--input-type=module", "--eval", code], { stdio: "inherit" });
  await new Promise((resolve) => agent.once("exit", resolve));
  await until("it is thawed", () => (guest.freezesCount === 1 && !guest.isFrozen) || undefined);
});

test("all of them are killed at once: the next agent thaws the guest, and only if it was frozen", async () => {
  startFreezer().thawLeftover();
  expect(listWorkers()).toEqual([]);
  writeFileSync(join(directory, "frozen.json"), "{}");
  guest.isFrozen = true;
  startFreezer().thawLeftover();
  await until("it is thawed", () => !guest.isFrozen || undefined);
  await until("no file says that it is frozen", () => !readdirSync(directory).includes("frozen.json") || undefined);
});

/** The kernel refuses a variable of this size, and fork throws as it does for lack of memory. */
function withoutProcesses(act: () => void): void {
  process.env["TWINRUN_TEST_BALLAST"] = "x".repeat(4 * 1024 * 1024);
  try {
    act();
  } finally {
    delete process.env["TWINRUN_TEST_BALLAST"];
  }
}

test("no process can be started: a freeze is aborted, a thaw is retried", async () => {
  withoutProcesses(() => {
    startFreezer().request("freeze");
  });
  expect(updates).toEqual([{ tag: "thawed", why: textWith() }]);
  expect(readdirSync(directory)).not.toContain("frozen.json");
  guest.isFrozen = true;
  withoutProcesses(() => {
    startFreezer().ensureThawed();
  });
  expect(readdirSync(directory)).toContain("frozen.json");
  await until("it is thawed", () => !guest.isFrozen || undefined);
});

test("an agent that has no file descriptors left aborts the freeze and keeps running", async () => {
  const code = `
    const { openSync } = await import("node:fs");
    const { GuestFreezer } = await import(${JSON.stringify(new URL("guest-freezer.ts", import.meta.url).href)});
    const { silentLog } = await import(${JSON.stringify(new URL("../../platform/telemetry/log.ts", import.meta.url).href)});
    const target = { tag: "guestAgent", socketPath: ${JSON.stringify(socketPath)} };
    try { for (;;) openSync("/dev/null"); } catch {}
    new GuestFreezer({
      runDirectory: ${JSON.stringify(directory)}, findTarget: () => target, log: silentLog,
      onUpdate: ({ why }) => { process.exitCode = why.includes("EMFILE") ? 42 : 1; },
    }).request("freeze");`;
  const command = [process.execPath, "--input-type=module", "--eval", code];
  const agent = spawn("sh", ["-c", 'ulimit -n 128 && exec "$@"', "sh", ...command], { stdio: "inherit" });
  expect(await new Promise((resolve) => agent.once("exit", resolve))).toBe(42);
});

test.each([
  ["has no agent", { isSilent: true }, "install qemu-guest-agent"],
  ["cannot be frozen", { refusal: "a file system is busy" }, "a file system is busy"],
  ["is frozen by somebody else", { isFrozen: true }, "another client"],
])("a guest that %s stays as it is, and the reason is reported", async (_what, state, why) => {
  Object.assign(guest, state);
  const freezer = startFreezer();
  await until("the reason is said", () => {
    if (listWorkers().length === 0) {
      freezer.request("freeze"); // Again, if a busy machine has answered too late.
    }
    return updates.find((each) => each.tag === "thawed" && each.why.includes(why));
  });
  await until("its process ends", () => (listWorkers().length === 0 ? true : undefined));
  expect(guest).toMatchObject({ ...state, freezesCount: 0 });
});
