import { describe, expect, test } from "@jest/globals";
import { mergeJson, readPath } from "../lib/json-merge.ts";
import { type GuestBlocker, listGuestBlockers } from "./guest-blockers.ts";

type Json = Readonly<Record<string, unknown>>;

const withDomain = (domain: Json): Json => ({ domain });
const withDevices = (devices: Json): Json => withDomain({ devices });
const withInterface = (binding: Json, network: Json = { multus: { networkName: "lan" } }): Json => ({
  ...withDevices({ interfaces: [{ name: "lan", ...binding }] }),
  networks: [{ name: "lan", ...network }],
});
const withDisk = (disk: Json, volume: Json): Json => ({
  ...withDevices({ disks: [{ name: "system", ...disk }] }),
  volumes: [{ name: "system", ...volume }],
});
const claim = { persistentVolumeClaim: { claimName: "system" } };
const asDisk = { disk: { bus: "virtio" } };

/** KubeVirt gives a guest without interfaces one on the pod's network, which is a limit of its own. */
const listOthers = (spec: Json): readonly GuestBlocker[] =>
  listGuestBlockers(
    readPath(spec, "domain", "devices", "interfaces") === undefined
      ? mergeJson(spec, { domain: { devices: { autoattachPodInterface: false } } })
      : spec,
  );

describe("a guest that can be protected", () => {
  test.each<{ readonly when: string; readonly spec: Json }>([
    { when: "with next to nothing", spec: { domain: {} } },
    { when: "on a layer-2 network", spec: withInterface({ bridge: {} }) },
    { when: "with our own binding", spec: withInterface({ binding: { name: "twinrun" } }) },
    { when: "with a disk on a volume", spec: withDisk(asDisk, claim) },
    {
      when: "with a container disk that is only read",
      spec: withDisk({ cdrom: {} }, { containerDisk: { image: "a" } }),
    },
    { when: "with cloud-init", spec: withDisk(asDisk, { cloudInitNoCloud: { userData: "a" } }) },
    { when: "with empty lists and false switches", spec: withDevices({ gpus: [], autoattachVSOCK: false }) },
    { when: "[tpm-disabled] with a TPM that is switched off", spec: withDevices({ tpm: { enabled: false } }) },
    {
      when: "[multiqueue-accepted] with several queues for each card",
      spec: withDevices({ networkInterfaceMultiqueue: true }),
    },
    { when: "with UEFI that forgets", spec: withDomain({ firmware: { bootloader: { efi: { secureBoot: false } } } }) },
  ])("$when", ({ spec }) => {
    expect(listOthers(spec)).toEqual([]);
  });
});

test("[kubevirt-defaults] KubeVirt's defaults are validated, too", () => {
  expect(listGuestBlockers({ domain: {} })).toMatchObject([{ code: "AddressBelongsToPod", severity: "limited" }]);
  const volumes = [{ name: "archive", hostDisk: { path: "/srv/archive.img" } }];
  expect(listOthers({ domain: {}, volumes })).toMatchObject([
    { code: "DeviceIsOfTheHost", severity: "refused", field: "spec.domain.devices.disks[0]" },
  ]);
});

