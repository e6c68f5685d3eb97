/**
 * Compile cache shared by all processes of a test run. Node strips types and compiles at every start (about a second
 * for an agent), and writes NODE_COMPILE_CACHE only on a clean exit. Tests kill their processes, so the cache is filled
 * first.
 */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { openEngineCache } from "../../src/agent/engine-process.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";

const mainDirectory = new URL("../../src/main/", import.meta.url).pathname;
/** Each loads its code and then exits on an unknown flag. */
const services = ["agent", "quorum", "operator", "prober", "vault", "vault-service", "watchdog"];
const engineCacheVariable = "TWINRUN_TEST_ENGINE_CACHE";

/** Fills `directory`, and returns the environment with which processes use it. */
export async function fillCodeCache(directory: string): Promise<Readonly<Record<string, string>>> {
  const environment = { NODE_COMPILE_CACHE: join(directory, "all"), [engineCacheVariable]: join(directory, "engine") };
  for (const service of services) {
    spawnSync(process.execPath, [join(mainDirectory, `${service}.ts`), "--no-such-flag"], {
      env: { ...process.env, ...environment },
      stdio: "ignore",
      timeout: 60_000,
    });
  }
  await openEngineCache(environment[engineCacheVariable], join(mainDirectory, "engine.ts"), silentLog);
  return environment;
}

/** Returns an agent's `cacheDirectory`: the test run's cache if there is one, or a directory on the host's disk. */
export const chooseEngineCache = (diskDirectory: string): string =>
  process.env[engineCacheVariable] ?? join(diskDirectory, "code-cache");
