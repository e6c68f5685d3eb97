/** A standby whose QEMU hangs is replaced, and the new one has the VM's TSC frequency although KubeVirt's hint has changed. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { readPath } from "../../../src/lib/json-merge.ts";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { tscFrequencyLabel } from "../../lab/kubernetes/kubevirt/topology-hints.ts";
import { NodeProcess } from "../node-processes.ts";
import { isReady, type Platform, sharePlatform } from "../platform.ts";
import { vmis } from "../cluster-faults.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const nodes = ["node-a", "node-b"];
const FIRST_HZ = 2_099_998_000;
const LATER_HZ = 2_099_999_000;

describeOnCluster(import.meta.filename)("a VM with an invariant TSC", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  async function labelNodes(frequency: number): Promise<void> {
    const labels = { [tscFrequencyLabel]: String(frequency) };
    for (const name of nodes) {
      await platform.cluster.patch({ kind: kindOf("v1", "Node"), name }, { metadata: { labels } });
    }
  }

  const findQemu = (node: string): NodeProcess =>
    present(NodeProcess.list(platform.lab, node, /,tsc-frequency=/)[0], `a QEMU on ${node}`);

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    await labelNodes(FIRST_HZ);
    const cpu = { features: [{ name: "invtsc", policy: "require" }] };
    witness = await ClusterWitness.start(platform, {
      name: "clock",
      kind: "busybox",
      address: "10.77.0.61",
      placement: { nodes },
      cpu,
    });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "is not Ready while its standby hangs, and gets a new standby with the first frequency",
    async () => {
      await labelNodes(LATER_HZ);
      await witness.injectAndRecover({
        what: "the standby's QEMU hangs",
        ends: "there",
        inject: async ({ guest, standby }) => {
          await findQemu(standby).signal("STOP");
          await platform.waitForProtectedVm(guest, (vm) => !isReady(vm));
        },
      });
      const { items } = await platform.cluster.list(vmis, {});
      const hints = items.map((vmi) => readPath(vmi, "status", "topologyHints", "tscFrequency"));
      expect(new Set(hints)).toEqual(new Set([FIRST_HZ, LATER_HZ]));
      expect(findQemu((await witness.readContext()).standby).read("cmdline")).toContain(`tsc-frequency=${FIRST_HZ}`);
    },
    faultMsMax,
  );

  test(
    "has dropped what the new standby's pod sent from the VM's MAC address",
    async () => {
      const { standby } = await witness.readContext();
      const table = await platform.lab.nodeExec(standby, ["nft", "list", "table", "bridge", "twinrun"]);
      expect(table).toMatch(/counter dropped \{\s*packets [1-9]/);
    },
    faultMsMax,
  );

  test(
    "fails over to that standby",
    async () => {
      await witness.injectAndRecover({
        what: "the primary's QEMU dies",
        ends: "elsewhere",
        inject: ({ primary }) => findQemu(primary).signal("KILL"),
      });
    },
    faultMsMax,
  );

  testNothingLost(() => witness);
});
