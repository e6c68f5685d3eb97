import { describe, expect, test } from "@jest/globals";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { parseVaultCommand } from "./vault-command.ts";

const now = new Date("2026-03-02T10:30:00").getTime();
const parse = (line: string): unknown => parseVaultCommand(line.split(" "), now);

test("parses the server command and the subcommands", () => {
  expect(parse("--config /etc/vault.yaml")).toEqual({ tag: "serve", configPath: "/etc/vault.yaml" });
  expect(parse("status")).toMatchObject({ tag: "status", configPath: "/etc/twinrun/vault.yaml", output: "table" });
  expect(parse("test shop/web --at 10:00")).toMatchObject({ guest: "shop/web", point: { atMs: now - 1_800_000 } });
  expect(parse("start web --point 7 --reason flood --yes")).toMatchObject({ point: { number: 7 }, reason: "flood" });
  expect(parse("report --since 1d -o csv")).toMatchObject({ sinceMs: now - 86_400_000, output: "csv" });
});

test("failback starts a failback", () => {
  expect(parse("failback web --yes")).toMatchObject({ tag: "failback", guest: "web" });
});

describe("an invalid command line is reported with the fix", () => {
  test.each([
    ["--reason fire", ["--reason", "start"]],
    ["--yes", ["--yes", "start", "stop"]],
    ["tst web", ["tst", "status, points"]],
    [" --config v.yaml", "status, points"],
    ["remove-run web", "--run RUN"],
    ["status web", ["status", "web"]],
    ["test", "twinrun vault test VM"],
    ["test web db", "db"],
    ["test web --reason fire", ["--reason", "start"]],
    ["start web", "--reason TEXT"],
    ["export web", "--to PATH"],
    ["restore web", ["--to PATH", "directory"]],
    ["copies web --at 10:00", "--at"],
    ["test web --at noon", "--at"],
    ["test web --at 10:00 --point 3", ["--at", "--point"]],
    ["points -o csv", ["-o", "json", "csv"]],
    ["report --since ever", ["--since", "90d"]],
    ["status --wide", "--wide"],
  ])("%s", (line, message) => {
    expect(() => parse(line)).toThrow(failureWith("BadFlag", message));
  });
});
