/**
 * A failed disk and a disconnected uplink. A client that never reconnects sees neither. Users see the failed component, its
 * node and the fix. test/integration/disk-faults.test.ts has the other disk faults.
 *
 * The volumes are file systems on devices with fault injection (test/lab/kubernetes/faulty-volumes.ts).
 */
import { afterAll, afterEach, beforeAll, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import type { FaultStatus } from "../../../src/api/fault.ts";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { collectOutput } from "../../lab/command-output.ts";
import { compareDisks } from "../../lab/disk-comparison.ts";
import type { FaultyVolumes } from "../../lab/kubernetes/faulty-volumes.ts";
import { forceOwner, twinrun } from "../kubectl.ts";
import { type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { diskOf } from "../side-files.ts";
import {
  describeOnCluster,
  faultMsMax,
  log,
  type FaultContext,
  setUpMsMax,
  testNothingLost,
  ClusterWitness,
} from "../witness.ts";

const guest = "ledger";
const address = "10.77.0.73";
/** The interface of a lab's node in the guests' network. */
const uplink = "lan-port";
const nodes = ["node-a", "node-b"];

describeOnCluster(import.meta.filename)("a guest on volumes that fail", () => {
  let platform: Platform;
  let volumes: FaultyVolumes;
  let witness: ClusterWitness;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    volumes = platform.lab.provideFaultyVolumes();
    witness = await ClusterWitness.start(platform, { name: guest, kind: "busybox", address, placement: { nodes } });
  }, setUpMsMax);

  afterEach(async () => {
    for (const node of nodes) {
      await volumes.repair(node);
      platform.lab.plugCable(node, "lan");
    }
  });

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  const listFaults = ({ status }: ProtectedVm, node: string): readonly FaultStatus[] =>
    (status?.faults ?? []).filter((fault) => fault.node === node);

  /** The fault appears in the record and in kubectl's output, both with the fix. */
  async function waitForFault(node: string, component: string, code: string): Promise<void> {
    const matches = (fault: FaultStatus): boolean =>
      fault.component === component && fault.code === code && fault.state === "OutOfService";
    await platform.waitForProtectedVm(guest, (vm) => listFaults(vm, node).some(matches));
    const output = await twinrun(platform, "faults", guest, "-n", tenantNamespace, "-o", "wide");
    log(`\n${output}`);
    expect(output).toMatch(new RegExp(`^${guest} +${node} +${component} +\\S+ +${code} `, "m"));
  }

  async function waitForReason(type: string, reason: string): Promise<void> {
    const { status } = await platform.waitForProtectedVm(guest, (vm) =>
      (vm.status?.conditions ?? []).some((each) => each.type === type && each.reason === reason),
    );
    log(`${type}: ${status?.conditions?.find((each) => each.type === type)?.message ?? ""}`);
  }

  async function waitForMove({ primary, standby }: FaultContext): Promise<void> {
    await platform.waitForProtectedVm(guest, ({ status }) => status?.primary?.node === standby);
    log(`${standby} runs the guest, ${primary} does not any more`);
    await witness.waitForReplies();
  }

  /** The guest is protected, all of the node's components are in service, and both devices are identical. */
  async function expectRecovered(node: string): Promise<void> {
    const { status } = await platform.waitUntilReady(guest, faultMsMax / 2);
    await platform.waitForProtectedVm(guest, (vm) => listFaults(vm, node).every(({ state }) => state === "InService"));
    const paths = [status?.primary?.node, status?.standby?.node].map((each) => diskOf(status?.guest ?? "", each ?? ""));
    for (const path of paths) {
      // A failed write can leave data in the host's page cache that is not on the device.
      const drop = ["dd", `if=${path}`, "iflag=nocache", "count=0", "status=none"];
      await collectOutput(spawn("dd", drop.slice(1)), drop, "here");
    }
    const [one = "", other = ""] = paths;
    expect((await compareDisks(one, other, 30_000)).differingOffsets).toEqual([]);
    log("protected again, both disks are equal");
    await witness.waitForReplies();
  }

  test(
    "a write fails under the primary: the guest fails over without seeing an error, and the record has the fix",
    async () => {
      const context = await witness.readContext();
      await volumes.inject(context.primary, "write");
      await waitForMove(context);
      await waitForFault(context.primary, "disk/disk", "DiskFailed");
      await volumes.repair(context.primary);
      await expectRecovered(context.primary);
    },
    faultMsMax,
  );

  test(
    "the primary's uplink is disconnected: the guest moves to the node with a working uplink",
    async () => {
      const context = await witness.readContext();
      platform.lab.pullCable(context.primary, "lan");
      log(`no cable in ${context.primary}`);
      await waitForMove(context);
      await waitForFault(context.primary, `uplink/${uplink}`, "UplinkDown");
      platform.lab.plugCable(context.primary, "lan");
      await expectRecovered(context.primary);
    },
    faultMsMax,
  );

  testNothingLost(() => witness);

  /** Refused as long as the other side may run the guest. */
  async function override(node: string): Promise<void> {
    for (let status: number | null = null; status !== 0;) {
      status = await forceOwner(platform, guest, node, "the other disk is gone");
      expect([0, 3]).toContain(status);
      await sleep(1_000);
    }
  }

  test(
    "the only disk left lacks acknowledged writes: the guest stays down until a user forces it to boot from that disk",
    async () => {
      const { primary, standby } = await witness.readContext();
      const writer = await ClusterWitness.watch(platform, { name: guest, address });
      await volumes.inject(standby, "write");
      await waitForFault(standby, "disk/disk", "DiskFailed");
      await writer.expectNothingLost();
      await platform.lab.powerOff(primary);
      await volumes.repair(standby);
      log(`${primary} has no power, and ${standby} lacks what was written last`);
      await waitForReason("Ready", "NotRunning");
      await override(standby);
      await platform.waitForProtectedVm(guest, ({ status }) => status?.primary?.node === standby);
      await (await ClusterWitness.watch(platform, { name: guest, address })).expectNothingLost();
      await platform.lab.powerOn(primary);
      await platform.waitUntilReady(guest, faultMsMax / 2);
    },
    faultMsMax,
  );
});
