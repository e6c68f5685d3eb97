/** A server is replaced while a VM is stopped. Its other replica is checked first, and later starts the VM with all of its data. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { globSync, rmSync } from "node:fs";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { buildMachine, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { nodes } from "../recovered-guest.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const guest = { name: "ledger", kind: "busybox", address: "10.77.0.63", graceSeconds: 120 } as const;
const { name } = guest;

describeOnCluster(import.meta.filename)("with a stopped VM,", () => {
  let platform: Platform;
  let acknowledgedCount: number;

  const run = (command: string, ...flags: readonly string[]): Promise<string> =>
    twinrun(platform, command, name, "-n", tenantNamespace, "--timeout=3m", ...flags);

  // The cluster is not shared, because revocations and deleted nodes cannot be reset.
  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], log });
    await platform.apply(mergeJson(buildMachine(guest), { spec: { runStrategy: "Halted" } }) as KubeObject);
    await platform.apply(buildProtection({ name, placement: { nodes }, detectionTimeoutMs: 10_000 }));
    await platform.waitUntilReady(name, faultMsMax);
    const client = await ClusterWitness.watch(platform, guest);
    acknowledgedCount = (await client.stop()).acknowledged[0] ?? 0;
    log(await run("stop", "--yes"));
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  test(
    "the owner's server is replaced after a check of the standby, which stays off",
    async () => {
      await platform.lab.powerOff("node-a");
      await kubectl(platform, "wait", "node/node-a", "--for=condition=Ready=Unknown", "--timeout=3m");
      const step = (): Promise<string> => twinrun(platform, "replace-server", "node-a", "--yes", "--no-wait");
      expect(await step()).toContain(`checking the remaining volumes of ${tenantNamespace}/${name}`);
      await waitUntil("the server is being removed", async () => (await step()).includes("removing node-a"));
      log("the check has passed");
      // The check ends with its QEMU. KubeVirt removes the ended VMI afterwards.
      const listPhases = (): Promise<string> =>
        kubectl(platform, "get", "vmi", "-n", tenantNamespace, "--output=jsonpath={.items[*].status.phase}");
      expect(await listPhases()).toMatch(/^(|Succeeded|Failed)$/);
      await waitUntil("the VMI of the check is removed", async () => (await listPhases()) === "");
      const { status } = await platform.waitForProtectedVm(name, (vm) => vm.status?.power?.phase === "Stopped");
      expect(status?.term).toBe(1);
    },
    faultMsMax,
  );

  test(
    "the other server is refused then, and starts the VM",
    async () => {
      for (const path of ["lab-volumes", "twinrun", "kubelet"]) {
        rmSync(platform.lab.node("node-a").diskPath(`/var/lib/${path}`), { recursive: true, force: true });
      }
      await expect(twinrun(platform, "replace-server", "node-b", "--yes")).rejects.toThrow("start it first");
      await run("start", "--no-wait");
      await platform.waitForProtectedVm(name, ({ status }) => status?.primary?.node === "node-b");
      const client = await ClusterWitness.watch(platform, guest, { firstConnection: 4 });
      await client.stop();
      const disks = globSync(platform.lab.node("node-b").diskPath("/var/lib/lab-volumes/*/disk.img"));
      expect(disks).toHaveLength(1);
      expect(findMissingInImage(disks, 0, acknowledgedCount)).toBeUndefined();
    },
    faultMsMax,
  );
});
