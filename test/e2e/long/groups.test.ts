/**
 * A failover group of two guests on a cluster, each with a client that never reconnects. They start in order, end up on
 * the same node after a fault of either, and lose nothing when their node fails.
 */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { present } from "../../../src/lib/assert.ts";
import { buildProtectedGuest } from "../guest-manifests.ts";
import { isReady, type Platform, sharePlatform, systemNamespace } from "../platform.ts";
import { qemuOf } from "../side-files.ts";
import { cyclePower, vmis } from "../cluster-faults.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax, testNothingLost, ClusterWitness } from "../witness.ts";

const group = "shop";
const placement = { nodes: ["node-a", "node-b"] };
/** Only injected faults may move them, however busy the host is. */
const detectionTimeoutMs = 5_000;
const guestOptions = [
  { name: "web", kind: "busybox", address: "10.77.0.71", placement, group, order: 1, detectionTimeoutMs },
  { name: "db", kind: "busybox", address: "10.77.0.70", placement, group, detectionTimeoutMs },
] as const;
const names = guestOptions.map(({ name }) => name);

type Pair = KubeObject & { readonly spec: { readonly sides: readonly { readonly node: string }[] } };

describeOnCluster(import.meta.filename)("a group of guests on a cluster", () => {
  let platform: Platform;
  let witnesses: readonly ClusterWitness[];

  beforeAll(async () => {
    platform = await sharePlatform({ log });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, faultMsMax);

  /** Waits until all are protected. The error shows the last status of one of them. */
  async function waitUntilTogether(node: string): Promise<void> {
    for (const name of names) {
      await platform.waitForProtectedVm(
        name,
        (vm) => isReady(vm) && vm.status?.primary?.node === node && vm.status.group?.node === node,
        faultMsMax / 2,
      );
    }
    log(`both run on ${node}, protected`);
  }

  async function expectReplies(): Promise<void> {
    await Promise.all(witnesses.map((witness) => witness.waitForReplies()));
  }

  /** Affects only this guest on this node. */
  async function killQemu(name: string, node: string): Promise<void> {
    const guest = present((await platform.readProtectedVm(name))?.status?.guest, "the guest's name");
    process.kill(qemuOf(guest, node), "SIGKILL");
    log(`QEMU of ${name} on ${node} is killed`);
  }

  test(
    "they are placed together, and the second one starts when the first one runs",
    async () => {
      for (const options of guestOptions) {
        await platform.apply(buildProtectedGuest(options)); // The dependent guest is applied first.
      }
      await waitUntilTogether("node-a");
      const { items } = await platform.cluster.list(vmis);
      const startedAs = (name: string): string =>
        present(
          items.find(
            ({ metadata }) =>
              metadata.annotations?.["twinrun.dev/started-as"] === "primary" && metadata.name.startsWith(`${name}-`),
          ),
          `an instance of ${name}`,
        ).metadata.creationTimestamp ?? "";
      expect(startedAs("web") > startedAs("db")).toBe(true);
      const pairs = await platform.cluster.list<Pair>(kindOf("twinrun.dev/v1alpha1", "GuestPair"), {
        namespace: systemNamespace,
      });
      expect(pairs.items.map(({ spec }) => spec.sides.map(({ node }) => node).sort())).toEqual([
        ["node-a", "node-b"],
        ["node-a", "node-b"],
      ]);
      witnesses = await Promise.all(guestOptions.map((options) => ClusterWitness.watch(platform, options)));
    },
    faultMsMax,
  );

  test(
    "QEMU of one is killed: it is taken over, and the other one follows it live",
    async () => {
      await killQemu("db", "node-a");
      await waitUntilTogether("node-b");
      await expectReplies();
      const [web, db] = await Promise.all(names.map((name) => platform.readProtectedVm(name)));
      expect(db?.status?.lastFailover).toBeDefined();
      expect(web?.status?.lastFailover).toBeUndefined(); // It was handed over.
    },
    faultMsMax,
  );

  test(
    "their node loses power: both fail over together",
    async () => {
      await cyclePower(platform, "node-b");
      await waitUntilTogether("node-a");
      await expectReplies();
    },
    faultMsMax,
  );

  describe.each(names)("%s", (name) => {
    testNothingLost(() => present(witnesses[names.indexOf(name)], "a witness"));
  });
});
