/**
 * Power operations on an adopted VM, through the plugin and through KubeVirt's API. Its grace period is the hour of a
 * Windows preference, so no stop here ends by running out of time.
 */
import { afterAll, afterEach, beforeAll, expect, test } from "@jest/globals";
import { mkdirSync, rmdirSync } from "node:fs";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { locationAnnotations } from "../../../src/api/requests.ts";
import { present } from "../../../src/lib/assert.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { queryGuest, sendGuestCommand } from "../../lab/guest-commands.ts";
import { findLauncher } from "../../lab/kubernetes/kubevirt/pod-processes.ts";
import { podPaths, type Vmi } from "../../lab/kubernetes/kubevirt/vmi.ts";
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
const vmiRef = { ...vmRef, kind: kindOf("kubevirt.io/v1", "VirtualMachineInstance") };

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

  /** Makes the QEMU of the VirtualMachine's next VMI exit at its start, until that is reported. KubeVirt retries in the same pod. */
  async function failNextStart(): Promise<void> {
    const readVmi = (): Promise<Vmi | undefined> => platform.cluster.read<Vmi & KubeObject>(vmiRef);
    const readPodUid = async (): Promise<string> => Object.keys((await readVmi())?.status?.activePods ?? {})[0] ?? "";
    const oldPodUid = await readPodUid();
    let podUid = "";
    await waitUntil("there is a new pod", async () => !["", oldPodUid].includes((podUid = await readPodUid())));
    await waitUntil("its launcher runs", () => Promise.resolve(findLauncher(podUid) !== undefined));
    // QEMU exits if it cannot create the socket of its second monitor.
    const socketPath = `/proc/${present(findLauncher(podUid), "a launcher").pid}/root${podPaths.private}/twinrun.qmp`;
    mkdirSync(socketPath);
    await waitFor(({ status }) => JSON.stringify(status?.conditions).includes("twinrun.qmp"));
    expect((await readVmi())?.status?.phase).toBe("Scheduled");
    rmdirSync(socketPath);
    await waitUntilProtected();
    expect(await readPodUid()).toBe(podUid);
  }

  beforeAll(async () => {
    platform = await sharePlatform({ log });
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
      await kubectl(platform, "label", "pod", "-n", tenantNamespace, ...pods, "twinrun.dev/allow-delete=true");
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
    "its standby refuses virtctl reset and unpause, and virtctl starts it at once after a change of roles",
    async () => {
      const vmiPath = `/apis/subresources.kubevirt.io/v1/namespaces/${tenantNamespace}/virtualmachineinstances/${name}`;
      const send = async (verb: string): Promise<string> =>
        JSON.stringify(await platform.lab.plane.admin.send("PUT", `${vmiPath}/${verb}`, { body: {} }));
      const switchTo = async (node: string): Promise<void> => {
        if ((await waitUntilProtected()).status?.primary?.node !== node) {
          await run("switchover");
        }
        await waitFor((vm) => isReady(vm) && vm.status?.primary?.node === node);
      };
      await switchTo("node-b");
      expect(await send("reset")).toContain("kubectl twinrun reset");
      expect(await send("unpause")).toContain("kubectl twinrun resume");
      await switchTo("node-a");
      await run("reset", "--yes");
      await expectBooted();
      expect(await get("vm", name, "--output=jsonpath={.spec.template.metadata.annotations}")).toContain(
        '"twinrun.dev/started-as":"primary"',
      );
      await virtctl("restart");
      await waitFor(({ status }) => status?.power !== undefined);
      await expectBooted();
      await Promise.all([failNextStart(), switchTo("node-b")]);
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
