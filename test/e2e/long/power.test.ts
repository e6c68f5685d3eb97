/**
 * Power operations on an adopted VM, through the plugin and through KubeVirt's API. Its grace period is the hour of a
 * Windows preference, so no stop here ends by running out of time.
 */
import { afterAll, afterEach, beforeAll, expect, test } from "@jest/globals";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { locationAnnotations } from "../../../src/api/requests.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { queryGuest, sendGuestCommand } from "../../lab/guest-commands.ts";
import { guestPorts } from "../../lab/guests.ts";
import { buildMachine, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { isReady, type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { listDisks } from "../recovered-guest.ts";
import { waitUntil } from "../wait-until.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

/** With panic=0 a kernel panic is a hang. */
const guest = { name: "till", kind: "busybox", address: "10.77.0.61", graceSeconds: 3_600, role: "panic=0" } as const;
const { name } = guest;
const vmRef = { kind: kindOf("kubevirt.io/v1", "VirtualMachine"), namespace: tenantNamespace, name };

describeOnCluster(import.meta.filename)("power", () => {
  let platform: Platform;
  let acknowledgedCount = 0;

  const get = (...args: readonly string[]): Promise<string> => kubectl(platform, "get", "-n", tenantNamespace, ...args);
  const waitFor = (condition: (vm: ProtectedVm) => boolean): Promise<ProtectedVm> =>
    platform.waitForProtectedVm(name, condition);
  const waitUntilProtected = (): Promise<ProtectedVm> => waitFor((vm) => isReady(vm) && vm.status?.power === undefined);

  async function run(command: string, ...flags: readonly string[]): Promise<void> {
    log((await twinrun(platform, command, name, "-n", tenantNamespace, "--timeout=3m", ...flags)).trim());
  }

  async function virtctl(verb: string): Promise<void> {
    const path = `/apis/subresources.kubevirt.io/v1/namespaces/${tenantNamespace}/virtualmachines/${name}/${verb}`;
    expect((await platform.lab.plane.admin.send("PUT", path, { body: {} })).status).toBe(202);
    log(`virtctl ${verb}`);
  }

  async function expectBooted(): Promise<ProtectedVm> {
    const vm = await waitUntilProtected();
    expect(await queryGuest(platform.lab, guest, "devices", faultMsMax / 3)).toContain("vda");
    for (const disk of listDisks(vm)) {
      expect(findMissingInImage([disk], 0, acknowledgedCount)).toBeUndefined();
    }
    log("protected and booted");
    return vm;
  }

  beforeAll(async () => {
    platform = await sharePlatform({ store: "lease", log });
    await platform.apply(mergeJson(buildMachine(guest), { spec: { runStrategy: "Halted" } }) as unknown as KubeObject);
    await platform.apply(
      buildProtection({ name, placement: { nodes: ["node-a", "node-b"] }, detectionTimeoutMs: 10_000 }),
    );
    await waitUntilProtected();
  }, setUpMsMax);

  afterEach(async () => {
    log(await get("events", "--field-selector=involvedObject.kind=ProtectedVM,type=Warning"));
  }, faultMsMax);

  afterAll(async () => {
    await run("stop", "--force", "--yes").finally(() => platform.stop());
  }, faultMsMax);

  test(
    "a pause and a reapplied Halted cost no connection",
    async () => {
      const client = await ClusterWitness.watch(platform, guest);
      await platform.cluster.patch(vmRef, { spec: { runStrategy: "Halted" } });
      await run("pause");
      await client.waitForSilence(2_000);
      await run("resume");
      await client.waitForReplies(20);
      const { faults, acknowledged } = await client.stop();
      acknowledgedCount = acknowledged[0] ?? 0;
      expect(faults).toEqual([]);
      expect(acknowledgedCount).toBeGreaterThan(0);
      expect((await waitUntilProtected()).status?.term).toBe(1);
    },
    faultMsMax,
  );

  test(
    "a hung guest OS is reset in its pods",
    async () => {
      const readInstances = (): Promise<string> => get("vmi", "--output=jsonpath={.items[*].metadata.uid}");
      const before = await readInstances();
      await sendGuestCommand(platform.lab, guest, "panic");
      await expect(
        platform.lab.execute("c", [
          "timeout",
          "5",
          "bash",
          "-c",
          `true <>/dev/tcp/${guest.address}/${guestPorts.echo}`,
        ]),
      ).rejects.toThrow();
      await run("reset", "--yes");
      await expectBooted();
      expect(await readInstances()).toBe(before);
    },
    faultMsMax,
  );

  test(
    "virtctl stops and starts it without a failover",
    async () => {
      await virtctl("stop");
      await waitFor(({ status }) => status?.power?.phase === "Stopped");
      await virtctl("start");
      expect((await expectBooted()).status?.term).toBe(1);
    },
    faultMsMax,
  );

  test(
    "a deleted pod causes a failover, and virtctl restarts the VM on its second replica",
    async () => {
      const client = await ClusterWitness.watch(platform, guest, { firstConnection: 4 });
      const pods = ["--selector=twinrun.dev/guest", "--field-selector=spec.nodeName=node-a"];
      await kubectl(platform, "delete", "pod", "-n", tenantNamespace, ...pods, "--wait=false");
      await waitFor((vm) => isReady(vm) && vm.status?.primary?.node === "node-b");
      await client.expectNothingLost();
      await waitUntil("the VirtualMachine names the new node", async () => {
        return (await platform.cluster.read(vmRef))?.metadata.annotations?.[locationAnnotations.node] === "node-b";
      });
      await virtctl("restart");
      await waitFor(({ status }) => status?.power !== undefined);
      expect((await expectBooted()).status).toMatchObject({ term: 2, primary: { node: "node-b" } });
    },
    faultMsMax,
  );

  test(
    "a forced stop ends the shutdown of a hung VM whose standby's node is off",
    async () => {
      await platform.lab.powerOff("node-a");
      await waitFor((vm) => !isReady(vm));
      await sendGuestCommand(platform.lab, guest, "panic");
      await run("stop", "--yes", "--no-wait");
      await waitFor(({ status }) => status?.power?.gracePeriodSeconds === guest.graceSeconds);
      await run("stop", "--yes", "--force");
      await platform.lab.powerOn("node-a");
      await run("start");
      await expectBooted();
    },
    faultMsMax,
  );
});
