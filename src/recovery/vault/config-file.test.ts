import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith, textWith } from "../../../test/fixtures/messages.ts";
import type { VaultConfig } from "../api/vault-config.ts";
import { type Log, silentLog } from "../../platform/telemetry/log.ts";
import { ConfigFile } from "./config-file.ts";

let directory: string;
let path: string;
let file: ConfigFile | undefined;
const sample = readFileSync("config/samples/vault.yaml", "utf8");

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-vault-config-"));
  path = join(directory, "vault.yaml");
  writeFileSync(path, sample);
});
afterEach(() => {
  file?.close();
  rmSync(directory, { recursive: true });
});

test("reloads a changed file except for fields that need a restart, and ignores an invalid one", async () => {
  const messages: { readonly fields: object; readonly message: string }[] = [];
  const record = (fields: object, message: string): void => void messages.push({ fields, message });
  const log: Log = { ...silentLog, info: record, error: record };
  const changes: VaultConfig[] = [];
  file = ConfigFile.open(path);
  file.watch(log, (config) => changes.push(config), 5);
  const until = async (count: number): Promise<void> => {
    while (messages.length < count) {
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  };

  writeFileSync(path, `${sample}lokedFor: 1d\n`);
  await until(1);
  expect(messages[0]?.message).toEqual(textWith());
  expect(changes).toEqual([]);

  writeFileSync(path, `${sample.replace("/var/lib/twinrun-vault", "/srv/points")}lockedFor: 1d\n`);
  await until(2);
  expect(messages[1]).toMatchObject({ fields: { later: ["directory"] } });
  expect(changes).toMatchObject([{ lockedFor: 86_400_000, directory: "/var/lib/twinrun-vault" }]);
});

test("a site's restore key is read from its file, and again when that changes", async () => {
  const [first, second] = [`ed25519-${"1".repeat(64)}`, `ed25519-${"2".repeat(64)}`];
  const keyPath = join(directory, "restore-key");
  writeFileSync(path, sample.replace("restoreKeys: []", `restoreKeyPath: ${keyPath}`));
  expect(() => ConfigFile.open(path)).toThrow(failureWith("ConfigUnreadable", "restoreKeyPath", "restore-key"));
  const listKeys = ({ sites }: VaultConfig): unknown => Object.values(sites).flatMap((site) => site.restoreKeys ?? []);
  writeFileSync(keyPath, `${first}\n`);
  const opened = (file = ConfigFile.open(path));
  expect(listKeys(opened.config)).toEqual([first]);
  writeFileSync(keyPath, second);
  expect(listKeys(await new Promise((resolve) => opened.watch(silentLog, resolve, 5)))).toEqual([second]);
});

test("the error for a missing file names the file and the flag", () => {
  expect(() => ConfigFile.open(join(directory, "nothing.yaml"))).toThrow(
    failureWith("ConfigUnreadable", "nothing.yaml", "--config FILE"),
  );
});
