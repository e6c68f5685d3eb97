/**
 * Defaults that later releases made stricter. A standalone agent retains those of the release that ran VMs on its host before,
 * until its configuration has the field. On Kubernetes the chart sets them, from its own record.
 */
import { existsSync } from "node:fs";
import { mkdir, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { parseConfigYaml } from "../platform/kube/config-yaml.ts";
import { replaceFile } from "../platform/linux/atomic-file.ts";
import { readConfigText } from "../platform/linux/config-text.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { GenerationStore } from "../replication/engine/disks/generation-store.ts";
import { REPLICA_SUFFIX } from "../replication/engine/volumes/record-reader.ts";
import { type AgentConfig, KUBERNETES } from "./api/agent-config.ts";
import { parseAssignments } from "./api/assignment-file.ts";
import { LAST_ASSIGNMENTS_FILE } from "./assignments/file-assignment-source.ts";

type HostDefaults = Readonly<
  Record<"deriveUplinks" | "limitSlowdown" | "probeHosts" | "relaxConntrack" | "allowUserNetworking", boolean>
>;
type Host = Pick<AgentConfig, "node" | "assignments" | "runDirectory" | keyof HostDefaults> & {
  readonly stateDirectory: string;
};

const CURRENT_VERSION = "0.5.0";
const DEFAULTS: HostDefaults = {
  deriveUplinks: true,
  limitSlowdown: false,
  probeHosts: true,
  relaxConntrack: true,
  allowUserNetworking: false,
};
const BEFORE_0_5_0 = { probeHosts: false };
const BEFORE_0_4_0 = { ...BEFORE_0_5_0, limitSlowdown: true, relaxConntrack: false, allowUserNetworking: true };
const RETAINED = new Map<string, Partial<HostDefaults>>([
  ["0.2.0", { ...BEFORE_0_4_0, deriveUplinks: false }], // Also stands for 0.1.0.
  ["0.3.0", BEFORE_0_4_0],
  ["0.4.0", BEFORE_0_5_0],
]);

/** Call it before the agent starts, because its engines replace the evidence of an earlier release. */
export async function resolveHostDefaults(host: Host, log: Log): Promise<HostDefaults> {
  const version = host.assignments === KUBERNETES ? CURRENT_VERSION : await provideVersion(host, log);
  const resolve = (name: keyof HostDefaults): boolean => {
    const retained = RETAINED.get(version)?.[name];
    if (host[name] === undefined && retained !== undefined) {
      log.warn({ version }, `${name}: ${String(retained)}, as before the upgrade; decide in the configuration`);
    }
    return host[name] ?? retained ?? DEFAULTS[name];
  };
  return {
    deriveUplinks: resolve("deriveUplinks"),
    limitSlowdown: resolve("limitSlowdown"),
    probeHosts: resolve("probeHosts"),
    relaxConntrack: resolve("relaxConntrack"),
    allowUserNetworking: resolve("allowUserNetworking"),
  };
}

async function provideVersion(host: Host, log: Log): Promise<string> {
  const path = join(host.stateDirectory, "agent-compatibility-version");
  const stored = (await readFile(path, "utf8").catch(() => "")).trim();
  return stored === "" ? await recordVersion(host, path, log) : stored;
}

async function recordVersion(host: Host, path: string, log: Log): Promise<string> {
  // The assignment source and the engines report unreadable files.
  const version = await detectVersion(host, log).catch(() => CURRENT_VERSION);
  try {
    await mkdir(host.stateDirectory, { recursive: true, mode: 0o700 });
    await replaceFile(path, `${version}\n`, { flush: true });
  } catch (error) {
    log.warn(
      { error, path },
      `cannot record this host's defaults: make the path writable, or set ${Object.keys(DEFAULTS).join(", ")}`,
    );
  }
  return version;
}

/** Returns the release that has run VMs here. Replica records, and `volumeSet` in a generation file, exist since 0.3.0. */
async function detectVersion({ node, assignments, runDirectory, stateDirectory }: Host, log: Log): Promise<string> {
  const records = await readdir(join(stateDirectory, "generations")).catch(() => []);
  if (records.some((name) => name.endsWith(REPLICA_SUFFIX))) {
    return "0.3.0";
  }
  const lastPath = join(runDirectory, LAST_ASSIGNMENTS_FILE);
  const path = existsSync(lastPath) ? lastPath : assignments;
  const guests = parseAssignments(parseConfigYaml(readConfigText(path)), path);
  for (const { guest, disks } of guests) {
    const store = new GenerationStore({ guest, node, disks, stateDirectory }, log);
    if ((await store.load()) !== undefined) {
      return store.volumeSet === undefined ? "0.2.0" : "0.3.0";
    }
  }
  // 0.1.0 has no generations.
  return path === lastPath && guests.length > 0 ? "0.2.0" : CURRENT_VERSION;
}
