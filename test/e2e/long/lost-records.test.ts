/** The quorum loses its records under a running VM, and they are rebuilt as docs/troubleshooting/symptoms.md describes. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { coreFaults } from "../cluster-faults.ts";
import { deleteQuorumRecords, listQuorumRecords } from "../etcd-member.ts";
import { twinrun } from "../kubectl.ts";
import { type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const name = "web";

describeOnCluster(import.meta.filename)("when the quorum has lost its records,", () => {
  let platform: Platform;
  let witness: ClusterWitness;

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    const placement = { nodes: ["node-a", "node-b"] };
    witness = await ClusterWitness.start(platform, { name, kind: "busybox", address: "10.77.0.61", placement });
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  test(
    "an override rebuilds that of a running VM, which fails over again afterwards",
    async () => {
      const { primary } = await witness.readContext();
      await deleteQuorumRecords(platform);
      await platform.waitForProtectedVm(
        name,
        ({ status }) => status?.conditions?.some(({ reason }) => reason === "GenerationConflict") === true,
      );
      await witness.waitForReplies();
      const flags = ["--force-owner", primary, "--reason", "quorum lost", "--i-know-the-other-side-is-down", "--yes"];
      await twinrun(platform, "failover", name, "-n", tenantNamespace, ...flags);
      await witness.injectAndRecover(present(coreFaults[0], "a fault"));
      expect(await listQuorumRecords(platform)).toEqual([expect.stringContaining(name)]);
    },
    faultMsMax,
  );

  testNothingLost(() => witness);
});
