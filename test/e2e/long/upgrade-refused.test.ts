/**
 * An installation of 0.5.0 with Leases and a replica in the shared namespace is refused, by the plugin and by Helm alone, and its
 * client notices nothing. test/kubernetes/upgrade.test.ts has the other refusals.
 */
import { afterAll, beforeAll, expect, jest } from "@jest/globals";
import { kubectl, runInstall } from "../kubectl.ts";
import { chart, type Platform, startPlatform, systemNamespace } from "../platform.ts";
import { provideEarlierRelease } from "../releases.ts";
import { createSteps } from "../steps.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

jest.setTimeout(faultMsMax);

const vm = {
  name: "web",
  kind: "busybox",
  address: "10.77.0.61",
  placement: { nodes: ["node-a", "node-b"] },
  detectionTimeoutMs: 5_000,
} as const;
const values = {
  quorum: { store: "lease" },
  guests: { namespace: "twinrun-guests", move: false, shareNewReplicas: true },
};
const BOTH_STEPS = /records in Leases.*set quorum.store=pair.*shared namespace: shop.web.*set guests.move=true/s;

let platform: Platform;
let witness: ClusterWitness;
let before: string;

const step = createSteps(async () => {
  log(await kubectl(platform, "get", "pods,protectedvms", "--all-namespaces", "--output=wide"));
});

/** An upgrade changes the generation of each. */
const listWorkloads = (): Promise<string> =>
  kubectl(
    platform,
    ...["get", "deployments,daemonsets,statefulsets", "--namespace", systemNamespace],
    "--output=custom-columns=NAME:.metadata.name,GENERATION:.metadata.generation",
  );

describeOnCluster(import.meta.filename)("an upgrade of 0.5.0 with Leases and a shared replica", () => {
  beforeAll(async () => {
    const releases = [await provideEarlierRelease("0.5.0", log)];
    platform = await startPlatform({ kinds: [vm.kind], releases, values, log });
  }, setUpMsMax);

  afterAll(async () => (platform as Platform | undefined)?.stop());

  step("before it, the VM is protected with its standby in the shared namespace", async () => {
    witness = await ClusterWitness.start(platform, vm);
    expect((await platform.waitUntilReady(vm.name)).status?.standby?.vmi.namespace).toBe("twinrun-guests");
    before = await listWorkloads();
  });

  step("install names both steps", async () => {
    expect(await runInstall(platform, "--yes")).toEqual({ status: 3, output: expect.stringMatching(BOTH_STEPS) });
  });

  step("Helm alone shows them too, although its values have neither", async () => {
    await expect(platform.helm(["upgrade", "twinrun", chart, "--reset-values"])).rejects.toThrow(BOTH_STEPS);
  });

  step("no workload has changed, and the VM is still protected", async () => {
    expect(await listWorkloads()).toBe(before);
    await platform.waitUntilReady(vm.name);
    await witness.waitForReplies();
  });

  testNothingLost(() => witness);
});
