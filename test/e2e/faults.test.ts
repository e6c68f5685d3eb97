/**
 * Fault injection on a cluster, with one protected guest and one client that never reconnects. The faults are injected
 * in turn. The client must see none, and the guest must be protected again after each. Rare and slow cases are in
 * long/.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import type { FaultStatus as FaultRecord } from "../../src/api/fault.ts";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { type Platform, sharePlatform } from "./platform.ts";
import { coreFaults } from "./cluster-faults.ts";
import { expectCleanDeletion } from "./vm-deletion.ts";
import {
  describeOnCluster,
  type ClusterFault,
  faultMsMax,
  log,
  setUpMsMax,
  testNothingLost,
  ClusterWitness,
} from "./witness.ts";

const guest = "counter";
const address = "10.77.0.60";
/**
 * A CPU of a shared host can stall for over half a second, and a node on it is then correctly declared lost. Detection
 * time is not tested here.
 */
const detectionTimeoutMs = 1_500;

const faults: readonly ClusterFault[] = [
  // power-loss.test.ts has this one.
  ...coreFaults.filter(({ what }) => !what.includes("power-loss-primary")),
  {
    what: "[api-server-outage] the API server is away, and then the primary's node loses power",
    ends: "elsewhere",
    inject: async ({ platform: { lab }, primary }) => {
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
    platform = await sharePlatform({ log });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "applying a ProtectedVM creates a responsive guest on two nodes",
    async () => {
      const placement = { nodes: ["node-a", "node-b"] };
      witness = await ClusterWitness.start(platform, {
        name: guest,
        kind: "busybox",
        address,
        placement,
        detectionTimeoutMs,
      });
      expect(await witness.readContext()).toMatchObject({ primary: "node-a", standby: "node-b" });
    },
    faultMsMax,
  );

  test.each(faults)(
    "$what",
    async (fault) => {
      await witness.injectAndRecover(fault);
    },
    faultMsMax,
  );

  test(
    "the nodes that lost power have fault records and are back in service",
    async () => {
      const hosts = ({ status }: ProtectedVm): readonly FaultRecord[] =>
        status?.faults?.filter(({ code }) => code === "HostSilent") ?? [];
      const isBack = ({ state }: FaultRecord): boolean => state === "InService";
      const vm = await platform.waitForProtectedVm(
        guest,
        (each) => hosts(each).length > 0 && hosts(each).every(isBack),
      );
      log(`on record: ${JSON.stringify(vm.status?.faults)}`);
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
