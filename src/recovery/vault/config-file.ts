/** Configuration file of the vault, reloaded when it changes. An invalid file leaves the previous configuration in use. */
import { statSync } from "node:fs";
import {
  type CopiesReaderConfig,
  parseCopiesReaderConfig,
  parseVaultConfig,
  type SiteConfig,
  type VaultConfig,
} from "../api/vault-config.ts";
import { RESTORE_KEY_PATTERN } from "../../api/restore-grant.ts";
import { parseConfigYaml } from "../../platform/kube/config-yaml.ts";
import { readConfigText } from "../../platform/linux/config-text.ts";
import { Failure, messageOf } from "../../lib/failure.ts";
import type { Log } from "../../platform/telemetry/log.ts";

export class ConfigFileFailure extends Failure<{ readonly code: "ConfigUnreadable"; readonly path: string }> {}

const POLL_INTERVAL_MS = 5_000;
/** Fields whose change needs a restart. */
const RESTART_FIELDS = [
  "listen",
  "directory",
  "runDirectory",
  "tls",
  "encryptionKeyPath",
  "previousEncryptionKeyPath",
  "metrics",
  "logLevel",
] as const;

export class ConfigFile {
  readonly #path: string;
  #config: VaultConfig;
  #stamp: string;
  #keys: string;
  #timer: NodeJS.Timeout | undefined;

  private constructor(path: string) {
    this.#path = path;
    this.#stamp = readStamp(path);
    this.#config = readConfig(path);
    this.#keys = listFileKeys(this.#config);
  }

  /** Throws an InputFailure that lists all errors, or a {@link ConfigFileFailure}. */
  static open(path: string): ConfigFile {
    return new ConfigFile(path);
  }

  get config(): VaultConfig {
    return this.#config;
  }

  watch(log: Log, onChanged: (config: VaultConfig) => void, intervalMs: number = POLL_INTERVAL_MS): void {
    this.#timer = setInterval(() => {
      const [stamp, keys] = [readStamp(this.#path), listFileKeys(this.#config)];
      if (stamp === this.#stamp && keys === this.#keys) {
        return;
      }
      [this.#stamp, this.#keys] = [stamp, keys];
      try {
        const next = readConfig(this.#path);
        const later = RESTART_FIELDS.filter(
          (field) => JSON.stringify(next[field]) !== JSON.stringify(this.#config[field]),
        );
        const unchanged = Object.fromEntries(
          RESTART_FIELDS.map((field) => [field, this.#config[field]]),
        ) as Partial<VaultConfig>;
        this.#config = { ...next, ...unchanged };
        log.info(
          { later },
          `configuration reloaded${later.length === 0 ? "" : `, except for ${later.join(", ")}: these need a restart`}`,
        );
        onChanged(this.#config);
      } catch (error) {
        log.error({ error }, "the changed configuration is invalid; the previous one stays in use");
      }
    }, intervalMs).unref();
  }

  close(): void {
    clearInterval(this.#timer);
  }
}

/** Reads the S3 settings from a file, which need not be a full vault configuration. Throws like {@link ConfigFile.open}. */
export const readCopiesConfig = (path: string): CopiesReaderConfig => parseCopiesReaderConfig(readYaml(path), path);

function readConfig(path: string): VaultConfig {
  const config = parseVaultConfig(readYaml(path), path);
  const sites = Object.entries(config.sites).map(([name, site]): [string, SiteConfig] => [
    name,
    addFileKey(name, site),
  ]);
  return { ...config, sites: Object.fromEntries(sites) };
}

function addFileKey(name: string, site: SiteConfig): SiteConfig {
  const { restoreKeyPath: path, restoreKeys = [] } = site;
  if (path === undefined) {
    return site;
  }
  const key = readKey(path);
  if (key instanceof Error || !RESTORE_KEY_PATTERN.test(key)) {
    const cause = key instanceof Error ? ` (${key.message})` : "";
    const message = `sites.${name}.restoreKeyPath: ${path} must contain the status.restoreKey of the site's DRPolicy${cause}`;
    throw new ConfigFileFailure({ code: "ConfigUnreadable", path }, message);
  }
  return { ...site, restoreKeys: [...restoreKeys, key] };
}

const listFileKeys = ({ sites }: VaultConfig): string =>
  Object.values(sites)
    .flatMap(({ restoreKeyPath: path }) => (path === undefined ? [] : [readKey(path)]))
    .join();

function readKey(path: string): string | Error {
  try {
    return readConfigText(path).trim();
  } catch (error) {
    return new Error(messageOf(error));
  }
}

function readYaml(path: string): unknown {
  try {
    return parseConfigYaml(readConfigText(path));
  } catch (cause) {
    const message = `${path} cannot be read as YAML (${cause instanceof Error ? cause.message : String(cause)}): specify the vault's configuration with --config FILE`;
    throw new ConfigFileFailure({ code: "ConfigUnreadable", path }, message, { cause });
  }
}

function readStamp(path: string): string {
  const found = statSync(path, { bigint: true, throwIfNoEntry: false });
  return found === undefined ? "missing" : `${String(found.ino)}.${String(found.mtimeNs)}.${String(found.size)}`;
}
