import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { silentLog } from "../telemetry/log.ts";
import { isHostStopping, shutDownGuest } from "./host-shutdown.ts";

let directory: string;
let server: Server | undefined;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-shutdown-"));
});

afterEach(() => {
  server?.close();
  rmSync(directory, { recursive: true });
});

/** A monitor that reports these run states in turn, and then the last one. Returns the commands that it got. */
async function shutDown(states: readonly string[], timeoutMs?: number): Promise<readonly string[]> {
  const [path, left] = [join(directory, "qmp.sock"), [...states]];
  const commands: string[] = [];
  server = createServer((socket) => {
    createInterface(socket)
      .on("error", () => undefined)
      .on("line", (line) => {
        const { execute, id } = JSON.parse(line) as { execute: string; id?: string };
        const status = execute === "query-status" && left.length > 1 ? left.shift() : left[0];
        commands.push(execute === "query-status" ? String(status) : execute);
        socket.write(`${JSON.stringify({ id, return: { status } })}\n`);
      });
  }).listen(path);
  await shutDownGuest(path, silentLog, timeoutMs);
  return commands.filter((command) => command !== "qmp_capabilities");
}

test("the host waits until its VM has shut down", async () => {
  expect(await shutDown(["running", "running", "shutdown"])).toEqual([
    "running",
    "system_powerdown",
    "running",
    "shutdown",
  ]);
});

test("a guest OS that has missed the power button gets another press", async () => {
  const commands = await shutDown([...Array<string>(21).fill("running"), "shutdown"]);
  expect(commands.filter((command) => command === "system_powerdown")).toHaveLength(2);
});

test.each(["paused", "inmigrate", "prelaunch"])("a VM in the state %s is left alone", async (state) => {
  expect(await shutDown([state])).toEqual([state]);
});

test("neither a VM that ignores the button nor a QEMU that is gone holds the host up", async () => {
  expect((await shutDown(["running"], 500)).at(-1)).toBe("running");
  await expect(shutDownGuest(join(directory, "gone.sock"), silentLog)).resolves.toBeUndefined();
});

test("a host that runs tests is not stopping", async () => {
  expect(await isHostStopping()).toBe(false);
});
