/** The main guarantee on a cluster with the chart installed: the primary's node loses power, and a client loses no reply. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { type Platform, sharePlatform } from "./platform.ts";
import { expectCleanDeletion } from "./vm-deletion.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "./witness.ts";

const vm = {
  name: "counter",
  kind: "busybox",
  address: "10.77.0.60",
  placement: { nodes: ["node-a", "node-b"] },
  // A CPU of a shared machine can stall for longer than the default, which would cause a second failover.
  detectionTimeoutMs: 1_500,
} as const;

describeOnCluster(import.meta.filename)("a power loss on a cluster", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "a new ProtectedVM runs on two nodes and answers a client",
    async () => {
      witness = await ClusterWitness.start(platform, vm);
      expect(await witness.readContext()).toMatchObject({ primary: "node-a", standby: "node-b" });
    },
    faultMsMax,
  );

  test(
    "[cluster-power-loss] the VM answers while the primary's node is off, and is protected again when the node is back",
    async () => {
      await witness.injectAndRecover({
        what: "the primary's node loses power",
        ends: "elsewhere",
        inject: async ({ primary }) => {
          await platform.lab.powerOff(primary);
          await witness.waitForReplies();
          await platform.lab.powerOn(primary);
        },
      });
      expect(await witness.readContext()).toMatchObject({ primary: "node-b", standby: "node-a" });
    },
    faultMsMax,
  );

  testNothingLost(() => witness);

  test("deleting the ProtectedVM leaves nothing", () => expectCleanDeletion(platform, vm.name), faultMsMax);
});
