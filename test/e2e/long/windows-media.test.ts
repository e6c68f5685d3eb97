/**
 * A VM with Secure Boot, a TPM and an uploaded CD: protected, moved through an encrypted vault and back, exported and imported. One
 * cluster acts as both sites. Each test continues with the VM of the previous one.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import type { ChildProcess } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FAILBACK_SECRET } from "../../../src/api/failback.ts";
import { encodePersistentFirmware } from "../../../src/api/firmware-settings.ts";
import { type Json, mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { VAULT_PORT } from "../../../src/recovery/core/wire/vault-wire.ts";
import { issueShared } from "../../fixtures/replication/agent-host.ts";
import { queryGuest } from "../../lab/guest-commands.ts";
import { LabClient } from "../../lab/kubernetes/lab-client.ts";
import { waitForRestoreKey } from "../host-vault.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { isReady, type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { savePodLogs } from "../pod-logs.ts";
import { encodeTlsSecret, findFreshness, nodes } from "../recovered-guest.ts";
import { diskOf } from "../side-files.ts";
import { writeWindowsDisk } from "../windows-machine.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const address = "10.77.0.62";
const waitTimeoutMs = 240_000;

const encodeVm = (name: string, spec: Json): KubeObject & Json => ({
  apiVersion: "twinrun.dev/v1alpha1",
  kind: "ProtectedVM",
  metadata: { name, namespace: tenantNamespace },
  spec: { mode: "HighAvailability", placement: { nodes }, failover: { detectionTimeoutMs: 10_000 }, ...spec },
});
const withInstance = (spec: Json): Json => ({ virtualMachineTemplate: { spec: { template: { spec } } } });

describeOnCluster(import.meta.filename)("a Windows VM's media", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-windows-"));
  let platform: Platform;
  let vault: ChildProcess | undefined;

  function write(name: string, content: string | Buffer): string {
    writeFileSync(join(directory, name), content);
    return join(directory, name);
  }
  const run = async (line: string): Promise<void> =>
    log(await twinrun(platform, ...line.split(" "), "-n", tenantNamespace));
  const runInGuest = (line: string): Promise<string> => queryGuest(platform.lab, { address }, line, waitTimeoutMs);

  async function store(secret: string): Promise<void> {
    expect([await runInGuest(`set-variable ${secret}`), await runInGuest(`seal ${secret}`)]).toEqual(["done", "done"]);
  }

  async function expectStored(name: string, secret: string): Promise<void> {
    await platform.waitUntilReady(name, waitTimeoutMs);
    const responses = [await runInGuest("secure-boot"), await runInGuest("unseal"), await runInGuest("variable")];
    log(`${name} has ${responses.join(", ")}`);
    expect(responses).toEqual(["1", secret, secret]);
  }

  async function installChart(started: Platform): Promise<void> {
    const { namespace, address: host } = started.lab.network.addExternalHost("third-1");
    const endpoint = `${host}:${VAULT_PORT}`;
    await started.installChart({ vault: { endpoint, tlsSecret: "reader" } }, log);
    await started.apply(encodeTlsSecret("reader", await issueShared("admin", "operator")));
    await started.apply(encodeTlsSecret("far-away", await issueShared("here", "site")));
    await started.apply(encodeTlsSecret(FAILBACK_SECRET, await issueShared("returns", "site")));
    await started.apply({
      apiVersion: "twinrun.dev/v1alpha1",
      kind: "DRPolicy",
      metadata: { name: "far-away" },
      spec: { target: { endpoint, credentialsSecretRef: { name: "far-away" } }, recoveryPointObjectiveSeconds: 30 },
    } as KubeObject);
    const config = {
      listen: { host, port: VAULT_PORT },
      directory: join(directory, "points"),
      runDirectory: join(directory, "run"),
      encryptionKeyPath: write("key", randomBytes(48).toString("base64")),
      tls: await issueShared("far", "vault"),
      sites: { here: { restoreKeys: [await waitForRestoreKey(started, "far-away")] } },
      operators: ["admin"],
      tests: { everyDays: 0 },
      logLevel: "warn",
    };
    mkdirSync(config.runDirectory);
    const program = join(import.meta.dirname, "../../../src/main/vault.ts");
    const command = [process.execPath, program, "--config", write("vault.json", JSON.stringify(config))];
    vault = new LabClient(namespace).spawn("c", command, { stdio: ["ignore", "inherit", "inherit"] });
  }

  beforeAll(async () => {
    platform = await startPlatform({ kinds: [], installChart, log });
  }, setUpMsMax);

  afterAll(async () => {
    savePodLogs(platform, "windows-media");
    vault?.kill("SIGKILL");
    await platform.stop();
    rmSync(directory, { recursive: true });
  }, faultMsMax);

  test(
    "an uploaded CD is copied to the second replica, and the original is never written",
    async () => {
      const iso = randomBytes(2 ** 20).fill(0, 0, 34_816);
      iso.write("CD001", 32_769);
      await run(`import ${write("setup.iso", iso)} --name setup --nodes node-a`);
      const firmware = encodePersistentFirmware({ isEfi: true, hasSecureBoot: true, hasTpm: true });
      const template = encodeVm("web", {
        disasterRecovery: { policyRef: { name: "far-away" } },
        ...withInstance({
          terminationGracePeriodSeconds: 0,
          domain: mergeJson({ devices: { disks: [{ name: "cd", cdrom: { bus: "sata" } }] } }, firmware),
          volumes: [{ name: "cd", persistentVolumeClaim: { claimName: "setup" } }],
        }),
      });
      const disk = join(directory, "system.raw");
      await writeWindowsDisk(disk, address, log);
      await run(
        `import ${disk} --memory 256Mi --network lan --template ${write("web.json", JSON.stringify(template))}`,
      );
      const { guest = "" } = (await platform.waitUntilReady("web", waitTimeoutMs)).status ?? {};
      expect(
        readFileSync(diskOf(guest, "node-b", "cd"))
          .subarray(0, iso.length)
          .equals(iso),
      ).toBe(true);
      await store("first");

      const { mtimeMs } = statSync(diskOf(guest, "node-a", "cd"));
      await run("switchover web");
      await expectStored("web", "first");
      expect(statSync(diskOf(guest, "node-a", "cd")).mtimeMs).toBe(mtimeMs);
    },
    faultMsMax,
  );

  test(
    "it unseals after a recovery in a cluster, and fails back with what it sealed there",
    async () => {
      await platform.waitForProtectedVm(
        "web",
        (vm) => isReady(vm) && findFreshness(vm)?.reason === "Fresh",
        waitTimeoutMs,
      );
      await kubectl(platform, "annotate", "namespace", tenantNamespace, "twinrun.dev/may-recover=here:shop");
      await platform.apply(
        encodeVm("moved", { recoverFrom: { guest: "shop/web", use: "Takeover", source: "Running", reason: "repair" } }),
      );
      await expectStored("moved", "first");
      await store("second");
      await run("recovery failback moved --yes --timeout 4m");
      await expectStored("web", "second");
    },
    faultMsMax,
  );

  test(
    "restoring a snapshot brings back its keys",
    async () => {
      await store("before-patch");
      await run("snapshot web before-patch");
      await store("after-patch");
      await run("restore web before-patch --yes --timeout 4m");
      await expectStored("web", "before-patch");
    },
    faultMsMax,
  );

  test(
    "it unseals after an export and an import under another name",
    async () => {
      const ova = join(directory, "web.ova");
      await store("third");
      await run(`export web -f ${ova} --live --yes`);
      // Only the imported VM can have the earlier secret.
      await store("fourth");
      await kubectl(platform, "label", "protectedvm", "web", "-n", tenantNamespace, "twinrun.dev/allow-delete=true");
      await kubectl(platform, "delete", "protectedvm", "web", "-n", tenantNamespace, "--timeout=3m");
      const template = write(
        "copy.json",
        JSON.stringify(encodeVm("copy", withInstance({ terminationGracePeriodSeconds: 0 }))),
      );
      await run(`import ${ova} --network lan --template ${template}`);
      await expectStored("copy", "third");
    },
    faultMsMax,
  );
});
