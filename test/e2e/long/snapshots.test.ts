/** Snapshots, a restore in place and the recovery of a whole site, through the CLI. One cluster acts as both sites. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { globSync, statSync, truncateSync } from "node:fs";
import { isTrue } from "../../../src/api/conditions.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { issueShared } from "../../fixtures/replication/agent-host.ts";
import { buildProtectedGuest, type ManifestOptions } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { chartValues, type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { encodeTlsSecret, guestOptions, listDisks, writeFrom, waitTimeoutMs } from "../recovered-guest.ts";
import { HOST_VAULT_POLICY, withHostVault } from "../host-vault.ts";
import { LifecycleSteps } from "../lifecycle-steps.ts";
import { VAULT_PORT } from "../../../src/recovery/core/wire/vault-wire.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const app = { ...guestOptions, name: "app", order: 1, graceSeconds: 30 } as const;

describeOnCluster(import.meta.filename)("snapshots on a cluster", () => {
  let platform: Platform;
  let vault: Promise<unknown> | undefined;
  const end = Promise.withResolvers<undefined>();
  const inShop = (...args: readonly string[]): Promise<string> =>
    kubectl(platform, "--namespace", tenantNamespace, ...args);
  const run = async (...args: readonly string[]): Promise<string> => {
    const output = await twinrun(
      platform,
      ...args,
      "--namespace",
      tenantNamespace,
      `--timeout=${Math.round(waitTimeoutMs)}ms`,
    );
    log(output);
    return output;
  };

  const protect = async (options: ManifestOptions): Promise<void> => {
    const policy = { spec: { disasterRecovery: { policyRef: { name: HOST_VAULT_POLICY } } } };
    await platform.apply(mergeJson(buildProtectedGuest(options), policy) as unknown as KubeObject);
    await platform.waitForProtectedVm(
      options.name,
      ({ status }) => isTrue(status?.conditions, "RecoveryPointFresh"),
      waitTimeoutMs,
    );
  };

  beforeAll(async () => {
    const installChart = async (started: Platform): Promise<void> => {
      ["node-a", "node-b", "node-c"].forEach((node) => started.lab.network.masquerade(node));
      const host = started.lab.network.machineAddress;
      await started.installChart(
        { ...chartValues("lease"), vault: { endpoint: `${host}:${VAULT_PORT}`, tlsSecret: "reader" } },
        log,
      );
      await started.apply(encodeTlsSecret("reader", await issueShared("admin", "operator")));
      vault = withHostVault(started, host, () => end.promise);
    };
    platform = await startPlatform({ store: "lease", kinds: ["busybox", "debian"], installChart, log });
  }, setUpMsMax);

  afterAll(async () => {
    end.resolve(undefined);
    await Promise.all([vault, (platform as Platform | undefined)?.stop()]);
  }, faultMsMax);

  test(
    "restores a FaultTolerant VM on both replicas, and a stopped one without starting it",
    async () => {
      await protect(app);
      const count = await writeFrom(platform.lab, 0);
      await run("snapshot", "app", "good");
      await writeFrom(platform.lab, 1);
      await run("restore", "app", "good", "--yes");
      const restored = await platform.waitUntilReady("app", waitTimeoutMs);
      for (const disk of listDisks(restored)) {
        expect([0, 1].map((connection) => findMissingInImage([disk], connection, count) === undefined)).toEqual([
          true,
          false,
        ]);
      }
      await run("stop", "app", "--yes", "--force");
      await run("restore", "app", restored.status?.snapshots?.request?.savedAs ?? "", "--yes");
      await run("snapshot", "app", "good", "--delete", "--yes");
      const { status } = await platform.waitForProtectedVm("app", (vm) => vm.status?.power?.phase === "Stopped");
      expect(await run("snapshot", "app", "--list", "--no-headers")).toMatch(/^(before-restore-.*\n?){2}$/);
      expect(status?.faults ?? []).toEqual([]);
    },
    faultMsMax,
  );

  test(
    "neither saves nor overwrites a disk that was emptied while the VM was stopped",
    async () => {
      await run("start", "app");
      const paths = listDisks(await platform.waitUntilReady("app", waitTimeoutMs));
      const inodes = paths.map((path) => statSync(path).ino);
      // Those paths end with the pods.
      const disks = ["node-a", "node-b", "node-c"]
        .flatMap((node) => globSync(platform.lab.node(node).diskPath("/var/lib/lab-volumes/*/disk.img")))
        .filter((path) => inodes.includes(statSync(path).ino));
      await run("stop", "app", "--yes", "--force");
      for (const disk of disks) {
        const { size } = statSync(disk);
        truncateSync(disk, 0);
        truncateSync(disk, size);
      }
      const listSnapshots = (): Promise<string> => run("snapshot", "app", "--list", "--no-headers");
      const [target = ""] = (await listSnapshots()).split(" ");
      await expect(run("restore", "app", target, "--yes")).rejects.toThrow(/the disks are unchanged: .* is Empty/);
      expect(await listSnapshots()).toMatch(/^(before-restore-.*\n?){2}$/);
      expect(disks.map((disk) => statSync(disk).blocks < 64)).toEqual([true, true]);
    },
    faultMsMax,
  );

  test(
    "brings a dropped table back",
    async () => {
      const steps = new LifecycleSteps({
        installation: platform,
        client: platform.lab,
        apply: (object) => platform.apply(object),
        twinrun: (line) => run(...line.split(" ")),
        setPower: () => Promise.reject(new Error("no node is to lose power")),
        announce: log,
        log,
      });
      expect(await steps.restoreDroppedTable()).toMatchObject([{ isMet: true }]);
    },
    faultMsMax,
  );

  test(
    "recovers the vault's VMs together, in their start order",
    async () => {
      // Normally both exist from the tests above.
      await Promise.all(
        [app, { ...guestOptions, name: "shop", address: "10.77.0.81", mode: "HighAvailability" } as const].map(
          async (options) => (await platform.readProtectedVm(options.name)) ?? protect(options),
        ),
      );
      await inShop("delete", "pvm", "--all");
      expect(JSON.parse(await run("recovery", "list", "-o", "json"))).toEqual({ vms: [] });
      await inShop("annotate", "namespace", tenantNamespace, "twinrun.dev/may-recover=lab:shop");
      await run("recovery", "start", "--all", "--reason", "flood", "--nodes", "node-a,node-b", "--yes");
      const createdAt = (name: string): Promise<number> =>
        inShop("get", "vmi", name, "--output=jsonpath={.metadata.creationTimestamp}").then(Date.parse);
      expect(await createdAt("app")).toBeGreaterThan(await createdAt("shop"));
      expect((await platform.readProtectedVm("shop"))?.spec.mode).toBe("HighAvailability");
    },
    faultMsMax,
  );
});
