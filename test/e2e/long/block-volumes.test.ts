/**
 * A guest whose claims are of mode Block: devices in its pods, here loop devices. It loses the node that runs it, then that of its
 * standby.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { globSync, statSync } from "node:fs";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { present } from "../../../src/lib/assert.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import { devicePathOf } from "../../lab/kubernetes/kubevirt/vmi.ts";
import { type Platform, sharePlatform } from "../platform.ts";
import { rootOf } from "../side-files.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost, ClusterWitness } from "../witness.ts";

const guest = "raw";
const address = "10.77.0.74";
const nodes = ["node-a", "node-b"];

describeOnCluster(import.meta.filename)("a guest on claims of mode Block", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    const options = { name: guest, kind: "busybox", address, placement: { nodes }, volumeMode: "Block" } as const;
    witness = await ClusterWitness.start(platform, options);
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  /** Both sides have a device in their pod, and the backing data is identical. */
  async function expectEqualDisks({ status }: ProtectedVm): Promise<void> {
    for (const node of nodes) {
      expect(statSync(`${rootOf(status?.guest ?? "", node)}${devicePathOf("disk")}`).isBlockDevice()).toBe(true);
    }
    const [one, other] = nodes.map((node) =>
      present(globSync(platform.lab.node(node).diskPath("/var/lib/lab-volumes/*.image"))[0], `a device of ${node}`),
    );
    expect((await compareDisks(one ?? "", other ?? "", 30_000)).differingOffsets).toEqual([]);
    log("both disks are equal");
  }

  test(
    "the devices of both sides are identical",
    async () => {
      await expectEqualDisks(await platform.waitUntilReady(guest));
    },
    faultMsMax,
  );

  test.each(["primary", "standby"] as const)(
    "the node of the %s loses power: the guest keeps running, and is protected again with identical devices",
    async (role) => {
      const context = await witness.readContext();
      await platform.lab.powerOff(context[role]);
      log(`${context[role]}, node of the ${role}, is off`);
      await witness.waitForReplies();
      await platform.lab.powerOn(context[role]);
      const after = await platform.waitUntilReady(guest, faultMsMax / 2);
      expect(after.status?.primary?.node).toBe(role === "primary" ? context.standby : context.primary);
      await expectEqualDisks(after);
      await witness.waitForReplies();
    },
    faultMsMax,
  );

  testNothingLost(() => witness);
});
