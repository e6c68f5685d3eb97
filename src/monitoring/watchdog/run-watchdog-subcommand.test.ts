import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { WebReceiver } from "../../../test/fixtures/monitoring/web-receiver.ts";
import { plainPalette } from "../../lib/colors.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { parseWatchdogConfig, type WatchdogConfig } from "../api/watchdog-config.ts";
import { type Incident, startWatch } from "./core/watch-state.ts";
import { runWatchdogSubcommand } from "./run-watchdog-subcommand.ts";
import { writeWatchFile } from "./watch-file.ts";
import { Watchdog } from "./watchdog.ts";

const incident: Incident = {
  subject: "guest/web",
  code: "GuestDown",
  severity: "critical",
  labels: {},
  notice: { users: "", failed: "web is down", done: "", remedy: "", details: [] },
  startedAtMs: 1,
  openedAtMs: 2,
};
let directory: string;
let receiver: WebReceiver;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-watchdog-"));
  receiver = await WebReceiver.open();
  const state = { ...startWatch(0), incidents: [incident] };
  writeWatchFile(directory, { version: 1, state, notices: [{ incident, isTaken: false }] });
});
afterEach(() => {
  receiver.close();
  rmSync(directory, { recursive: true });
});

function configure(target: object = { alertmanagers: [{ url: receiver.url }] }): WatchdogConfig {
  const tls = { certPath: "/none", keyPath: "/none", caPath: "/none" };
  const sites = { office: ["node-a"] };
  return parseWatchdogConfig(
    { listen: { host: "127.0.0.1" }, tls, sites, stateDirectory: directory, ...target },
    "test",
  );
}

async function run(verb: Parameters<typeof runWatchdogSubcommand>[0], config = configure()) {
  const lines: string[] = [];
  const print = (line: string): void => void lines.push(line);
  const status = await runWatchdogSubcommand(verb, config, { paint: plainPalette, print, warn: print });
  return { status, text: lines.join("\n") };
}

const ack = (name: string) => run({ tag: "ack", configPath: "", incident: name, forMs: 60_000, by: "me" });
const listIncidents = () => run({ tag: "incidents", configPath: "", isJson: true });

async function restart(): Promise<void> {
  const watchdog = new Watchdog(configure({ webhook: { url: receiver.url } }), silentLog);
  await watchdog.start();
  await watchdog.close();
}

const readPreserved = (): readonly string[] =>
  readdirSync(directory)
    .filter((name) => name.includes(".unreadable-"))
    .map((name) => readFileSync(join(directory, name), "utf8"));

test("ack refuses a mistyped name, lists the open incidents and silences nothing", async () => {
  await expect(ack("node/nod-a")).rejects.toThrow(failureWith("NoSuchIncident", "node/nod-a", "guest/web"));
  expect(receiver.posts).toEqual([]);
});

test.each(["guest/web", "node/node-a", "site/office"])("ack silences %s, which is open or watched", async (name) => {
  expect((await ack(name)).status).toBe(0);
  expect(receiver.posts[0]?.body).toContain(name);
});

test("notify test quotes why a chat rejects the message, without the secrets that it echoes", async () => {
  const tokenPath = join(directory, "token");
  writeFileSync(tokenPath, "secret-token");
  receiver.status = 400;
  receiver.responseBody = "no_text\nin /secret-path?k=secret-key with secret-token";
  const config = configure({ webhook: { url: `${receiver.url}/secret-path?k=secret-key`, tokenPath } });
  const { status, text } = await run({ tag: "notifyTest", configPath: "" }, config);
  expect(status).toBe(1);
  expect(text).toContain('400 "no_text in /***?k=*** with ***"');
  expect(text).toContain("webhook.format");
});

test.each(["", '{"version":1,"sta', '{"version":1}', "null"])(
  "the damaged state file '%s' loses no incident and no pending notification",
  async (text) => {
    writeFileSync(join(directory, "watchdog.json"), text);
    await restart();
    expect((await listIncidents()).text).toContain("guest/web");
    expect(receiver.posts[0]?.body).toContain("guest/web");
    expect(readPreserved()).toEqual([text]);
  },
);

test("state files of a newer version are reported and never overwritten", async () => {
  const text = '{"version":2}';
  for (const name of readdirSync(directory)) {
    writeFileSync(join(directory, name), text);
  }
  await expect(listIncidents()).rejects.toThrow(failureWith("StateUnreadable"));
  await restart();
  expect(readPreserved()).toEqual([text, text]);
});
