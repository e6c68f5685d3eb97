/**
 * The recommended layout of docs/guides/two-servers.md: an API server on both servers, etcd's third member on the witness, and the
 * chart's default quorum. A lost server stays off until the VM is back, and then returns, so that one cluster serves both cases.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { expectBootedWith } from "../confirmed-writes.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { type Platform, startPlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { twoServers, withWitnessNode } from "../two-servers.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const placement = { nodes: [...twoServers.nodes] };
const vm = { name: "web", kind: "busybox", address: "10.77.0.60", placement, detectionTimeoutMs: 5_000 } as const;
const { witness } = withWitnessNode.joinedNodes;

describeOnCluster(import.meta.filename)("two servers and a witness node", () => {
  let platform: Platform;

  /** Any problem in the lab makes doctor fail, so only its output is checked. */
  const runDoctor = (): Promise<string> => twinrun(platform, "doctor").catch(String);

  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], topology: withWitnessNode, log });
    await platform.apply(buildProtectedGuest(vm));
    await platform.waitUntilReady(vm.name, faultMsMax / 2);
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  test(
    "the witness runs only the quorum, and doctor says that the control plane survives each node",
    async () => {
      const listPods = async (node: string): Promise<string[]> => {
        const components = String.raw`jsonpath={.items[*].metadata.labels.app\.kubernetes\.io/component}`;
        const flags = [
          "--namespace",
          systemNamespace,
          `--field-selector=spec.nodeName=${node}`,
          "--output",
          components,
        ];
        return (await kubectl(platform, "get", "pods", ...flags)).split(" ").sort();
      };
      expect(await listPods(witness)).toEqual(["etcd", "quorum"]);
      for (const node of twoServers.nodes) {
        expect(await listPods(node)).toEqual(expect.arrayContaining(["agent", "etcd", "operator", "quorum"]));
      }
      const report = await runDoctor();
      log(report);
      expect(report).toContain("ControlPlane: the control plane survives the loss of any one node");
      expect(report).not.toMatch(new RegExp(`KubeVirtPlacement|Node ${witness}`));
    },
    faultMsMax,
  );

  test.each([
    ["node-a", "node-b", 0],
    ["node-b", "node-a", 4],
  ])(
    "%s is lost with the primary and %s reboots: the VM boots by itself with all confirmed writes, and kubectl works",
    async (lost, survivor, firstConnection) => {
      const { lab } = platform;
      const client = await ClusterWitness.watch(platform, vm, { firstConnection });
      if ((await client.readContext()).primary !== lost) {
        await twinrun(platform, "switchover", vm.name, "--to", lost, "--namespace", tenantNamespace);
      }
      expect(await client.readContext()).toMatchObject({ primary: lost });
      await lab.powerOff(lost);
      log(`${lost} is lost`);
      await client.waitForReplies();
      await waitUntil("kubectl can write", () => kubectl(platform, "create", "configmap", `without-${lost}`));
      log("kubectl can write");
      await kubectl(platform, "wait", `node/${lost}`, "--for=condition=Ready=Unknown", "--timeout=3m");
      expect(await runDoctor()).toContain(
        `without ${lost}, the control plane does not survive the loss of ${survivor} or ${witness}`,
      );

      await client.waitForReplies();
      await lab.powerOff(survivor);
      const counts = await client.abandon();
      log(`${survivor} reboots`);
      await lab.powerOn(survivor);
      await expectBootedWith(platform, vm, survivor, { firstConnection, counts });
      await kubectl(platform, "delete", "configmap", `without-${lost}`);

      await lab.powerOn(lost);
      await platform.waitUntilReady(vm.name, faultMsMax / 2);
      await platform.waitForPods(log);
    },
    2 * faultMsMax,
  );
});
