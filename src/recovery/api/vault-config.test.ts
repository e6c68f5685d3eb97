import { describe, expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { parse } from "yaml";
import { failureWith, textWith } from "../../../test/fixtures/messages.ts";
import { parseCopiesReaderConfig, parseVaultConfig } from "./vault-config.ts";
import { explainLockExtension, planRetention } from "./retention-policy.ts";

const sample = parse(readFileSync("config/samples/vault.yaml", "utf8")) as Readonly<Record<string, unknown>>;
const read = (changes: object): unknown => parseVaultConfig({ ...sample, ...changes }, "vault.yaml");

test("the sample file is valid, and durations are parsed into milliseconds", () => {
  expect(read({ lockedFor: "1d12h" })).toMatchObject({
    lockedFor: 129_600_000,
    retention: { recent: 1_800_000, recentMax: 30, hourly: 86_400_000 },
    sites: { hamburg: { guestsMax: 100, guests: { "shop/web": { proof: { port: 5432 }, isWatched: true } } } },
    tests: { everyDays: 7, at: "03:00", patienceSeconds: 900 },
  });
});

const copies = {
  endpoint: "https://s3.example.org",
  bucket: "copies",
  accessKeyIdPath: "/id",
  secretAccessKeyPath: "/s",
};

test("copies are read from a file that has nothing else, and from that of a vault", () => {
  const defaults = { mode: "Compliance", pathStyle: true, every: 14_400_000, wholeEvery: 604_800_000 };
  expect(parseCopiesReaderConfig({ copies }, "copies.yaml")).toMatchObject({ copies: { ...copies, ...defaults } });
  expect(parseCopiesReaderConfig({ ...sample, copies }, "vault.yaml")).toMatchObject({ copies });
  expect(() => parseCopiesReaderConfig(sample, "vault.yaml")).toThrow(
    failureWith("InputInvalid", "copies:", "endpoint", "bucket"),
  );
});

describe("an error names the field and the expected value", () => {
  test.each([
    [{ lockedFor: 10 }, "lockedFor"],
    [{ retention: { hourly: "365d" } }, ["retention", "512"]],
    [{ retention: { monthly: "12m" } }, ["retention.monthly", "30d"]],
    [{ timeZone: "Europe/Hamburg" }, ["timeZone", "IANA"]],
    [{ timeZone: "+01:00" }, ["timeZone", "IANA"]],
    [{ lokedFor: "10d" }, "lokedFor"],
    [{ sites: { hamburg: { restore: true } } }, ["sites.hamburg", "restore"]],
    [{ sites: { Hamburg: {} } }, "sites"],
    [{ sites: { hamburg: { guests: { web: { proof: {} } } } } }, ["guests.web.proof", "port", "text"]],
    [{ sites: { hamburg: { guests: { web: { append: "quiet" } } } } }, "guests.web.kernel"],
    [{ network: { bridge: "br0", tap: "tap0" } }, ["network:", "bridge", "tap"]],
    [{ network: { bridge: "br0,script=x" } }, "network.bridge"],
    [{ tests: { at: "3 pm" } }, ["tests.at", "03:00", '"3 pm"']],
    [{ tls: undefined }, ["tls", "certPath", "keyPath", "caPath"]],
    [{ copies: { ...copies, endpoint: "s3.example.org" } }, ["copies.endpoint", "S3"]],
    [{ copies: { ...copies, every: "1m" } }, ["copies.wholeEvery", "64"]],
    [{ directory: "points" }, "directory"],
  ])("%j", (changes, message) => {
    expect(() => read(changes)).toThrow(failureWith("InputInvalid", message));
  });
});

test("a retention can be in weeks", () => {
  expect(read({ retention: { weekly: "8w" } })).toMatchObject({ retention: { weekly: 56 * 86_400_000 } });
});

test("a lock that extends the retention is accepted with a warning", () => {
  const explain = (lockedFor: string): unknown =>
    explainLockExtension(parseVaultConfig({ ...sample, lockedFor }, "vault.yaml"));
  expect(explain("10d")).toBeUndefined();
  expect(explain("30d")).toEqual(textWith("lockedFor", "retention.daily"));
  expect(explain("3650d")).toEqual(textWith("monthly", "512"));
});

test("a lock that outlasts the daily retention retains the daily points", () => {
  const config = parseVaultConfig({ ...sample, lockedFor: "10d", retention: { daily: "2d" } }, "vault.yaml");
  expect(planRetention(config)).toMatchObject({ dailyMs: 10 * 86_400_000, lockedForMs: 10 * 86_400_000 });
});
