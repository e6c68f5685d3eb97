/**
 * The vault that the chart installs, with real agents and the certificates that the operator issues, as
 * docs/guides/dr/failover-and-failback.md describes it. One cluster acts as both sites: the guest moves into it under
 * another name, and returns. The images are those of the Containerfile.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import { VAULT_PORT } from "../../../src/recovery/core/wire/vault-wire.ts";
import type { ControlResults } from "../../../src/recovery/vault/cli/control-messages.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { buildContainerfile } from "../../lab/kubernetes/containerfile.ts";
import { hookImage, twinrunImage, vaultImage } from "../../lab/kubernetes/images.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { isReady, type Platform, startPlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { encodeRecovery, findFreshness, guest, listDisks, waitTimeoutMs, writeFrom } from "../recovered-guest.ts";
import { waitUntil } from "../wait-until.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const vault = {
  enabled: true,
  sites: { hamburg: {} },
  storageClassName: "lab-local",
  storageSize: "4Gi",
  service: { type: "ClusterIP" },
};
const isFresh = (vm: ProtectedVm): boolean => isReady(vm) && findFreshness(vm)?.reason === "Fresh";

describeOnCluster(import.meta.filename)("the chart's vault", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-images-"));
  let platform: Platform;

  beforeAll(async () => {
    platform = await startPlatform({
      kinds: ["busybox"],
      images: await buildContainerfile(directory, { twinrun: twinrunImage, hook: hookImage, vault: vaultImage }),
      values: { vault },
      log,
    });
  }, setUpMsMax);

  afterAll(async () => {
    rmSync(directory, { recursive: true });
    await (platform as Platform | undefined)?.stop();
  }, faultMsMax);

  const inSystem = (...args: readonly string[]): Promise<string> =>
    kubectl(platform, "--namespace", systemNamespace, ...args);
  const runVaultCli = (...args: readonly string[]): Promise<string> => twinrun(platform, "vault", ...args);

  test(
    "stores the points of a site that has accepted an invitation, also when its pod is replaced",
    async () => {
      const invitation = (await twinrun(platform, "invite", "site", "hamburg")).trim();
      await twinrun(platform, "join", "far-away", invitation);
      const host = await inSystem("get", "service/twinrun-vault", "--output=jsonpath={.spec.clusterIP}");
      const target = { endpoint: `${host}:${VAULT_PORT}`, credentialsSecretRef: { name: "far-away" } };
      await platform.apply({
        apiVersion: "twinrun.dev/v1alpha1",
        kind: "DRPolicy",
        metadata: { name: "far-away" },
        spec: { target, recoveryPointObjectiveSeconds: 30 },
      } as KubeObject);
      const policy = { spec: { disasterRecovery: { policyRef: { name: "far-away" } } } };
      await platform.apply(mergeJson(guest, policy) as unknown as KubeObject);
      await platform.waitForProtectedVm("web", isFresh, waitTimeoutMs);

      const listNumbers = async (): Promise<readonly number[]> => {
        const [listed] = JSON.parse(await runVaultCli("points", "-o", "json")) as ControlResults["points"];
        return (listed?.points ?? []).map(({ number }) => number);
      };
      const before = await listNumbers();
      expect(before.length).toBeGreaterThan(0);
      await inSystem("delete", "pod/twinrun-vault-0");
      await inSystem("rollout", "status", "statefulset/twinrun-vault", `--timeout=${waitTimeoutMs}ms`);
      expect(await listNumbers()).toEqual(expect.arrayContaining([...before]));

      expect(await runVaultCli("verify")).toContain("all points are intact");
      const report = await twinrun(platform, "doctor", "-o", "wide").catch(String);
      log(report);
      expect(report).toMatch(/ok +VaultMemory: the vault needs up to /);
    },
    faultMsMax,
  );

  test(
    "lets a guest move into its cluster and fail back, with all that it has written at either site",
    async () => {
      const homeCount = await writeFrom(platform.lab, 0);
      await kubectl(platform, "annotate", "namespace", tenantNamespace, "twinrun.dev/may-recover=hamburg:shop");
      await platform.apply(encodeRecovery("moved", { use: "Takeover", source: "Running", reason: "new switches" }));
      for (const disk of listDisks(await platform.waitUntilReady("moved", waitTimeoutMs))) {
        expect(findMissingInImage([disk], 0, homeCount)).toBeUndefined();
      }
      const awayCount = await writeFrom(platform.lab, 1);
      const flags = ["--namespace", tenantNamespace, "--yes", `--timeout=${Math.round(waitTimeoutMs / 1_000)}s`];
      expect(await twinrun(platform, "recovery", "failback", "moved", ...flags)).toContain("hamburg");
      expect((await platform.readProtectedVm("moved"))?.status?.recovery?.return?.phase).toBe("Returned");
      for (const disk of listDisks(await platform.waitForProtectedVm("web", isFresh, waitTimeoutMs))) {
        expect(findMissingInImage([disk], 0, homeCount)).toBeUndefined();
        expect(findMissingInImage([disk], 1, awayCount)).toBeUndefined();
      }
      const [row] = JSON.parse(await runVaultCli("report", "-o", "json")) as ControlResults["report"];
      log(JSON.stringify(row?.moves));
      expect(row?.moves.map(({ tag }) => tag)).toEqual(["moved", "returned"]);

      const [name, image] = [`${tenantNamespace}/web`, join(directory, "web.raw")];
      const [listed] = JSON.parse(await runVaultCli("points", name, "-o", "json")) as ControlResults["points"];
      const disks = listed?.points[0]?.disks ?? [];
      for (const { id, bytes } of disks) {
        await runVaultCli("export", name, "--disk", id, "--file", image + id);
        expect(statSync(image + id).size).toBe(bytes);
      }
      expect(disks.map(({ id }) => findMissingInImage([image + id], 1, awayCount))).toContain(undefined);
    },
    faultMsMax,
  );

  test(
    "removes a VM without a restart, but only once it no longer sends",
    async () => {
      // The failback has left this copy. Its DR sender would be refused after the removal, which fails the vault's status.
      await kubectl(platform, "--namespace", tenantNamespace, "delete", "protectedvm/moved", "--wait=false");
      await waitUntil("the copy is gone", async () => (await platform.readProtectedVm("moved")) === undefined);
      const remove = (): Promise<string> =>
        runVaultCli("remove", `${tenantNamespace}/web`, "--force", "--yes").catch(String);
      expect(await remove()).toContain("is still replicated by hamburg");
      const patch = '--patch={"spec":{"disasterRecovery":null}}';
      await kubectl(platform, "--namespace", tenantNamespace, "patch", "protectedvm/web", "--type=merge", patch);
      let output = await remove();
      while (/is still replicated|is being recovered/.test(output)) {
        await sleep(10_000);
        output = await remove();
      }
      expect(output).toContain("was removed");
      expect(await runVaultCli("status")).toContain("no source site has sent a VM yet");
    },
    faultMsMax,
  );
});
