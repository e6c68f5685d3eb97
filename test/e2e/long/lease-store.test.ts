/** The quorum's records in Leases of the API server: a failover needs that server, and waits for it. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { collectOutput } from "../../lab/command-output.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { type Platform, sharePlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { coreFaults } from "../cluster-faults.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost, ClusterWitness } from "../witness.ts";

const root = join(import.meta.dirname, "../../..");
const address = "10.77.0.61";

describeOnCluster(import.meta.filename)("on a cluster whose quorum has its records in Leases", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  beforeAll(async () => {
    platform = await sharePlatform({ store: "lease", log });
    const placement = { nodes: ["node-a", "node-b"] };
    witness = await ClusterWitness.start(platform, { name: "leased", kind: "busybox", address, placement });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "without the API server a failover waits: the guest is silent until it is back, and then resumes",
    async () => {
      const { primary, standby } = await witness.readContext();
      await platform.lab.stopApiServer();
      await witness.waitForReplies();
      await platform.lab.powerOff(primary);
      await witness.waitForSilence(15_000);
      await platform.lab.startApiServer();
      await witness.waitForReplies();
      log(`the API server is back: ${standby} runs the guest`);
      await platform.lab.powerOn(primary);
      await platform.waitForProtectedVm("leased", ({ status }) => status?.primary?.node === standby);
      expect((await witness.readContext()).primary).toBe(standby);
    },
    faultMsMax,
  );

  test("doctor explains the consequences of this store", async () => {
    const doctor = [process.execPath, "src/main/kubectl-twinrun.ts", "doctor"];
    // Any problem in the lab makes it fail, so only its output is checked.
    const args = ["-c", '"$@" || true', "sh", ...doctor, "--kubeconfig", platform.lab.kubeconfigPath];
    const child = spawn("sh", args, { cwd: root, stdio: ["ignore", "pipe", "pipe"] });
    expect(await collectOutput(child, doctor, "here")).toMatch(/WARN +QuorumStore:/);
  });

  test("the record of a protected guest is not deleted by hand", async () => {
    const leases = kindOf("coordination.k8s.io/v1", "Lease");
    const scope = { namespace: systemNamespace, labelSelector: "twinrun.dev/guest" };
    const [record] = (await platform.cluster.list(leases, scope)).items;
    const name = record?.metadata.name ?? "";
    const output = await kubectl(platform, "--namespace", systemNamespace, "delete", "lease", name).catch(String);
    expect(output).toContain("twinrun-guest-records");
  });

  test(
    "the steps of docs/troubleshooting/symptoms.md replace the records under a running VM, which fails over again afterwards",
    async () => {
      const { primary } = await witness.readContext();
      const operator = `system:serviceaccount:${systemNamespace}:twinrun-operator`;
      await kubectl(platform, "-n", systemNamespace, "delete", "leases", "-l", "twinrun.dev/guest", "--as", operator);
      await platform.waitForProtectedVm(
        "leased",
        ({ status }) => status?.conditions?.some(({ reason }) => reason === "GenerationConflict") === true,
      );
      await witness.waitForReplies();
      const flags = ["--force-owner", primary, "--reason", "quorum lost", "--i-know-the-other-side-is-down", "--yes"];
      await twinrun(platform, "failover", "leased", "-n", tenantNamespace, ...flags);
      await witness.injectAndRecover(present(coreFaults[0], "a fault"));
    },
    faultMsMax,
  );

  testNothingLost(() => witness);
});
