import { expect, test } from "@jest/globals";
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import type { VirtualMachine } from "../objects/cluster-objects.ts";
import type { GuestSource } from "./guest-source.ts";
import { ORIGINAL_ANNOTATION } from "./original-spec.ts";
import { encodeRecoveredGuest } from "./recovered-guest.ts";

const identity = { guest: "web-0a1b2c3d", uid: "0a1b2c3d", name: "web", namespace: "shop" };

/** Builds a user's spec, with passwords in the usual places. */
const instance = {
  domain: {
    cpu: { cores: 2, sockets: 2 },
    memory: { guest: "1536Mi" },
    firmware: { bootloader: { efi: {} } },
    devices: {
      disks: [
        { name: "data", disk: { bus: "scsi" } },
        { name: "system", bootOrder: 1, disk: { bus: "virtio" } },
        { name: "init", disk: {} },
        { name: "tools", cdrom: { bus: "sata" } },
      ],
      interfaces: [{ name: "lan", bridge: {}, model: "e1000e" }],
    },
  },
  networks: [{ name: "lan", multus: { networkName: "lan" } }],
  volumes: [
    { name: "data", persistentVolumeClaim: { claimName: "web-data" } },
    { name: "system", dataVolume: { name: "web-system" } },
    { name: "init", cloudInitNoCloud: { userData: "password: hunter2" } },
    { name: "tools", persistentVolumeClaim: { claimName: "tools" } },
  ],
};
const owners: Json = {
  runStrategy: "Always",
  dataVolumeTemplates: [
    {
      metadata: { name: "web-system", annotations: { note: "hunter2" } },
      spec: {
        source: { http: { url: "https://user:hunter2@images.example/web.qcow2" } },
        storage: { resources: { requests: { storage: "10Gi" } } },
      },
    },
  ],
  template: {
    metadata: {
      labels: { app: "web" },
      annotations: { "example.com/api-token": "hunter2", "hooks.kubevirt.io/hookSidecars": "hunter2", note: "mine" },
    },
    spec: instance,
  },
};

function readGuest(spec: Json, annotations: Readonly<Record<string, string>> = {}) {
  const virtualMachine: VirtualMachine = {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name: "web", namespace: "shop", uid: "vm-uid", annotations, labels: { tier: "front" } },
    spec,
  };
  const template = (spec["template"] as { readonly spec: Json }).spec;
  const source: GuestSource = { labels: {}, annotations: {}, spec: template, dataVolumeTemplates: [], virtualMachine };
  return encodeRecoveredGuest(source, identity);
}

test("the machine can be built anywhere: its disks are those of the points, the one to boot from first", () => {
  const { uid, name, machine } = readGuest(owners);
  expect({ uid, name }).toEqual({ uid: "vm-uid", name: "shop/web" });
  expect(machine).toEqual({
    processors: 4,
    memoryMiB: 1_536,
    firmware: "UEFI",
    chipset: "q35",
    disks: [
      { id: "system", bus: "virtio" },
      { id: "data", bus: "scsi" },
      { id: "init", bus: "sata" },
    ],
    nics: [{ mac: expect.stringMatching(/^02(:[0-9a-f]{2}){5}$/), model: "e1000e" }],
  });
});

test("the manifest is the user's VirtualMachine, with its addresses and without its secrets", () => {
  const { manifest = "", machine } = readGuest(owners);
  expect(manifest).not.toContain("hunter2");
  expect(JSON.parse(manifest)).toMatchObject({
    kind: "VirtualMachine",
    metadata: { name: "web", namespace: "shop", labels: { tier: "front" } },
    spec: {
      runStrategy: "Manual",
      dataVolumeTemplates: [
        { spec: { source: { blank: {} }, storage: { resources: { requests: { storage: "10Gi" } } } } },
      ],
      template: {
        metadata: { labels: { app: "web" }, annotations: { note: "mine" } },
        spec: {
          domain: { devices: { interfaces: [{ name: "lan", macAddress: machine.nics[0]?.mac }] } },
          volumes: expect.arrayContaining([{ name: "init", cloudInitNoCloud: { userData: "#cloud-config\n" } }]),
        },
      },
    },
  });
});

test("adoption does not change the manifest", () => {
  const { manifest } = readGuest(owners);
  const [mac] = readGuest(owners).machine.nics;
  const change = {
    runStrategy: "Manual",
    template: {
      metadata: { labels: { "twinrun.dev/guest": "web-0a1b2c3d" } },
      spec: {
        startStrategy: "Paused",
        domain: { devices: { interfaces: [{ name: "lan", bridge: {}, model: "e1000e", macAddress: mac?.mac }] } },
      },
    },
  };
  const undo = {
    runStrategy: "Always",
    template: {
      metadata: { labels: { "twinrun.dev/guest": null } },
      spec: {
        startStrategy: null,
        domain: { devices: { interfaces: [{ name: "lan", bridge: {}, model: "e1000e" }] } },
      },
    },
  };
  expect(readGuest(mergeJson(owners, change), { [ORIGINAL_ANNOTATION]: JSON.stringify(undo) }).manifest).toBe(manifest);
});

test("an oversized manifest is omitted, but the machine description is not", () => {
  const annotations = { note: "n".repeat(200_000) };
  const guest = readGuest(mergeJson(owners, { template: { metadata: { annotations } } }));
  expect(guest.manifest).toBeUndefined();
  expect(guest.machine.processors).toBe(4);
});