describe("a guest that is refused, or protected with limitations", () => {
  const devices = "spec.domain.devices";
  test.each<{
    readonly when: string;
    readonly spec: Json;
    readonly field: string;
    readonly code: GuestBlocker["code"];
    readonly severity?: GuestBlocker["severity"];
  }>([
    {
      when: "[reboot-policy-check] an instance that is to end at a reboot",
      spec: withDomain({ rebootPolicy: "Terminate" }),
      field: "spec.domain.rebootPolicy",
      code: "RebootStaysInPlace",
      severity: "limited",
    },
    {
      when: "virtiofs",
      spec: withDevices({ filesystems: [{}] }),
      field: `${devices}.filesystems`,
      code: "DeviceWritesMemoryFromOutside",
    },
    {
      when: "a CD of a claim that the other side would look for among all tenants'",
      spec: {
        ...withDevices({ disks: [{ name: "system", cdrom: {} }] }),
        volumes: [{ name: "system", ephemeral: { persistentVolumeClaim: { claimName: "somebody-else-a1b2c3" } } }],
      },
      field: "spec.volumes[0]",
      code: "ObjectIsOfTheNamespace",
    },
    {
      when: "the token of an account",
      spec: withDisk({ cdrom: {} }, { serviceAccount: { serviceAccountName: "default" } }),
      field: `${devices}.disks[0]`,
      code: "TokenBelongsToPod",
      severity: "limited",
    },
    {
      when: "a volume of KubeVirt's own tools",
      spec: { domain: {}, utilityVolumes: [{ name: "dump", claimName: "somebody-else-a1b2c3" }] },
      field: "spec.utilityVolumes[0]",
      code: "ObjectIsOfTheNamespace",
    },
    {
      when: "a declared claim for the firmware's state",
      spec: { domain: {}, virtualMachineState: { source: { name: "state" } } },
      field: "spec.virtualMachineState",
      code: "ObjectIsOfTheNamespace",
    },
    { when: "a GPU", spec: withDevices({ gpus: [{}] }), field: `${devices}.gpus`, code: "DeviceIsOfTheHost" },
    {
      when: "a device of the host",
      spec: withDevices({ hostDevices: [{}] }),
      field: `${devices}.hostDevices`,
      code: "DeviceIsOfTheHost",
    },
    {
      when: "all Hyper-V features of the node",
      spec: withDomain({ features: { hypervPassthrough: { enabled: true } } }),
      field: "spec.domain.features.hypervPassthrough",
      code: "StateCannotBeSaved",
    },
    {
      when: "vsock",
      spec: withDevices({ autoattachVSOCK: true }),
      field: `${devices}.autoattachVSOCK`,
      code: "DeviceWritesMemoryFromOutside",
    },
    {
      when: "SR-IOV",
      spec: withInterface({ sriov: {} }),
      field: `${devices}.interfaces[0]`,
      code: "DeviceIsOfTheHost",
    },
    {
      when: "passt",
      spec: withInterface({ passtBinding: {} }),
      field: `${devices}.interfaces[0]`,
      code: "OutputCannotBeHeld",
    },
    {
      when: "another's binding",
      spec: withInterface({ binding: { name: "vdpa" } }),
      field: `${devices}.interfaces[0]`,
      code: "OutputCannotBeHeld",
    },
    {
      when: "the pod network",
      spec: withInterface({ masquerade: {} }, { pod: {} }),
      field: `${devices}.interfaces[0]`,
      code: "AddressBelongsToPod",
      severity: "limited",
    },
    {
      when: "a container disk",
      spec: withDisk(asDisk, { containerDisk: {} }),
      field: `${devices}.disks[0]`,
      code: "DiskLivesInPod",
      severity: "limited",
    },
    {
      when: "an empty disk",
      spec: withDisk(asDisk, { emptyDisk: { capacity: "1Gi" } }),
      field: `${devices}.disks[0]`,
      code: "DiskLivesInPod",
      severity: "limited",
    },
    {
      when: "a CD on a volume",
      spec: withDisk({ cdrom: {} }, { dataVolume: { name: "iso" } }),
      field: `${devices}.disks[0]`,
      code: "DiskIsNotCopied",
      severity: "limited",
    },
    {
      when: "a read-only disk on a volume",
      spec: withDisk({ disk: { readonly: true } }, { persistentVolumeClaim: { claimName: "tables" } }),
      field: `${devices}.disks[0]`,
      code: "DiskIsNotCopied",
      severity: "limited",
    },
    {
      when: "a disk that is plugged in",
      spec: withDisk(asDisk, { persistentVolumeClaim: { claimName: "system", hotpluggable: true } }),
      field: `${devices}.disks[0]`,
      code: "DiskIsPluggedIn",
      severity: "limited",
    },
    {
      when: "a disk that is plugged in, by CDI",
      spec: withDisk(asDisk, { dataVolume: { name: "system", hotpluggable: true } }),
      field: `${devices}.disks[0]`,
      code: "DiskIsPluggedIn",
      severity: "limited",
    },
    {
      when: "an ephemeral disk",
      spec: withDisk(asDisk, { ephemeral: {} }),
      field: "spec.volumes[0]",
      code: "ObjectIsOfTheNamespace",
    },
    {
      when: "a file of the host",
      spec: withDisk(asDisk, { hostDisk: {} }),
      field: `${devices}.disks[0]`,
      code: "DeviceIsOfTheHost",
    },
    { when: "a LUN", spec: withDisk({ lun: {} }, claim), field: `${devices}.disks[0]`, code: "DeviceIsOfTheHost" },
    {
      when: "a shared disk",
      spec: withDisk({ ...asDisk, shareable: true }, claim),
      field: `${devices}.disks[0]`,
      code: "DiskIsShared",
    },
    {
      when: "encrypted memory",
      spec: withDomain({ launchSecurity: { sev: {} } }),
      field: "spec.domain.launchSecurity",
      code: "MemoryEncrypted",
    },
    {
      when: "real-time CPUs",
      spec: withDomain({ cpu: { realtime: {} } }),
      field: "spec.domain.cpu.realtime",
      code: "PausesBreakRealtime",
      severity: "limited",
    },
    ...Object.entries({
      ".httpGet.host": { httpGet: { port: 80, host: "192.0.2.1" } },
      ".httpGet.path": { httpGet: { port: 80, path: "/a b" } },
      ".tcpSocket.port": { tcpSocket: { port: "ssh" } },
      ".periodSeconds": { guestAgentPing: {}, periodSeconds: -1 },
      "": { guestAgentPing: {}, exec: { command: ["true"] } },
    }).map(([field, livenessProbe]) => ({
      when: `the liveness probe ${JSON.stringify(livenessProbe)}`,
      spec: { domain: {}, livenessProbe },
      field: `spec.livenessProbe${field}`,
      code: "LivenessProbe" as const,
    })),
    {
      when: "a liveness probe of a port without the pod network",
      spec: { ...withDevices({ autoattachPodInterface: false }), livenessProbe: { tcpSocket: { port: 22 } } },
      field: "spec.livenessProbe",
      code: "LivenessProbe",
    },
  ])("$when", ({ spec, field, code, severity = "refused" }) => {
    const blockers = listOthers(spec);
    expect(blockers).toMatchObject([{ field, code, severity }]);
    expect(blockers[0]?.remedy).not.toBe("");
  });

  test("a liveness probe of a named port, and the volume of a memory dump, are accepted", () => {
    const spec = {
      ...withDevices({ interfaces: [{ name: "pod", masquerade: {}, ports: [{ name: "ssh", port: 22 }] }] }),
      networks: [{ name: "pod", pod: {} }],
      volumes: [{ name: "dump", memoryDump: { claimName: "dump", hotpluggable: true } }],
      livenessProbe: { tcpSocket: { port: "ssh" } },
    };
    expect(listOthers(spec)).toMatchObject([{ code: "AddressBelongsToPod" }]);
  });

  test("a malformed spec yields no blockers and no exception", () => {
    expect(listGuestBlockers({ domain: "a", networks: [{}], volumes: {} })).toEqual([]);
  });
});
