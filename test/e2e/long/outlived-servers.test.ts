/** An adopted VirtualMachine leaves both of its servers and then its storage class, while one client stays connected. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { isTrue } from "../../../src/api/conditions.ts";
import { type Json, mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { otherStorageClass } from "../../lab/kubernetes/storage.ts";
import { destroyServer } from "../destroy-server.ts";
import { findEtcdMember, replaceEtcdMember } from "../etcd-member.ts";
import { buildMachine, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { isReady, type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost } from "../witness.ts";

const guest = { name: "web", kind: "busybox", address: "10.77.0.72" } as const;
const inTenant = ["--namespace", tenantNamespace];

describeOnCluster(import.meta.filename)("an adopted VM", () => {
  let platform: Platform;
  let witness: ClusterWitness;
  let lostMember: number;

  // The cluster is not shared, because deleted nodes cannot be reset.
  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox"], log });
    await platform.apply(mergeJson(buildMachine(guest), { spec: { runStrategy: "Halted" } }) as KubeObject);
    const placement = { nodes: ["node-a", "node-b"] };
    await platform.apply(buildProtection({ name: guest.name, placement, detectionTimeoutMs: 10_000 }));
    await platform.waitUntilReady(guest.name, faultMsMax);
    witness = await ClusterWitness.watch(platform, guest);
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  async function removeServer(node: string): Promise<void> {
    await destroyServer(platform, node);
    await kubectl(platform, "delete", "node", node);
  }

  /** Returns the nodes of the replicas once they match the edited spec. */
  async function editSpec(spec: Json): Promise<readonly (string | undefined)[]> {
    await kubectl(
      platform,
      "patch",
      "pvm",
      guest.name,
      ...inTenant,
      "--type=merge",
      "--patch",
      JSON.stringify({ spec }),
    );
    const { status } = await platform.waitForProtectedVm(
      guest.name,
      (vm) =>
        vm.status?.observedGeneration === vm.metadata.generation &&
        isReady(vm) &&
        isTrue(vm.status?.conditions, "PlacementMet"),
      faultMsMax,
    );
    await witness.waitForReplies();
    return [status?.primary?.node, status?.standby?.node];
  }

  const listClaims = async (): Promise<string> =>
    kubectl(
      platform,
      "get",
      "pvc",
      ...inTenant,
      "--no-headers",
      "--output=custom-columns=:.metadata.name,:.spec.storageClassName",
    );

  test(
    "is protected on a spare node after its first server has lost power for good",
    async () => {
      lostMember = await findEtcdMember(platform, "node-a");
      await removeServer("node-a");
      await witness.waitForReplies();
      expect(await editSpec({ placement: { nodes: ["node-b", "node-c"] } })).toEqual(["node-b", "node-c"]);
    },
    2 * faultMsMax,
  );

  test(
    "leaves its second server, which runs it, for a new one",
    async () => {
      await platform.lab.powerOn("node-a");
      // The quorum needs this member when the second server goes.
      await replaceEtcdMember(platform, lostMember);
      await platform.waitForPods(log);
      expect(await editSpec({ placement: { nodes: ["node-c", "node-a"] } })).toEqual(["node-c", "node-a"]);
      await waitUntil(
        "its volume on node-b is deleted",
        async () => (await listClaims()).trim().split("\n").length === 3,
      );
      await removeServer("node-b");
      await witness.waitForReplies();
    },
    2 * faultMsMax,
  );

  test(
    "changes its storage class, and both replicas are equal",
    async () => {
      await platform.lab.storage.addClass(otherStorageClass);
      const storage = { storageClassName: otherStorageClass };
      expect(await editSpec({ storage: { first: storage, second: storage } })).toEqual(["node-a", "node-c"]);
      await waitUntil("only the user's own claim is left in the old class", async () =>
        (await listClaims())
          .trim()
          .split("\n")
          .every((line) => line.startsWith("web-disk ") || line.endsWith(otherStorageClass)),
      );
      expect(await twinrun(platform, "verify", guest.name, ...inTenant)).toContain("equal: ");
    },
    2 * faultMsMax,
  );

  test(
    "is released with its current disk",
    async () => {
      await twinrun(platform, "unprotect", guest.name, ...inTenant, "--yes", "--timeout", "10m");
      const claim = await kubectl(
        platform,
        "get",
        "vm",
        guest.name,
        ...inTenant,
        "--output=jsonpath={..volumes[0].dataVolume.name}",
      );
      expect(await listClaims()).toMatch(new RegExp(`^${claim} +${otherStorageClass}$`, "m"));
      await witness.waitForReplies();
    },
    2 * faultMsMax,
  );

  testNothingLost(() => witness);
});
