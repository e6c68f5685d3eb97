/** A vault that runs as a process of the lab's host, so that the chart's installation stays as it is. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { readText } from "../../src/lib/json-merge.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { killMarked } from "../../src/platform/linux/linux-process.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { VAULT_PORT } from "../../src/recovery/core/wire/vault-wire.ts";
import { issueShared } from "../fixtures/replication/agent-host.ts";
import { type Installation, systemNamespace } from "./platform.ts";

export const HOST_VAULT_POLICY = "nearby";
const MARKER = "TWINRUN_HOST_VAULT";
const program = join(import.meta.dirname, "../../src/main/vault.ts");

/** Runs `work` with a vault on `host`, the address of this host in the lab's network, and a DRPolicy for it. */
export async function withHostVault<T>(installation: Installation, host: string, work: () => Promise<T>): Promise<T> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-test-"));
  const config = {
    listen: { host, port: VAULT_PORT },
    directory: join(directory, "points"),
    runDirectory: join(directory, "run"),
    tls: await issueShared("nearby", "vault"),
    sites: { lab: { restoreKeys: [await applyVaultPolicy(installation, `${host}:${VAULT_PORT}`)] } },
    operators: ["admin"],
    tests: { everyDays: 0 },
    verify: { everyDays: 0 },
  };
  const [configPath, logPath] = [join(directory, "vault.json"), join(directory, "vault.log")];
  mkdirSync(config.runDirectory);
  writeFileSync(configPath, JSON.stringify(config));
  const logFd = openSync(logPath, "a");
  const env = { ...process.env, [MARKER]: directory };
  // The vault must not outlive a demo that is interrupted.
  const command = ["--pdeathsig", "TERM", process.execPath, program, "--config", configPath];
  const vault = spawn("setpriv", command, { stdio: ["ignore", logFd, logFd], env });
  closeSync(logFd);
  const exited = once(vault, "exit").then(() => {
    throw new Error(`the vault has exited: ${readFileSync(logPath, "utf8").slice(-2_000)}`);
  });
  try {
    return await Promise.race([exited, work()]);
  } finally {
    await killMarked([MARKER], directory, silentLog);
    rmSync(directory, { recursive: true });
  }
}

/** Creates the DRPolicy {@link HOST_VAULT_POLICY} for the site `lab`, and returns its restore key. */
export async function applyVaultPolicy(installation: Installation, endpoint: string): Promise<string> {
  const name = HOST_VAULT_POLICY;
  const { certPath, keyPath, caPath } = await issueShared("lab", "site");
  const files = Object.entries({ "tls.crt": certPath, "tls.key": keyPath, "ca.crt": caPath });
  const data = Object.fromEntries(files.map(([entry, path]) => [entry, readFileSync(path, "base64")]));
  await installation.apply({
    apiVersion: "v1",
    kind: "Secret",
    metadata: { namespace: systemNamespace, name },
    data,
  } as KubeObject);
  await installation.apply({
    apiVersion: "twinrun.dev/v1alpha1",
    kind: "DRPolicy",
    metadata: { name },
    spec: { target: { endpoint, credentialsSecretRef: { name } }, recoveryPointObjectiveSeconds: 300 },
  } as KubeObject);
  return waitForRestoreKey(installation, name);
}

/** Returns the key in a DRPolicy's status, which the vault needs in the site's `restoreKeys`. */
export async function waitForRestoreKey(installation: Installation, policy: string): Promise<string> {
  const ref = { kind: kindOf("twinrun.dev/v1alpha1", "DRPolicy"), name: policy };
  for (;;) {
    const key = readText(await installation.cluster.read(ref), "status", "restoreKey");
    if (key !== undefined) {
      return key;
    }
    await sleep(200);
  }
}
