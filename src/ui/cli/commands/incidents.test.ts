import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith, textWith, varying } from "../../../../test/fixtures/messages.ts";
import { parseWatchdogConfig, type WatchdogConfig } from "../../../monitoring/api/watchdog-config.ts";
import { startWatch, type WatchState } from "../../../monitoring/watchdog/core/watch-state.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { runWatchdogSubcommand } from "../../../monitoring/watchdog/run-watchdog-subcommand.ts";
import { parseWatchdogCommand } from "../../../monitoring/watchdog/watchdog-command.ts";
import { writeWatchFile } from "../../../monitoring/watchdog/watch-file.ts";
import { parseCommandLine } from "../command-line.ts";
import type { Session } from "../shell/session.ts";
import { runIncidents, runNotify } from "./incidents.ts";

const stateDirectory = mkdtempSync(join(tmpdir(), "twinrun-incidents-"));
afterAll(() => {
  receiver.close();
  rmSync(stateDirectory, { recursive: true });
});

/** Rejects every request. */
const receiver = createServer((_request, response) => response.writeHead(503).end());
let config: WatchdogConfig;
beforeAll(async () => {
  await new Promise<void>((resolve) => {
    receiver.listen(0, "127.0.0.1", resolve);
  });
  const webhook = { url: `http://127.0.0.1:${(receiver.address() as AddressInfo).port}` };
  config = parseWatchdogConfig({ listen: { host: "::1" }, tls, stateDirectory, webhook }, "the test");
});

const tls = { certPath: "/none", keyPath: "/none", caPath: "/none" };

/** Runs a pod's exec command in this process. */
function runInPod(command: readonly string[]): unknown {
  const [node, program, ...args] = command;
  expect([node, program]).toEqual(["node", "src/main/watchdog.ts"]);
  let take: (part: Buffer) => void = () => undefined;
  const print = (line: string): void => {
    take(Buffer.from(`${line}\n`));
  };
  return {
    onOutput: (taker: typeof take): void => {
      take = taker;
    },
    get ended(): Promise<number> {
      return runWatchdogSubcommand(parseVerb(args), config, { paint: plainPalette, print, warn: print });
    },
  };
}

function parseVerb(args: readonly string[]): Parameters<typeof runWatchdogSubcommand>[0] {
  const verb = parseWatchdogCommand(args);
  if (verb.tag === "serve") {
    throw new Error("nobody starts a second watchdog");
  }
  return verb;
}

async function type(
  line: string,
  pods: readonly object[] = [{ metadata: { name: "w" }, status: { phase: "Running" } }],
) {
  const printed: string[] = [];
  const session = {
    invocation: parseCommandLine(line.split(" ")),
    systemNamespace: "twinrun",
    call: {},
    terminal: {
      paint: plainPalette,
      print: (lines: readonly string[]) => printed.push(...lines),
      log: () => undefined,
    },
    cluster: {
      list: () => Promise.resolve({ items: pods }),
      openPodStream: ({ command }: { readonly command: readonly string[] }) => Promise.resolve(runInPod(command)),
    },
  } as unknown as Session;
  await (line.startsWith("notify") ? runNotify(session) : runIncidents(session));
  return printed.join("\n");
}

test("shows open incidents and their remedies, as reported by the watchdog's pod", async () => {
  const nowMs = Date.now();
  const state: WatchState = {
    ...startWatch(nowMs),
    incidents: [
      {
        subject: "node/node-a",
        code: "NodeLost",
        severity: "critical",
        labels: {},
        notice: {
          users: "All 5 VMs are running.",
          failed: "node-a is lost",
          done: "d",
          remedy: "check its power",
          details: [],
        },
        startedAtMs: nowMs - 60_000,
        openedAtMs: nowMs - 50_000,
      },
    ],
  };
  writeWatchFile(stateDirectory, { version: 1, state, notices: [] });
  const result = await type("incidents");
  expect(result).toEqual(
    textWith(
      /node\/node-a +critical +\d\w+ +All 5 VMs are running[.] node-a is lost/,
      "check its power",
      varying(/\d\w+ +/),
    ),
  );
  expect(JSON.parse(await type("incidents -o json"))).toMatchObject({ open: [{ incident: "node/node-a" }], over: [] });
});

test("ack and notify test are verbs that the watchdog takes", async () => {
  await expect(type("incidents ack node/node-a --for 30m")).rejects.toThrow(failureWith("NotTaken"));
  expect(await type("notify test")).toEqual(textWith("503"));
});

test("says how to get a watchdog where there is none", async () => {
  await expect(type("incidents", [])).rejects.toThrow("watchdog.enabled");
});
