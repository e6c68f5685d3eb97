import { expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { parseWatchdogCommand } from "./watchdog-command.ts";

const configPath = "/etc/twinrun/watchdog.yaml";

test.each([
  ["--config w.yaml", { tag: "serve", configPath: "w.yaml" }],
  ["incidents", { tag: "incidents", configPath, isJson: false }],
  ["incidents -o json", { tag: "incidents", configPath, isJson: true }],
  ["notify test", { tag: "notifyTest", configPath }],
  ["ack node/node-a", { tag: "ack", configPath, incident: "node/node-a", forMs: 7_200_000, by: "somebody" }],
  ["ack quorum --for 1d --by me", { tag: "ack", configPath, incident: "quorum", forMs: 86_400_000, by: "me" }],
])("twinrun watchdog %s", (line, expected) => {
  expect(parseWatchdogCommand(line.split(" "), "somebody")).toEqual(expected);
});

test.each([
  ["", "--config FILE"],
  ["notify", "notify"],
  ["ack", "INCIDENT"],
  ["ack a b", "INCIDENT"],
  ['ack node/"x', "INCIDENT"],
  ["ack node/a --for soon", "--for soon"],
  ["ack node/a --for 31d", "30d"],
  ["incidents --for 2h", "--for"],
  ["incidents -o yaml", "json"],
])("twinrun watchdog %s is refused", (line, message) => {
  expect(() => parseWatchdogCommand(line === "" ? [] : line.split(" "))).toThrow(failureWith("BadFlag", message));
});
