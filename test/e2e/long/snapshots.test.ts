/** Snapshots as docs/guides/snapshots.md describes them, and the recovery of a whole site from their vault. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { globSync, statSync, truncateSync } from "node:fs";
import { encodePersistentFirmware } from "../../../src/api/firmware-settings.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { provideTwinrunImages } from "../../lab/kubernetes/images.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { readBlocks, runBlocks } from "../manual-steps.ts";
import { type Platform, startPlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { guestOptions, listDisks, writeFrom, waitTimeoutMs } from "../recovered-guest.ts";
import { waitUntil } from "../wait-until.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const PAGE = "snapshots.md";
const db = { ...guestOptions, name: "db", order: 1, graceSeconds: 30 } as const;
const shop = { ...guestOptions, name: "shop", address: "10.77.0.81", mode: "HighAvailability" } as const;

/** Numbers, nodes, column widths and line breaks differ from run to run. */
const mask = (output: string): string => output.replaceAll(/\d+|(?<=node-)[ab]/g, "#").replaceAll(/\s+/g, " ");

describeOnCluster(import.meta.filename)("snapshots on a cluster", () => {
  let platform: Platform;
  const inShop = (...args: readonly string[]): Promise<string> =>
    kubectl(platform, "--namespace", tenantNamespace, ...args);
  const inSystem = (...args: readonly string[]): Promise<string> =>
    kubectl(platform, "--namespace", systemNamespace, ...args);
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
  const runPage = (...blocks: readonly string[]): Promise<string> =>
    runBlocks(
      platform,
      blocks.map((block) =>
        block.replaceAll(/^kubectl twinrun (?!install).*/gm, `$& --namespace ${tenantNamespace} --yes`),
      ),
    );
  const follow = async (heading: string): Promise<string> => mask(await runPage(...readBlocks(PAGE, heading)));
  const readKey = (): Promise<string> => inSystem("get", "secret/twinrun-vault-key", "--output=jsonpath={.data.key}");
  const [enable = "", backUp = ""] = readBlocks(PAGE, "Enable snapshots");

  beforeAll(async () => {
    const images = await provideTwinrunImages(log, true);
    platform = await startPlatform({ kinds: ["busybox"], images, log });
  }, setUpMsMax);

  afterAll(() => (platform as Platform | undefined)?.stop(), faultMsMax);

  test(
    "names the chart value, which is all that an installation with a running VM needs",
    async () => {
      await platform.apply(buildProtectedGuest(db));
      await platform.waitUntilReady("db", waitTimeoutMs);
      await expect(run("snapshot", "db")).rejects.toThrow("set the chart value snapshots.enabled=true");
      expect(await runPage("exec 2>&1\n", enable, backUp)).toContain(backUp);
    },
    faultMsMax,
  );

  test(
    "restores a FaultTolerant VM on both replicas, and a stopped one without starting it",
    async () => {
      const count = await writeFrom(platform.lab, 0);
      const takeOutput = await follow("Take a snapshot");
      await writeFrom(platform.lab, 1);
      const restoreOutput = await follow("Restore a snapshot");
      const restored = await platform.waitUntilReady("db", waitTimeoutMs);
      for (const disk of listDisks(restored)) {
        expect([0, 1].map((connection) => findMissingInImage([disk], connection, count) === undefined)).toEqual([
          true,
          false,
        ]);
      }
      await run("stop", "db", "--yes", "--force");
      await run("restore", "db", restored.status?.snapshots?.request?.savedAs ?? "", "--yes");
      await follow("Delete a snapshot");
      const { status } = await platform.waitForProtectedVm("db", (vm) => vm.status?.power?.phase === "Stopped");
      expect(await run("snapshot", "db", "--list", "--no-headers")).toMatch(/^(before-restore-.*\n?){2}$/);
      expect(status?.faults ?? []).toEqual([]);
      expect([takeOutput, restoreOutput]).toEqual(
        ["Take a snapshot", "Restore a snapshot"].map((heading) => mask(readBlocks(PAGE, heading, "text").join(""))),
      );
    },
    faultMsMax,
  );

  test(
    "neither saves nor overwrites a disk that was emptied while the VM was stopped",
    async () => {
      await run("start", "db");
      const paths = listDisks(await platform.waitUntilReady("db", waitTimeoutMs));
      const inodes = paths.map((path) => statSync(path).ino);
      // Those paths end with the pods.
      const disks = ["node-a", "node-b", "node-c"]
        .flatMap((node) => globSync(platform.lab.node(node).diskPath("/var/lib/lab-volumes/*/disk.img")))
        .filter((path) => inodes.includes(statSync(path).ino));
      await run("stop", "db", "--yes", "--force");
      for (const disk of disks) {
        const { size } = statSync(disk);
        truncateSync(disk, 0);
        truncateSync(disk, size);
      }
      const listSnapshots = (): Promise<string> => run("snapshot", "db", "--list", "--no-headers");
      const [target = ""] = (await listSnapshots()).split(" ");
      await expect(run("restore", "db", target, "--yes")).rejects.toThrow(/the disks are unchanged: .* is Empty/);
      expect(await listSnapshots()).toMatch(/^(before-restore-.*\n?){2}$/);
      expect(disks.map((disk) => statSync(disk).blocks < 64)).toEqual([true, true]);
    },
    faultMsMax,
  );

  test(
    "takes the first snapshot of a stopped VM with a TPM, and restores it",
    async () => {
      const domain = encodePersistentFirmware({ isEfi: false, hasSecureBoot: false, hasTpm: true });
      const tpm = { spec: { virtualMachineTemplate: { spec: { template: { spec: { domain } } } } } };
      await platform.apply(mergeJson(buildProtectedGuest(shop), tpm) as unknown as KubeObject);
      await platform.waitUntilReady("shop", waitTimeoutMs);
      await run("stop", "shop", "--yes", "--force");
      await run("snapshot", "shop", "cold");
      expect(await run("restore", "shop", "cold", "--yes")).toContain("the VM stays stopped");
      const read = "cat /var/lib/twinrun-vault/points/*/*/store/store.json";
      const records = await inSystem("exec", "twinrun-vault-0", "--", "sh", "-c", read);
      expect(records).toContain("twinrun-firmware-tpm");
      expect(records).not.toMatch(/"isEncrypted": *false/);
    },
    faultMsMax,
  );

  test(
    "retains the key while snapshots are disabled, and reports a deleted key instead of replacing it",
    async () => {
      const key = await readKey();
      await platform.helm(["rollback", "twinrun", "1", "--wait"]);
      const owned = ["drpolicy/twinrun-snapshots", "configmap/twinrun-restore-key"];
      const isGone = async (): Promise<boolean> => (await inSystem("get", ...owned, "--ignore-not-found")) === "";
      await waitUntil("the DRPolicy and the vault's restore key are gone", isGone);
      await expect(run("snapshot", "shop")).rejects.toThrow("snapshots.enabled=true");
      expect(await runPage(enable)).not.toContain(backUp);
      expect(await readKey()).toBe(key);

      const waitFor = `kubectl wait drpolicy/twinrun-snapshots --timeout=${Math.round(waitTimeoutMs)}ms --for=condition=`;
      const output = await runPage(
        backUp,
        `kubectl delete secret twinrun-vault-key --namespace ${systemNamespace}\n${waitFor}Stalled\n`,
        `! kubectl twinrun snapshot shop --namespace ${tenantNamespace} 2>&1\n`,
        ...readBlocks(PAGE, "Encryption key"),
        `${waitFor}Ready\n`,
      );
      expect(output).toContain("Secret twinrun/twinrun-vault-key, is missing");
      expect(await readKey()).toBe(key);
      await run("restore", "shop", "cold", "--yes");
    },
    faultMsMax,
  );

  test(
    "recovers the vault's VMs together, in their start order",
    async () => {
      await inShop("label", "pvm", "--all", "twinrun.dev/allow-delete=true");
      await inShop("delete", "pvm", "--all");
      expect(JSON.parse(await run("recovery", "list", "-o", "json"))).toEqual({ vms: [] });
      await inShop("annotate", "namespace", tenantNamespace, "twinrun.dev/may-recover=twinrun-snapshots:shop");
      await run("recovery", "start", "--all", "--reason", "flood", "--nodes", "node-a,node-b", "--yes");
      const createdAt = (name: string): Promise<number> =>
        inShop("get", "vmi", name, "--output=jsonpath={.metadata.creationTimestamp}").then(Date.parse);
      expect(await createdAt("db")).toBeGreaterThan(await createdAt("shop"));
      expect((await platform.readProtectedVm("shop"))?.spec.mode).toBe("HighAvailability");
    },
    faultMsMax,
  );
});
