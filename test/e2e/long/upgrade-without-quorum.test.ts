/** A default installation of 0.5.0 has no quorum, because its etcd exits. `kubectl twinrun install` alone repairs it. */
import { afterAll, beforeAll, expect, jest } from "@jest/globals";
import { readEtcdImage } from "../../../config/release/pins.ts";
import { readVersion } from "../../../config/release/version.ts";
import { provideTwinrunImages } from "../../lab/kubernetes/images.ts";
import { provideEtcdImage } from "../../lab/kubernetes/program-image.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { kubectl, runInstall } from "../kubectl.ts";
import { isReady, type Platform, startPlatform, systemNamespace } from "../platform.ts";
import { provideEarlierRelease } from "../releases.ts";
import { isRenewed, waitForRollout } from "../rollout.ts";
import { createSteps } from "../steps.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

jest.setTimeout(faultMsMax);

const vm = { name: "web", kind: "busybox", address: "10.77.0.61", placement: { nodes: ["node-a", "node-b"] } } as const;

let platform: Platform;
let witness: ClusterWitness;

const step = createSteps(async () => {
  log(await kubectl(platform, "get", "pods,protectedvms", "--all-namespaces", "--output=wide"));
});

describeOnCluster(import.meta.filename)("an upgrade of a default installation of 0.5.0", () => {
  beforeAll(async () => {
    const earlier = await provideEarlierRelease("0.5.0", log);
    const images = [...(await provideTwinrunImages(log)), await provideEtcdImage(log, readEtcdImage(earlier.chart))];
    const installChart = async (started: Platform): Promise<void> => {
      await started.helm(["install", "twinrun", earlier.chart, "--create-namespace"], {
        compatibilityVersion: "0.5.0",
      });
    };
    platform = await startPlatform({ kinds: [vm.kind], images, releases: [earlier], installChart, log });
  }, setUpMsMax);

  afterAll(async () => (platform as Platform | undefined)?.stop());

  step("before it, all three members crash, and a VM is not protected", async () => {
    for (const pod of [0, 1, 2].map((index) => `twinrun-etcd-${index}-0`)) {
      const readLog = (): Promise<string> => kubectl(platform, "logs", pod, "--previous", "-n", systemNamespace);
      await waitUntil(`${pod} has exited`, async () => (await readLog()).includes("at the same time"));
    }
    await waitUntil("the operator admits a VM", () => platform.apply(buildProtectedGuest(vm)));
    expect(isReady(await platform.waitForProtectedVm(vm.name, ({ status }) => status?.guest !== undefined))).toBe(
      false,
    );
  });

  step("the command replaces every pod, and the VM becomes protected", async () => {
    expect(await runInstall(platform, "--yes")).toMatchObject({ status: 0 });
    await waitForRollout(platform, ({ metadata }) => metadata.labels?.["app.kubernetes.io/version"] === readVersion());
    log("every pod is new");
    await platform.waitForProtectedVm(vm.name, (state) => isReady(state) && isRenewed(state), faultMsMax / 2);
    witness = await ClusterWitness.watch(platform, vm);
  });

  step("the VM survives a power loss", async () => {
    await witness.injectAndRecover({
      what: "the primary's node loses power",
      ends: "elsewhere",
      inject: async ({ primary }) => {
        await platform.lab.powerOff(primary);
        await witness.waitForReplies();
        await platform.lab.powerOn(primary);
      },
    });
  });

  testNothingLost(() => witness);
});
