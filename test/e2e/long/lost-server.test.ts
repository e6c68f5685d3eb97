/**
 * The pages "A server has failed" and "Replace or remove a server", followed command by command. The VM is an adopted
 * VirtualMachine whose own replica is on node-b, so that KubeVirt has to create its volume again. Another VM is stopped when
 * the server is lost.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { REMOVAL_ANNOTATION } from "../../../src/ui/api/volume-removal.ts";
import { destroyServer } from "../destroy-server.ts";
import { buildMachine, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { readStep, runBlocks } from "../manual-steps.ts";
import { isReady, type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const guest = { name: "web", kind: "busybox", address: "10.77.0.71" } as const;
const stopped = { name: "ledger", kind: "busybox", address: "10.77.0.72", graceSeconds: 120 } as const;
const networks = ["management", "replication"] as const;
const PAGE = "replace-server.md";
const lostNode = (step: number): readonly string[] => readStep("../troubleshooting/server-failed.md", step);
const replacement = (step: number): readonly string[] => readStep(PAGE, step, "Replace a server");

describeOnCluster(import.meta.filename)("following the manual,", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  // The cluster is not shared, because revocations and deleted nodes cannot be reset.
  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], log });
    const placement = { nodes: ["node-b", "node-a"] };
    for (const each of [guest, stopped]) {
      await platform.apply(mergeJson(buildMachine(each), { spec: { runStrategy: "Halted" } }) as KubeObject);
      await platform.apply(buildProtection({ name: each.name, placement, detectionTimeoutMs: 10_000 }));
      await platform.waitUntilReady(each.name, faultMsMax);
    }
    await kubectl(platform, "label", "node", "node-a", "node-b", "rack=2");
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  /** Returns all that the command has printed. */
  const removeServer = (blocks: readonly string[], flags = ""): Promise<string> =>
    runBlocks(platform, ["exec 2>&1\n", ...blocks.map((block) => `${block.trimEnd()} ${flags}\n`)]);

  async function addServer(node: string): Promise<void> {
    await platform.lab.powerOn(node);
    await waitUntil(`${node} has joined`, async () => (await kubectl(platform, "get", "nodes")).includes(node));
    await runBlocks(platform, replacement(2), { "node-b": node });
    expect(await kubectl(platform, "get", "nodes", "--selector=rack=2")).toContain(node);
    await waitUntil(
      "all etcd members run",
      async () => (await runBlocks(platform, replacement(3))).match(/ 1\/1 +Running /g)?.length === 3,
    );
  }

  test(
    "one command brings back an unprotected VM of a lost node, and retains a stopped one; a third node protects both",
    async () => {
      await twinrun(platform, "stop", stopped.name, "--yes", "--namespace", tenantNamespace);
      await twinrun(platform, "switchover", guest.name, "--to", "node-a", "--namespace", tenantNamespace);
      await platform.waitUntilReady(guest.name);
      const client = await ClusterWitness.watch(platform, guest);
      // The standby retains its outdated state, unlike one that loses power.
      networks.forEach((network) => platform.lab.cutLink("node-a", network, "node-b"));
      await platform.waitForProtectedVm(guest.name, (vm) => !isReady(vm));
      // These replies prove that node-a has continued alone, so node-b cannot take over by itself.
      await client.waitForReplies();
      await client.stop();
      await destroyServer(platform, "node-a");
      networks.forEach((network) => platform.lab.restoreLink("node-a", network, "node-b"));
      await kubectl(platform, "wait", "node/node-a", "--for=condition=Ready=Unknown", "--timeout=3m");
      // The state is Unknown only until the last report of node-a has expired.
      await waitUntil("node-b reports its content, and the VM is down", async () =>
        / Down .*node-b=Consistent/.test(await twinrun(platform, "status", "--all-namespaces", "--output", "wide")),
      );

      const output = await removeServer(lostNode(2), "--to node-c");
      expect(output).toMatch(/\/web is down[.] Its copy on node-b .* Consistent as of .* An OVERRIDE/);
      expect(output).toContain("/ledger is stopped, and stays so.");
      expect(output.match(/^requested .*/gm)).toEqual([`requested that node-b owns ${tenantNamespace}/web`]);
      expect(output).toMatch(/^added an empty etcd member/m);
      await twinrun(platform, "start", stopped.name, "--namespace", tenantNamespace);
      await platform.waitUntilReady(stopped.name, faultMsMax);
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
      await addServer("node-a");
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
        await destroyServer(platform, "node-b");
      };
      await Promise.all([removeServer(replacement(1)), powerOffWhenEvacuated()]);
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
