/** hook.mode goes through all its values under a guest that runs: each new instance gets the hook of the mode, and takes over. */
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { present } from "../../../src/lib/assert.ts";
import { readObjects, readText } from "../../../src/lib/json-merge.ts";
import { hookImage } from "../../lab/kubernetes/images.ts";
import { kubevirtNamespace, type Platform, startPlatform, systemNamespace } from "../platform.ts";
import { component, coreFaults } from "../cluster-faults.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const pods = kindOf("v1", "Pod");

describeOnCluster(import.meta.filename)("a change of the hook mode", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  async function injectFault(id: string): Promise<void> {
    const fault = coreFaults.find(({ what }) => what.startsWith(`[${id}]`));
    await witness.injectAndRecover(present(fault, id));
  }

  /** Resolves when no operator of the earlier mode is left. */
  async function changeMode(mode: string): Promise<void> {
    await platform.installChart({ hook: { mode } }, log);
    const scope = { namespace: systemNamespace, labelSelector: component("operator") };
    const hasMode = (pod: object): boolean => JSON.stringify(pod).includes(`--hook-mode=${mode}`);
    while (!(await platform.cluster.list(pods, scope)).items.every(hasMode)) {
      await sleep(500);
    }
  }

  /** The network binding of each replica. */
  async function listBindings(): Promise<readonly string[]> {
    const { items } = await platform.cluster.list(kindOf("kubevirt.io/v1", "VirtualMachineInstance"));
    const interfaces = items.flatMap((vmi) => readObjects(vmi, "spec", "domain", "devices", "interfaces"));
    return interfaces.map((nic) => readText(nic, "binding", "name") ?? "bridge").sort();
  }

  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], log });
    const placement = { nodes: ["node-a", "node-b"] };
    witness = await ClusterWitness.start(platform, { name: "web", kind: "busybox", address: "10.77.0.61", placement });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "a standby whose hook is a network binding takes over",
    async () => {
      const binding = { twinrun: { sidecarImage: hookImage, domainAttachmentType: "managedTap" } };
      const kubevirt = { kind: kindOf("kubevirt.io/v1", "KubeVirt"), namespace: kubevirtNamespace, name: "kubevirt" };
      await platform.cluster.patch(kubevirt, { spec: { configuration: { network: { binding } } } });
      await changeMode("NetworkBinding");
      expect(await listBindings()).toEqual(["bridge", "bridge"]);
      await injectFault("standby-vmi-deleted");
      expect(await listBindings()).toEqual(["bridge", "twinrun"]);
      await injectFault("switchover-requested");
      expect(await listBindings()).toEqual(["twinrun", "twinrun"]);
    },
    3 * faultMsMax,
  );

  test(
    "after the change back the guest keeps running, and a new standby gets the sidecar",
    async () => {
      await changeMode("Sidecar");
      await injectFault("switchover-requested");
      expect(await listBindings()).toEqual(["bridge", "twinrun"]);
    },
    2 * faultMsMax,
  );

  testNothingLost(() => witness);
});
