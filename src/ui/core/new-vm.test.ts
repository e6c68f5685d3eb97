import { expect, test } from "@jest/globals";
import { listGuestBlockers } from "../../api/guest-blockers.ts";
import { readObject, readObjects } from "../../lib/json-merge.ts";
import { readHardware } from "../../cluster/core/objects/vm-hardware.ts";
import { canBeTemplate, encodeNewVm, validateNewVmFields, type NewVmFields } from "./new-vm.ts";

const fields: NewVmFields = {
  namespace: "shop",
  name: "wiki",
  source: "image",
  address: "https://images.example.org/debian.qcow2",
  template: "",
  processors: "2",
  memory: "2Gi",
  diskSize: "20Gi",
  isoSize: "8Gi",
  storageClass: "",
  network: "lan",
  firmware: "bios",
  devices: "virtio",
  userData: "",
  drivers: "registry.example.org/drivers:1",
};

const template = {
  apiVersion: "kubevirt.io/v1",
  kind: "VirtualMachine",
  metadata: { name: "golden", namespace: "shop" },
  spec: {
    running: false,
    template: {
      metadata: { labels: { app: "golden" } },
      spec: {
        hostname: "golden",
        domain: {
          firmware: { uuid: "u-1", serial: "s-1" },
          memory: { guest: "1Gi" },
          devices: { interfaces: [{ name: "lan", bridge: {}, macAddress: "02:00:00:00:00:01" }] },
        },
        networks: [{ name: "lan", multus: { networkName: "lan" } }],
        volumes: [{ name: "system", persistentVolumeClaim: { claimName: "golden-system" } }],
      },
    },
  },
};

const listSources = (given: Partial<NewVmFields>): readonly unknown[] =>
  readObjects(encodeNewVm({ ...fields, ...given }, template), "dataVolumeTemplates").map((each) =>
    readObject(each, "spec", "source"),
  );

test.each(["image", "iso", "template"])(
  "a machine from the source %s is off, as large as asked for, and can be protected",
  (source) => {
    const spec = encodeNewVm({ ...fields, source, userData: "#cloud-config\n" }, template);
    expect([spec["runStrategy"], spec["running"]]).toEqual(["Halted", undefined]);
    expect(readHardware(spec)).toMatchObject({ cpus: 2, memory: "2Gi", nics: [{ network: "lan" }] });
    const limits = source === "iso" ? [{ code: "DiskIsNotCopied", severity: "limited" }] : [];
    expect(listGuestBlockers(readObject(spec, "template", "spec"))).toMatchObject(limits);
  },
);

test("its volumes are fetched, empty or cloned; an ISO of a registry needs none", () => {
  const [http, address] = [{ http: { url: fields.address } }, "docker://registry.example.org/debian:13"];
  expect(listSources({})).toEqual([http]);
  expect(listSources({ address })).toEqual([{ registry: { url: address } }]);
  expect(listSources({ source: "iso" })).toEqual([{ blank: {} }, http]);
  expect(listSources({ source: "iso", address })).toEqual([{ blank: {} }]);
  expect(listSources({ source: "template" })).toEqual([{ pvc: { namespace: "shop", name: "golden-system" } }]);
});

test("a copy shares no identifiers with its template, and does not use its volume", () => {
  const spec = encodeNewVm({ ...fields, source: "template" }, template);
  expect(JSON.stringify(spec["template"])).not.toMatch(/golden|u-1|s-1|02:00/);
});

test("a machine that runs, or is protected, is no template", () => {
  const adopted = { ...template, metadata: { name: "web", annotations: { "twinrun.dev/original": "{}" } } };
  expect([template, { ...template, status: { created: true } }, adopted].map(canBeTemplate)).toEqual([
    true,
    false,
    false,
  ]);
});

test.each<[Partial<NewVmFields>, string]>([
  [{ name: "Wiki" }, "name"],
  [{ address: "file:///etc/passwd" }, "address"],
  [{ diskSize: "20" }, "diskSize"],
  [{ source: "iso", isoSize: "" }, "isoSize"],
  [{ userData: "ä".repeat(1_025) }, "userData"],
  [{ source: "template", address: "" }, "template"],
])("error %# is reported only at its field", (given, field) => {
  const errors = Object.entries(validateNewVmFields({ ...fields, ...given }, undefined));
  expect(errors.filter(([, message]) => message !== undefined).map(([name]) => name)).toEqual([field]);
});

test("a Windows VM has Secure Boot, a persistent TPM, its uploaded installer and the drivers' CD", () => {
  const windows = { ...fields, source: "windows", address: "server-2022" };
  expect(Object.values(validateNewVmFields(windows, undefined)).filter(Boolean)).toEqual([]);
  expect(listSources(windows)).toEqual([{ blank: {} }]);
  expect(readObject(encodeNewVm(windows, undefined), "template", "spec")).toMatchObject({
    domain: {
      firmware: { bootloader: { efi: { secureBoot: true, persistent: true } } },
      features: { smm: { enabled: true }, hyperv: { relaxed: {} } },
      devices: { tpm: { persistent: true }, disks: [{ bootOrder: 1 }, { cdrom: {}, bootOrder: 2 }, { cdrom: {} }] },
    },
    volumes: [
      { name: "disk" },
      { persistentVolumeClaim: { claimName: "server-2022" } },
      { containerDisk: { image: fields.drivers } },
    ],
  });
});
