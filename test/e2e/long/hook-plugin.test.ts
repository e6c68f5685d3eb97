/** hook.mode goes through all its values under a guest that runs: each new instance gets the hook of the mode, and takes over. */
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { GUEST_LABEL } from "../../../src/api/vmi-contract.ts";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { present } from "../../../src/lib/assert.ts";
import { readObjects, readText } from "../../../src/lib/json-merge.ts";
import { hookImage } from "../../lab/kubernetes/images.ts";
import { chartValues, kubevirtNamespace, type Platform, startPlatform, systemNamespace } from "../platform.ts";
import { component, coreFaults } from "../cluster-faults.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const pods = kindOf("v1", "Pod");

describeOnCluster(import.meta.filename)("the hook as a Plugin of KubeVirt", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  async function injectFault(id: string): Promise<void> {
    const fault = coreFaults.find(({ what }) => what.startsWith(`[${id}]`));
    await witness.injectAndRecover(present(fault, id));
  }

  /** Resolves when no operator of the earlier mode is left. */
  async function changeMode(mode: string): Promise<void> {
    await platform.installChart({ ...chartValues("lease"), hook: { mode } }, log);
    const scope = { namespace: systemNamespace, labelSelector: component("operator") };
    const hasMode = (pod: object): boolean => JSON.stringify(pod).includes(`--hook-mode=${mode}`);
    while (!(await platform.cluster.list(pods, scope)).items.every(hasMode)) {
      await sleep(500);
    }
  }

  /** The names of the hooks' containers in the launcher pods that run. */
  async function listHooks(): Promise<readonly string[]> {
    const scope = { labelSelector: `${GUEST_LABEL},kubevirt.io=virt-launcher`, fieldSelector: "status.phase=Running" };
    return (await platform.cluster.list(pods, scope)).items
      .filter(({ metadata }) => metadata.deletionTimestamp === undefined)
      .flatMap((pod) => [...readObjects(pod, "spec", "initContainers"), ...readObjects(pod, "spec", "containers")])
      .map((container) => readText(container, "name") ?? "")
      .filter((name) => name.includes("hook"))
      .sort();
  }

  beforeAll(async () => {
    platform = await startPlatform({ store: "lease", kinds: ["busybox"], hasPlugins: true, log });
    const placement = { nodes: ["node-a", "node-b"] };
    witness = await ClusterWitness.start(platform, { name: "web", kind: "busybox", address: "10.77.0.61", placement });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "after the change the instances that run keep their sidecar, and a new standby gets the Plugin",
    async () => {
      await changeMode("Plugin");
      expect(await listHooks()).toEqual(["hook-sidecar-0", "hook-sidecar-0"]);
      await injectFault("standby-vmi-deleted");
      expect(await listHooks()).toEqual(["hook-sidecar-0", "twinrun-hook"]);
    },
    2 * faultMsMax,
  );

  test(
    "that standby takes over, and then both sides have the Plugin",
    async () => {
      await injectFault("power-loss-primary");
      expect(await listHooks()).toEqual(["twinrun-hook", "twinrun-hook"]);
    },
    faultMsMax,
  );

  test(
    "after the change back the guest keeps running, and a new standby gets the sidecar",
    async () => {
      await changeMode("Sidecar");
      await injectFault("switchover-requested");
      expect(await listHooks()).toEqual(["hook-sidecar-0", "twinrun-hook"]);
    },
    2 * faultMsMax,
  );

  test(
    "a standby whose hook is a network binding takes over",
    async () => {
      const binding = { twinrun: { sidecarImage: hookImage, domainAttachmentType: "managedTap" } };
      const kubevirt = { kind: kindOf("kubevirt.io/v1", "KubeVirt"), namespace: kubevirtNamespace, name: "kubevirt" };
      await platform.cluster.patch(kubevirt, { spec: { configuration: { network: { binding } } } });
      await changeMode("NetworkBinding");
      await injectFault("standby-vmi-deleted");
      await injectFault("switchover-requested");
      const { items } = await platform.cluster.list(kindOf("kubevirt.io/v1", "VirtualMachineInstance"));
      const interfaces = items.flatMap((vmi) => readObjects(vmi, "spec", "domain", "devices", "interfaces"));
      expect(interfaces.map((nic) => readText(nic, "binding", "name"))).toEqual(["twinrun", "twinrun"]);
    },
    3 * faultMsMax,
  );

  testNothingLost(() => witness);
});
