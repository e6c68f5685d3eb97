/**
 * Planned maintenance on a cluster, with a client that never reconnects. Each node of a guest in turn is drained with
 * `kubectl twinrun maintenance`, powered off and returned to service. Then KubeVirt's launchers and Twinrun's agents
 * are replaced.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { shutDownNode } from "../../lab/host-shutdown.ts";
import { setTimeout as sleep } from "node:timers/promises";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { launcherTagOf } from "../../lab/kubernetes/kubevirt/launcher-image.ts";
import { spawnTwinrun } from "../kubectl.ts";
import { isReady, type Platform, sharePlatform } from "../platform.ts";
import { rollAgents, vmis } from "../cluster-faults.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost, ClusterWitness } from "../witness.ts";

const guest = "counter";
const address = "10.77.0.66";

type CommandResult = { readonly status: number | null; readonly out: string; readonly stderr: string };

/** Runs `kubectl twinrun maintenance NODE STEP` without a confirmation prompt. */
function maintenance(platform: Platform, node: string, step: string): Promise<CommandResult> {
  const args = ["maintenance", node, step, ...(step === "begin" ? ["--yes", "--reason", "a test"] : [])];
  const child = spawnTwinrun(platform, args);
  let [out, stderr] = ["", ""];
  child.stdout.setEncoding("utf8").on("data", (text: string) => (out += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  return new Promise((resolve) => {
    child.once("close", (status) => {
      log(`maintenance ${node} ${step}: ${status ?? "killed"}\n${stderr}${out}`);
      resolve({ status, out, stderr });
    });
  });
}

describeOnCluster(import.meta.filename)("planned work on a cluster", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    const placement = { nodes: ["node-a", "node-b"] };
    witness = await ClusterWitness.start(platform, { name: guest, kind: "busybox", address, placement });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.setKubevirtRelease(launcherTagOf("10.0", "plain"));
    await platform.stop();
  }, faultMsMax);

  async function listOwnVmis(): Promise<readonly KubeObject[]> {
    return (await platform.cluster.list(vmis)).items;
  }

  test.each(["the node that runs the guest", "then the other one, where it runs now"])(
    "%s is drained, powered off, and returned to service",
    async () => {
      const { primary, standby } = await witness.readContext();
      expect(await maintenance(platform, primary, "begin")).toMatchObject({
        status: 0,
        out: expect.stringContaining(`shop/${guest}`),
      });
      expect((await platform.readProtectedVm(guest))?.status?.primary?.node).toBe(standby);
      const refused = await maintenance(platform, standby, "begin");
      expect(refused).toMatchObject({ status: 3, stderr: expect.stringContaining(`maintenance ${primary} end`) });
      await shutDownNode(platform.lab, primary);
      await witness.waitForReplies();
      const statusResult = await maintenance(platform, primary, "status");
      expect(statusResult.out).toMatch(
        new RegExp(`^shop/${guest} +standby +${standby} +${standby} +no +nothing$`, "m"),
      );
      await platform.lab.powerOn(primary);
      expect(await maintenance(platform, primary, "end")).toMatchObject({ status: 0 });
      await platform.waitUntilReady(guest);
      await witness.waitForReplies();
    },
    faultMsMax,
  );

  test(
    "both its launchers are outdated: its VMIs are recreated, with a switchover",
    async () => {
      const { primary } = await witness.readContext();
      const before = await listOwnVmis();
      await platform.setKubevirtRelease(launcherTagOf("10.0", "v3"));
      const old = new Set(before.map(({ metadata }) => metadata.uid));
      while ((await listOwnVmis()).some(({ metadata }) => old.has(metadata.uid))) {
        await sleep(500);
      }
      const { status } = await platform.waitUntilReady(guest, faultMsMax / 2);
      expect(status?.primary?.node).not.toBe(primary);
      expect(await listOwnVmis()).toHaveLength(2);
      await witness.waitForReplies();
    },
    faultMsMax,
  );

  test(
    "agents are replaced one after the other, each only while the guest is protected",
    async () => {
      const wasProtected = await rollAgents(platform, async () => {
        const vm = await platform.readProtectedVm(guest);
        return vm !== undefined && isReady(vm);
      });
      expect(wasProtected).toEqual([true, true, true]);
      await platform.waitUntilReady(guest, faultMsMax / 2);
      await witness.waitForReplies();
    },
    faultMsMax,
  );

  testNothingLost(() => witness);
});
