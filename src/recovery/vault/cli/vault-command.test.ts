import { describe, expect, test } from "@jest/globals";
import { parseVaultCommand } from "./vault-command.ts";

const now = new Date("2026-03-02T10:30:00").getTime();
const parse = (line: string): unknown => parseVaultCommand(line.split(" "), now);

test("a vault is served, or asked", () => {
  expect(parse("--config /etc/vault.yaml")).toEqual({ tag: "serve", configPath: "/etc/vault.yaml" });
  expect(parse("status")).toMatchObject({ tag: "status", configPath: "/etc/twinrun/vault.yaml", output: "table" });
  expect(parse("test shop/web --at 10:00")).toMatchObject({ guest: "shop/web", point: { atMs: now - 1_800_000 } });
  expect(parse("start web --point 7 --reason flood --yes")).toMatchObject({ point: { number: 7 }, reason: "flood" });
  expect(parse("report --since 1d -o csv")).toMatchObject({ sinceMs: now - 86_400_000, output: "csv" });
});

describe("a command line that is wrong says what would be right", () => {
  test.each([
    ["--reason fire", "--reason goes with a verb: start"],
    ["--yes", "--yes goes with a verb: start or stop"],
    ["tst web", "there is no verb tst; verbs are status, points"],
    ["status web", "status takes no name, and not also: web"],
    ["test", "test needs the name of a guest, as in: twinrun vault test shop/web"],
    ["test web db", "test takes one guest, and not also: db"],
    ["test web --reason fire", "test takes no --reason; it belongs to start"],
    ["start web", "start needs --reason TEXT"],
    ["export web", "export needs --to FILE"],
    ["restore web", "restore needs --to DIRECTORY"],
    ["copies web --at 10:00", "copies takes no --at; it belongs to"],
    ["test web --at noon", "--at must be a moment of the past"],
    ["test web --at 10:00 --point 3", "leave out one of them"],
    ["points -o csv", "-o of points must be json, not csv"],
    ["report --since ever", "--since must be a duration such as 90d, not ever"],
    ["status --wide", "there is no flag '--wide'"],
  ])("%s", (line, says) => {
    expect(() => parse(line)).toThrow(says);
  });
});
