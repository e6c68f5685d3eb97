/**
 * What a client sees of faults on a cluster: nothing. One guest under protection, one client that never reconnects, and every
 * fault of the list done to it, one after the other; after each the guest must be protected again. What is rare or takes long is
 * in long/.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { type FaultStatus as FaultRecord } from "../../src/api/fault.ts";
import { type ProtectedVm } from "../../src/api/protected-vm.ts";
import { type Platform, sharePlatform } from "./platform.ts";
import { coreFaults } from "./strikes.ts";
import { expectCleanDeletion } from "./vm-deletion.ts";
import {
  describeOnCluster,
  type ClusterFault,
  faultMsMax,
  say,
  setUpMsMax,
  testNothingLost,
  ClusterWitness,
} from "./witness.ts";

const guest = "counter";
const address = "10.77.0.60";
/**
 * A processor of a shared machine is away for more than half a second at times, and whoever ran on it is rightly taken for lost. How
 * soon a loss is noticed is not asked here.
 */
const detectionTimeoutMs = 1_500;

const faults: readonly ClusterFault[] = [
  // power-loss.test.ts has this one.
  ...coreFaults.filter(({ what }) => !what.includes("power-loss-primary")),
  {
    what: "[api-server-outage] the API server is away, and then the primary's node loses power",
    ends: "elsewhere",
    strike: async ({ platform: { lab }, primary }) => {
      await lab.stopApiServer();
      await lab.powerOff(primary);
      await sleep(10_000);
      await lab.startApiServer();
      await lab.powerOn(primary);
    },
  },
];

describeOnCluster(import.meta.filename)("on a cluster", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  beforeAll(async () => {
    platform = await sharePlatform({ store: "etcd", say });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "a ProtectedVM that is applied becomes a guest on two nodes, which answers",
    async () => {
      const placement = { nodes: ["node-a", "node-b"] };
      witness = await ClusterWitness.start(platform, {
        name: guest,
        kind: "busybox",
        address,
        placement,
        detectionTimeoutMs,
      });
      expect(await witness.readScene()).toMatchObject({ primary: "node-a", standby: "node-b" });
    },
    faultMsMax,
  );

  test.each(faults)(
    "$what",
    async (fault) => {
      await witness.endure(fault);
    },
    faultMsMax,
  );

  test(
    "the nodes that lost their power are on record, and in service again",
    async () => {
      const hosts = ({ status }: ProtectedVm): readonly FaultRecord[] =>
        status?.faults?.filter(({ code }) => code === "HostSilent") ?? [];
      const isBack = ({ state }: FaultRecord): boolean => state === "InService";
      const vm = await platform.waitForProtectedVm(
        guest,
        (each) => hosts(each).length > 0 && hosts(each).every(isBack),
      );
      say(`on record: ${JSON.stringify(vm.status?.faults)}`);
      const [record] = hosts(vm).filter(({ node }) => node === "node-a");
      expect(record?.count).toBeGreaterThanOrEqual(1);
      expect(record?.message).toMatch(/\b2\b/); // The number of silent links.
      expect(hosts(vm).map(({ node }) => node)).not.toContain("node-c");
    },
    faultMsMax,
  );

  testNothingLost(() => witness);

  test("after all these faults, deleting it leaves nothing", () => expectCleanDeletion(platform, guest), faultMsMax);
});
