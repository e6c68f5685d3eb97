/**
 * A KubeVirt upgrade that changes both the device layout and the QEMU version, and then a downgrade that the VMs cannot follow.
 * Each VM has a client that never reconnects, and whose replies depend on the VM's memory, so a reboot cannot go unnoticed.
 */
import { afterAll, afterEach, beforeAll, expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { present } from "../../../src/lib/assert.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { launcherNameOf, launcherTagOf } from "../../lab/kubernetes/kubevirt/launcher-image.ts";
import type { Vmi } from "../../lab/kubernetes/kubevirt/vmi.ts";
import { vmis } from "../cluster-faults.ts";
import { buildMachine, buildProtectedGuest, buildProtection } from "../guest-manifests.ts";
import { kubectl } from "../kubectl.ts";
import { isReady, type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { savePodLogs } from "../pod-logs.ts";
import { qemuOf } from "../side-files.ts";
import { ClusterWitness, describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const older = launcherTagOf("7.2", "v2");
const newer = launcherTagOf("10.0", "v3-hotplug-off");

/** Detection time is not tested here, and a busy host must not cause a false fault. */
const common = { kind: "busybox", detectionTimeoutMs: 20_000, placement: { nodes: ["node-a", "node-b"] } } as const;
const template = { ...common, name: "web", address: "10.77.0.61" } as const;
const adopted = { ...common, name: "till", address: "10.77.0.62", mode: "HighAvailability" } as const;
/** Starts after the upgrade, so it has a machine type that the older QEMU lacks. */
const late = { ...common, name: "late", address: "10.77.0.63" } as const;

const renewalMsMax = 900_000;
const client = { thinkMs: 250 };

const formatStatus = ({ status }: ProtectedVm): string =>
  [
    `primary ${status?.primary?.node ?? "none"}, standby ${status?.standby?.node ?? "none"}`,
    ...(status?.conditions ?? [])
      .filter(({ type, message }) => type === "Ready" || /launcher|QEMU|restart/i.test(message))
      .map(({ type, status: value, reason, message }) => `${type}=${value} ${reason}: ${message}`),
  ].join("\n    ");

const namesRestart = ({ status }: ProtectedVm): boolean =>
  (status?.conditions ?? []).some(
    ({ reason, message }) => reason === "RenewalBlocked" && message.includes("kubectl twinrun restart"),
  );

describeOnCluster(import.meta.filename)("a change of KubeVirt's release", () => {
  let platform: Platform;
  const witnesses = new Map<string, ClusterWitness>();
  const lastLogged = new Map<string, string>();

  beforeAll(async () => {
    platform = await startPlatform({ kinds: [common.kind], hasOlderLauncher: true, log });
    await platform.setKubevirtRelease(older);
    await platform.apply(buildProtectedGuest(template));
    await platform.apply(mergeJson(buildMachine(adopted), { spec: { runStrategy: "Halted" } }) as KubeObject);
    await platform.apply(buildProtection(adopted));
    await Promise.all([template, adopted].map(startClient));
  }, setUpMsMax);

  afterEach(async () => {
    log(
      await kubectl(
        platform,
        "get",
        "events",
        "-n",
        tenantNamespace,
        "--field-selector=involvedObject.kind=ProtectedVM",
      ),
    );
  }, faultMsMax);

  afterAll(async () => {
    log(`the logs of the pods are in ${savePodLogs(platform, "kubevirt-upgrade")}`);
    await platform.stop();
  }, faultMsMax);

  async function startClient(vm: { readonly name: string; readonly address: string }): Promise<void> {
    await waitForVms([vm.name], isReady);
    await platform.waitUntilReady(vm.name);
    witnesses.set(vm.name, await ClusterWitness.watch(platform, vm, client));
  }

  async function readVm(name: string): Promise<ProtectedVm> {
    const vm = present(await platform.readProtectedVm(name), `the ProtectedVM ${name}`);
    const text = formatStatus(vm);
    if (lastLogged.get(name) !== text) {
      lastLogged.set(name, text);
      log(`${name}: ${text}`);
    }
    return vm;
  }

  /** Waits until all these VMs meet the condition at once. Fails as soon as any client sees a fault. */
  async function waitForVms(
    names: readonly string[],
    holds: (vm: ProtectedVm) => boolean | Promise<boolean>,
  ): Promise<void> {
    const deadlineMs = Date.now() + renewalMsMax;
    for (;;) {
      const results = await Promise.all(names.map(async (name) => holds(await readVm(name))));
      await Promise.all([...witnesses.values()].map((witness) => witness.waitForReplies(1)));
      if (results.every(Boolean)) {
        return;
      }
      if (Date.now() > deadlineMs) {
        throw new Error(`timed out: ${names.map((name) => `${name}: ${lastLogged.get(name) ?? ""}`).join("\n")}`);
      }
      await sleep(1_000);
    }
  }

  /** The VMIs of the primary and the standby. */
  function readVmis({ status }: ProtectedVm): Promise<(Vmi | undefined)[]> {
    return Promise.all(
      [status?.primary, status?.standby].map(async (side) =>
        side === undefined ? undefined : platform.cluster.read<Vmi & KubeObject>({ kind: vmis, ...side.vmi }),
      ),
    );
  }

  const isProtectedOn =
    (tag: string) =>
    async (vm: ProtectedVm): Promise<boolean> =>
      isReady(vm) &&
      (await readVmis(vm)).every((vmi) => vmi?.status?.["launcherContainerImageVersion"] === launcherNameOf(tag));

  /** What the arguments of the primary's QEMU say about the machine that the guest OS sees. */
  async function readMachine(name: string): Promise<object> {
    const { status } = await readVm(name);
    const args = readFileSync(`/proc/${qemuOf(status?.guest ?? "", status?.primary?.node ?? "")}/cmdline`, "utf8");
    return {
      type: /pc-q35-[0-9.]+/.exec(args)?.[0],
      diskBus: /"driver":"virtio-blk[^}]*"bus":"([^"]+)"/.exec(args)?.[1],
      hasLockedPorts: args.includes('"hotplug":false'),
    };
  }

  test(
    "after an upgrade every VM is protected on the new launchers, as the machine that it was",
    async () => {
      const names = [template.name, adopted.name];
      const machine = { type: "pc-q35-7.2", diskBus: "pci.13", hasLockedPorts: false };
      await waitForVms(names, isProtectedOn(older));
      expect(await Promise.all(names.map(readMachine))).toEqual([machine, machine]);
      await platform.setKubevirtRelease(newer);
      log(`KubeVirt is ${newer}`);
      await waitForVms(names, isProtectedOn(newer));
      expect(await Promise.all(names.map(readMachine))).toEqual([machine, machine]);
      await Promise.all([...witnesses.values()].map((witness) => witness.waitForReplies(20)));
    },
    renewalMsMax + faultMsMax,
  );

  test(
    "after a downgrade every VM keeps its replicas and stays protected, and its status names the restart",
    async () => {
      const names = [template.name, adopted.name, late.name];
      await platform.apply(buildProtectedGuest(late));
      await startClient(late);
      expect(await readMachine(late.name)).toEqual({ type: "pc-q35-10.0", diskBus: "pci.7", hasLockedPorts: true });
      const readUids = (): Promise<(string | undefined)[][]> =>
        Promise.all(names.map(async (name) => (await readVmis(await readVm(name))).map((vmi) => vmi?.metadata.uid)));
      await waitForVms(names, isProtectedOn(newer));
      const before = await readUids();
      await platform.setKubevirtRelease(older);
      log(`KubeVirt is ${older}`);
      await waitForVms(names, async (vm) => {
        expect(await isProtectedOn(newer)(vm)).toBe(true);
        return namesRestart(vm);
      });
      await Promise.all([...witnesses.values()].map((witness) => witness.waitForReplies()));
      expect(await readUids()).toEqual(before);
    },
    renewalMsMax + faultMsMax,
  );

  test(
    "in the end no reply was lost, duplicated or reordered, and no connection broke",
    async () => {
      expect(witnesses.size).toBeGreaterThanOrEqual(2);
      await Promise.all([...witnesses.values()].map((witness) => witness.expectNothingLost()));
    },
    faultMsMax,
  );
});
