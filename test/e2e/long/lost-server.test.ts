/**
 * The pages "A server has failed" and "Replace or remove a server", followed command by command. The VM is an adopted
 * VirtualMachine whose own replica is on node-b, so that KubeVirt has to create its volume again.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { rmSync } from "node:fs";
import { present } from "../../../src/lib/assert.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { REMOVAL_ANNOTATION } from "../../../src/ui/api/volume-removal.ts";
import { replaceEtcdMember } from "../etcd-member.ts";
import { buildMachine, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { readStep, runBlocks } from "../manual-steps.ts";
import { type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const guest = { name: "web", kind: "busybox", address: "10.77.0.71" } as const;
const PAGE = "replace-server.md";
const lostNode = (step: number): readonly string[] => readStep("../troubleshooting/server-failed.md", step);
const replacement = (step: number): readonly string[] => readStep(PAGE, step, "Replace a server");

describeOnCluster(import.meta.filename)("following the manual,", () => {
  let platform: Platform;
  let witness: ClusterWitness;
  let lostMember: number;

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

  /** Returns the number of the etcd member that the command has left on the node. */
  async function removeServer(node: string, flags = ""): Promise<number> {
    const blocks = replacement(1).map((block) => `${block.trimEnd()} ${flags}\n`);
    const output = await runBlocks(platform, [`exec 2>&1\n`, ...blocks], { "node-b": node });
    return Number(present(/data-twinrun-etcd-(\d)/.exec(output) ?? undefined, `${node} had an etcd member`)[1]);
  }

  async function addServer(node: string, member: number): Promise<void> {
    await platform.lab.powerOn(node);
    await waitUntil(`${node} has joined`, async () => (await kubectl(platform, "get", "nodes")).includes(node));
    await runBlocks(platform, [...replacement(2), ...replacement(3)], { "node-b": node });
    await replaceEtcdMember(platform, member);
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

      expect(await runBlocks(platform, lostNode(4))).toContain("node-b=Consistent");
      expect(await runBlocks(platform, lostNode(5))).toContain("node-b owns the VM now");
      await waitUntil("the VM runs", async () =>
        (await twinrun(platform, "status", "--all-namespaces")).includes("Unprotected"),
      );
      lostMember = await removeServer("node-a", "--to node-c");
      const { status } = await platform.waitUntilReady(guest.name);
      expect([status?.primary?.node, status?.standby?.node]).toEqual(["node-b", "node-c"]);
      expect(await kubectl(platform, "get", "persistentvolumes", "--output=yaml")).not.toContain(REMOVAL_ANNOTATION);
      expect(status?.retiredVolumes).toBeUndefined();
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
      await addServer("node-a", lostMember);
      await platform.waitForPods(log);
      await witness.waitForReplies();
    },
    faultMsMax,
  );

  test(
    "the server that runs the VM is replaced, and the VM's new volume gets a complete copy",
    async () => {
      const powerOffWhenEvacuated = async (): Promise<void> => {
        await waitUntil("node-b may be powered off", async () =>
          (await twinrun(platform, "maintenance", "node-b", "status")).includes("may be switched off now"),
        );
        await destroyServer("node-b");
      };
      const [member] = await Promise.all([removeServer("node-b"), powerOffWhenEvacuated()]);
      await addServer("node-b", member);
      await runBlocks(platform, replacement(4));
      await twinrun(platform, "verify", guest.name, "--namespace", tenantNamespace);
      await twinrun(platform, "switchover", guest.name, "--to", "node-b", "--namespace", tenantNamespace);
      await witness.waitForReplies();
    },
    2 * faultMsMax,
  );

  testNothingLost(() => witness);
});
