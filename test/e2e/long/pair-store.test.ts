/** A client of two servers survives the replacement of the pair store's pods and the loss of the control plane. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { callPairControl } from "../../../src/replication/quorum/pair/pair-control.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { NodeProcess, rootOfNode } from "../node-processes.ts";
import { type Platform, startPlatform, systemNamespace, tenantNamespace } from "../platform.ts";
import { twoServers, withoutWitness } from "../two-servers.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const name = "paired";
const directory = "/var/lib/twinrun-pair";

describeOnCluster(import.meta.filename)("two servers with the pair store", () => {
  let platform: Platform;
  let client: ClusterWitness;

  const inSystem = (...command: string[]): Promise<string> => kubectl(platform, "-n", systemNamespace, ...command);

  async function waitForReason(type: string, reason: string): Promise<void> {
    await platform.waitForProtectedVm(
      name,
      ({ status }) => status?.conditions?.some((each) => each.type === type && each.reason === reason) === true,
      faultMsMax / 2,
    );
    log(`${type}: ${reason}`);
  }

  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], topology: twoServers, values: withoutWitness, log });
    const placement = { nodes: [...twoServers.nodes] };
    client = await ClusterWitness.start(platform, { name, kind: "busybox", address: "10.77.0.61", placement });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  test(
    "doctor says what the pair survives, and helm test passes",
    async () => {
      await waitForReason("StoreRedundant", "Redundant");
      // Any problem in the lab makes doctor fail, so only its output is checked.
      expect(await twinrun(platform, "doctor").catch(String)).toMatch(
        /QuorumStore: The pair survives the loss of either/,
      );
      await platform.helm(["test", "twinrun"]);
    },
    faultMsMax,
  );

  test(
    "the VM is protected again after both pods are replaced",
    async () => {
      await inSystem("rollout", "restart", "daemonset/twinrun-quorum");
      await inSystem("rollout", "status", "daemonset/twinrun-quorum");
      const status = ["node", "src/main/pair.ts", "status", "--directory", directory];
      expect(await inSystem("exec", "daemonset/twinrun-quorum", "--", ...status)).toContain('"isPeerConnected": true');
      await waitForReason("Ready", "Protected");
    },
    faultMsMax,
  );

  test(
    "the VM fails over when the control plane's node loses power, and the store restarts without the API server",
    async () => {
      const { lab } = platform;
      if ((await client.readContext()).primary !== "node-a") {
        await twinrun(platform, "switchover", name, "--to", "node-a", "--namespace", tenantNamespace);
      }
      expect(await client.readContext()).toMatchObject({ primary: twoServers.controlPlaneNode });
      await lab.powerOff("node-a");
      await client.waitForReplies();
      const listStores = (): NodeProcess[] => NodeProcess.list(lab, "node-b", /^--store=pair:/);
      const store = present(listStores()[0], "the store's process");
      await store.signal("KILL");
      await waitUntil("the process has ended", () => store.state === "ended");
      const report = await waitUntil("the store has restarted", () =>
        callPairControl(`${rootOfNode(lab, "node-b")}${directory}`, { tag: "status" }),
      );
      expect(report).toMatchObject({ standing: "Sole", leader: "node-b" });
      await lab.powerOn("node-a");
      await platform.waitForProtectedVm(name, ({ status }) => status?.primary?.node === "node-b", faultMsMax / 2);
      await waitForReason("Ready", "Protected");
    },
    faultMsMax,
  );

  testNothingLost(() => client);
});
