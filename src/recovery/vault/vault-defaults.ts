/**
 * Defaults that later releases made stricter. A vault retains those of the release that it ran before, until its configuration
 * has the field. The chart always sets them, from its own record.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { VaultConfig } from "../api/vault-config.ts";
import { readGuestRecord } from "./guests/guest-record.ts";
import { writeDurably } from "./store/durable-files.ts";

const FIELDS = ["limitNamespaces", "lockExtendsRetention", "guardGiveBack"] as const;

export type VaultDefaults = Pick<VaultConfig, (typeof FIELDS)[number]>;

const VERSION_FILE = "compatibility-version";
const CURRENT_VERSION = "0.3.0";
const EARLIER_DEFAULTS = new Map<string, VaultDefaults>([
  ["0.1.0", { limitNamespaces: false, lockExtendsRetention: false, guardGiveBack: false }],
  ["0.2.0", { limitNamespaces: true, guardGiveBack: false }],
]);

export const applyVaultDefaults = (config: VaultConfig, defaults: VaultDefaults): VaultConfig => {
  const { limitNamespaces, lockExtendsRetention, guardGiveBack } = config;
  return { ...config, ...defaults, ...omitUndefined({ limitNamespaces, lockExtendsRetention, guardGiveBack }) };
};

/** `guests` are the subdirectories of the vault's VMs, before this release has written to them. */
export async function openVaultDefaults(
  config: VaultConfig,
  guests: readonly string[],
  log: Log,
): Promise<VaultDefaults> {
  const path = join(config.directory, VERSION_FILE);
  const stored = await readFile(path, "utf8").catch(() => undefined);
  const version = stored?.trim() ?? (await detectVersion(guests.map((key) => join(config.directory, key))));
  if (stored === undefined) {
    // A vault with a full volume must still serve its points.
    await writeDurably(path, `${version}\n`).catch((error: unknown) => log.error({ error }, `cannot write ${path}`));
  }
  const defaults = EARLIER_DEFAULTS.get(version) ?? {};
  const retained = FIELDS.filter((field) => defaults[field] === false && config[field] === undefined);
  if (retained.length > 0) {
    log.warn({ version }, `${retained.join(", ")}: false, as before the upgrade; decide in the configuration`);
  }
  return defaults;
}

/** Since 0.2.0, a vault writes `manifests` whenever a DR sender connects. */
async function detectVersion(guests: readonly string[]): Promise<string> {
  let version = CURRENT_VERSION;
  for (const directory of guests) {
    const record = await readGuestRecord(directory).catch(() => undefined);
    if (record?.manifests !== undefined) {
      return "0.2.0";
    }
    version = record === undefined ? version : "0.1.0";
  }
  return version;
}
