/**
 * The page "Rebuild a single control plane". The lab does the work of k3s, and the page's own commands do the rest. The backup is
 * outdated in the ways that a day can outdate it: it names the lost server as the primary of both VMs, and for one of them it has
 * pods and VMIs that were replaced since.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { expectBootedWith } from "../confirmed-writes.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { readStep, runBlocks } from "../manual-steps.ts";
import { kubevirtNamespace, type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { twoServers, waitForRedundantStore, withoutWitness } from "../two-servers.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const PAGE = "rebuild-control-plane.md";
const [lost, survivor] = twoServers.nodes;
const common = { kind: "busybox", placement: { nodes: [lost, survivor] }, detectionTimeoutMs: 5_000 } as const;
const steady = { ...common, name: "steady", address: "10.77.0.60" };
const restarted = { ...common, name: "restarted", address: "10.77.0.61" };

describeOnCluster(import.meta.filename)("the only control plane is destroyed, and rebuilt from an old backup:", () => {
  let platform: Platform;
  let steadyClient: ClusterWitness;
  let restartedClient: ClusterWitness;
  let volumes: readonly string[];

  const inTenant = (...args: readonly string[]): Promise<string> =>
    twinrun(platform, ...args, "--namespace", tenantNamespace);
  const backupPath = (): string => join(platform.lab.directory, "backup");

  async function listVolumes(): Promise<readonly string[]> {
    const paths = await kubectl(platform, "get", "persistentvolumes", "--output=jsonpath={.items[*].spec.local.path}");
    return paths.split(" ").filter((path) => existsSync(platform.lab.node(survivor).diskPath(path)));
  }

  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], topology: twoServers, values: withoutWitness, log });
    await waitForRedundantStore(platform);
    await Promise.all([steady, restarted].map((vm) => platform.apply(buildProtectedGuest(vm))));
    for (const { name } of [steady, restarted]) {
      expect((await platform.waitUntilReady(name, faultMsMax / 2)).status?.primary?.node).toBe(lost);
    }
    volumes = await listVolumes();
    present(platform.lab.plane.findHost(lost), "the control plane").backUp(backupPath());

    await inTenant("stop", restarted.name, "--force", "--yes");
    await inTenant("start", restarted.name);
    await platform.waitUntilReady(restarted.name);
    steadyClient = await ClusterWitness.watch(platform, steady);
    restartedClient = await ClusterWitness.watch(platform, restarted);
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  test(
    "doctor has warned of the loss, and both VMs fail over",
    async () => {
      // Any problem in the lab makes doctor fail, so only its output is checked.
      expect(await twinrun(platform, "doctor").catch(String)).toContain(`does not survive the loss of ${lost} (`);
      await platform.lab.powerOff(lost);
      for (const path of ["etcd", "lab-volumes", "twinrun", "twinrun-pair"]) {
        rmSync(platform.lab.node(lost).diskPath(`/var/lib/${path}`), { recursive: true });
      }
      log(`${lost} is destroyed`);
      await Promise.all([steadyClient.waitForReplies(), restartedClient.waitForReplies()]);
    },
    faultMsMax,
  );

  test(
    "a VM whose pod is newer than the backup boots by itself with all confirmed writes",
    async () => {
      await platform.lab.restoreControlPlane(survivor, backupPath());
      log("the control plane is restored");
      await runBlocks(platform, readStep(PAGE, 4, "Rebuild").map(inLabNamespaces));
      await restartedClient.waitForSilence(5_000);
      const counts = await restartedClient.abandon();
      await expectBootedWith(platform, restarted, survivor, { firstConnection: 0, counts });
    },
    faultMsMax,
  );

  test(
    "the status shows both VMs on the remaining server, and no volume there was deleted",
    async () => {
      await waitUntil("both VMs are Unprotected", async () => {
        const status = await twinrun(platform, "status", "--all-namespaces");
        return status.match(new RegExp(` Unprotected +${survivor} `, "g"))?.length === 2;
      });
      await runBlocks(platform, readStep(PAGE, 5, "Rebuild"));
      await steadyClient.waitForReplies();
      expect(volumes).toHaveLength(2);
      expect(await listVolumes()).toEqual(volumes);
    },
    faultMsMax,
  );

  testNothingLost(() => steadyClient);
});

const inLabNamespaces = (block: string): string =>
  block.replaceAll("--namespace kubevirt", `--namespace ${kubevirtNamespace}`);
