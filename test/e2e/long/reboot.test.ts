/** Two servers without a witness are rebooted in turn, without a drain or graceful node shutdown, under a connected client. */
import { afterAll, beforeAll, test } from "@jest/globals";
import { shutDownNode } from "../../lab/host-shutdown.ts";
import type { Platform } from "../platform.ts";
import { startWithoutWitness, twoServers, waitForRedundantStore } from "../two-servers.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const placement = { nodes: [...twoServers.nodes] };
const vm = { name: "counter", kind: "busybox", address: "10.77.0.60", placement, detectionTimeoutMs: 2_000 } as const;

describeOnCluster(import.meta.filename)("a reboot that stops the network before the pods", () => {
  let platform: Platform;
  let client: ClusterWitness;

  beforeAll(async () => {
    platform = await startWithoutWitness(log);
    client = await ClusterWitness.start(platform, vm);
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test.each([
    ["standby", "there"],
    ["primary", "elsewhere"],
  ] as const)(
    "the VM answers while the %s's node reboots, and is protected again afterwards",
    async (role, ends) => {
      await waitForRedundantStore(platform);
      await client.injectAndRecover({
        what: `the ${role}'s node reboots`,
        ends,
        inject: async (nodes) => {
          await shutDownNode(platform.lab, nodes[role]);
          await client.waitForReplies();
          await platform.lab.powerOn(nodes[role]);
        },
      });
    },
    faultMsMax,
  );

  testNothingLost(() => client);
});
