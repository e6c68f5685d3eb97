/**
 * The page "Replace or remove a server", followed command by command. The VM is an adopted
 * VirtualMachine whose own replica is on node-b, because that replica cannot move to another node.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { rmSync } from "node:fs";
import { present } from "../../../src/lib/assert.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { replaceEtcdMember } from "../etcd-member.ts";
import { buildMachine, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { readStep, runBlocks } from "../manual-steps.ts";
import { type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const guest = { name: "web", kind: "busybox", address: "10.77.0.71" } as const;
const PAGE = "replace-server.md";
const removal = (step: number): readonly string[] => readStep(PAGE, step, "Remove a working server");
const lostNode = (step: number): readonly string[] => readStep(PAGE, step, "Recover from a lost server");
const replacement = (step: number): readonly string[] => readStep(PAGE, step, "Add a replacement");

describeOnCluster(import.meta.filename)("following the manual,", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  // The cluster is not shared, because revocations and deleted nodes cannot be reset.
  beforeAll(async () => {
    platform = await startPlatform({ store: "etcd", kinds: ["busybox"], log });
    await platform.apply(mergeJson(buildMachine(guest), { spec: { runStrategy: "Halted" } }) as KubeObject);
    const placement = { nodes: ["node-b", "node-a"] };
    await platform.apply(buildProtection({ name: guest.name, placement, detectionTimeoutMs: 10_000 }));
    await platform.waitUntilReady(guest.name, faultMsMax);
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  /** Keeps only what an installer provides: the images and the kubelet's credentials. */
  async function destroyServer(node: string): Promise<void> {
    await platform.lab.powerOff(node);
    for (const path of ["lab-volumes", "twinrun", "kubelet"]) {
      rmSync(platform.lab.node(node).diskPath(`/var/lib/${path}`), { recursive: true, force: true });
    }
  }

  /** Steps 1 to 3 of "Add a replacement". */
  async function addServer(node: string): Promise<void> {
    const names = { "node-b": node };
    const [list = "", remove = ""] = replacement(1);
    const volumes = [...(await runBlocks(platform, [list], names)).matchAll(/^(pvc-\S+) +(\S+) +(\S+)/gm)];
    for (const [, VOLUME = "", , CLAIM = ""] of volumes.filter(([, , namespace]) => namespace === tenantNamespace)) {
      await runBlocks(platform, [remove], { CLAIM, VOLUME });
    }
    const [allow = "", wait = ""] = replacement(2);
    await runBlocks(platform, [allow], names);
    await platform.lab.powerOn(node);
    await runBlocks(platform, [wait, ...replacement(3)], names);
    const [, member] = present(
      /data-twinrun-etcd-(\d)/.exec(volumes.join()) ?? undefined,
      `${node} had an etcd member`,
    );
    await replaceEtcdMember(platform, Number(member));
  }

  test(
    "a VM whose newest data was on a lost node runs again from its other replica, and is protected on a third node",
    async () => {
      await twinrun(platform, "switchover", guest.name, "--to", "node-a", "--namespace", tenantNamespace);
      await platform.waitUntilReady(guest.name);
      const client = await ClusterWitness.watch(platform, guest);
      await platform.lab.powerOff("node-b");
      // These replies prove that node-a has continued alone, so node-b cannot take over by itself.
      await client.waitForReplies();
      await client.stop();
      await destroyServer("node-a");
      await platform.lab.powerOn("node-b");
      await kubectl(platform, "wait", "node/node-a", "--for=condition=Ready=Unknown", "--timeout=3m");
      // The state is Unknown only until the last report of node-a has expired.
      await waitUntil("node-b reports its content, and the VM is down", async () =>
        / Down .*node-b=Consistent/.test(await twinrun(platform, "status", "--all-namespaces", "--output", "wide")),
      );

      expect(await runBlocks(platform, lostNode(2))).toContain("node-b=Consistent");
      expect(await runBlocks(platform, lostNode(3))).toContain("node-b owns the VM now");
      await runBlocks(platform, [...lostNode(4), ...lostNode(5)]);
      const { status } = await platform.waitUntilReady(guest.name);
      expect([status?.primary?.node, status?.standby?.node]).toEqual(["node-b", "node-c"]);
      expect(status?.retiredVolumes).toMatchObject([{ node: "node-a", disk: "disk" }]);

      const CLAIM = present(status?.retiredVolumes?.[0], "a retired volume").claim;
      await runBlocks(platform, lostNode(6), { CLAIM });
      await kubectl(platform, "wait", `pvc/${CLAIM}`, "--for=delete", "--namespace", tenantNamespace, "--timeout=2m");
      await waitUntil("its etcd member is Pending", async () =>
        (await runBlocks(platform, replacement(3))).includes("Pending"),
      );
    },
    2 * faultMsMax,
  );

  test(
    "a new server takes the lost node's name and its etcd member",
    async () => {
      witness = await ClusterWitness.watch(platform, guest, { firstConnection: 4 });
      await addServer("node-a");
      await platform.waitForPods(log);
      await witness.waitForReplies();
    },
    faultMsMax,
  );

  test(
    "the server that runs the VM is replaced, and the VM's new volume gets a complete copy",
    async () => {
      await runBlocks(platform, removal(1));
      await destroyServer("node-b");
      await runBlocks(platform, removal(2));
      await addServer("node-b");
      await runBlocks(platform, replacement(4));
      await twinrun(platform, "verify", guest.name, "--namespace", tenantNamespace);
      await twinrun(platform, "switchover", guest.name, "--to", "node-b", "--namespace", tenantNamespace);
      await witness.waitForReplies();
    },
    2 * faultMsMax,
  );

  testNothingLost(() => witness);
});
