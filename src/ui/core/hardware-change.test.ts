import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { type Json, mergeJson, readPath } from "../../lib/json-merge.ts";
import {
  type EditableVm,
  validateHardwareFields,
  type HardwareFields,
  planHardwareChange,
  defaultHardwareFields,
} from "./hardware-change.ts";
import { readHardware } from "./vm-hardware.ts";

const claim = (name: string, storage: string): Json => ({
  metadata: { name },
  spec: { storageClassName: "fast", accessModes: ["ReadWriteMany"], resources: { requests: { storage } } },
});

const machine: EditableVm = {
  name: "web",
  claims: [claim("web-system", "20Gi"), claim("web-data", "100Gi"), claim("web-disk2", "1Gi")],
  spec: {
    dataVolumeTemplates: [{ metadata: { name: "web-data" } }],
    template: {
      spec: {
        domain: {
          cpu: { sockets: 2, cores: 2, model: "EPYC" },
          resources: { requests: { memory: "4Gi", cpu: "1" }, limits: { memory: "4Gi" } },
          devices: {
            disks: [
              { name: "system", disk: { bus: "sata" } },
              { name: "data", disk: { bus: "sata" } },
            ],
            interfaces: [{ name: "lan", bridge: {}, model: "e1000e", macAddress: "02:00:00:00:00:01" }],
          },
        },
        networks: [{ name: "lan", multus: { networkName: "lan" } }],
        volumes: [
          { name: "system", persistentVolumeClaim: { claimName: "web-system" } },
          { name: "data", dataVolume: { name: "web-data" } },
        ],
      },
    },
  },
};

const change = (fields: HardwareFields, of = machine): Json => mergeJson(of.spec, planHardwareChange(of, fields).patch);
const readDomain = (spec: Json, ...path: readonly string[]): unknown =>
  readPath(spec, "template", "spec", "domain", ...path);
const listErrors = (fields: HardwareFields): unknown =>
  JSON.parse(JSON.stringify(validateHardwareFields(machine, fields)));

test("unchanged fields produce no change", () => {
  const fields = defaultHardwareFields(machine);
  expect(fields).toEqual({
    processors: "4",
    memory: "4Gi",
    "card lan": "lan",
    "size system": "20Gi",
    "size data": "100Gi",
  });
  expect(planHardwareChange(machine, fields)).toEqual({ summary: [], patch: {}, enlarged: [] });
  expect(listErrors(fields)).toEqual({});
});

test("CPUs and memory are what was asked for, wherever the spec had them, also beside other changes", () => {
  const spec = change({ processors: "6", memory: "8Gi", "newCard 0": "pod", "newDisk 0": "5Gi" });
  expect(readHardware(spec)).toMatchObject({ cpus: 6, memory: "8Gi" });
  expect(readDomain(spec, "cpu")).toEqual({ cores: 6, model: "EPYC" });
  expect(readDomain(spec, "resources")).toEqual({ requests: { memory: "8Gi", cpu: "1" }, limits: { memory: "8Gi" } });
  expect(readDomain(change({ memory: "8Gi" }), "cpu")).toEqual({ sockets: 2, cores: 2, model: "EPYC" });
});

test("a NIC keeps its address and its model on another network, and a new one gets the model", () => {
  const fields = { "card lan": "pod", "newCard 0": "", "newCard 1": "infra/backup" };
  expect(planHardwareChange(machine, fields).summary).toEqual([
    textWith("lan", "pod"),
    textWith("net2", "infra/backup"),
  ]);
  expect(readDomain(change(fields), "devices", "interfaces")).toEqual([
    { name: "lan", masquerade: {}, model: "e1000e", macAddress: "02:00:00:00:00:01" },
    { name: "net2", bridge: {}, model: "e1000e" },
  ]);
});

test("the NIC that KubeVirt adds by itself stays beside a new one, and does not come back when the last is taken out", () => {
  expect(readHardware(change({ "card lan": "" })).nics).toEqual([]);
  const bare = { ...machine, spec: { template: { spec: { domain: { memory: { guest: "1Gi" } } } } } };
  expect(readHardware(change({ "newCard 0": "lan" }, bare)).nics.map(({ network }) => network)).toEqual(["pod", "lan"]);
});

test("disks grow, are detached without data loss, and are added under an unused name", () => {
  const fields = { "size system": "30Gi", "detach data": "yes", "newDisk 0": "5Gi" };
  expect(planHardwareChange(machine, fields)).toMatchObject({
    summary: [textWith("data", "web-data"), textWith("disk3", "5Gi"), textWith("30Gi", "20Gi")],
    enlarged: [{ claim: "web-system", size: "30Gi" }],
  });
  const spec = change(fields);
  expect(readHardware(spec).disks.map((disk) => disk.claim)).toEqual(["web-system", "web-disk3"]);
  expect(readDomain(spec, "devices", "disks")).toContainEqual({ name: "disk3", disk: { bus: "sata" } });
  expect(spec["dataVolumeTemplates"]).toMatchObject([
    {
      metadata: { name: "web-disk3" },
      spec: { storage: { storageClassName: "fast", accessModes: ["ReadWriteMany"] } },
    },
  ]);
});

test.each([
  [{ processors: "0" }, "processors", ["1", "256"]],
  [{ memory: "4096" }, "memory", []],
  [{ "size data": "50Gi" }, "size data", "100Gi"],
  [{ "newDisk 0": "large" }, "newDisk 0", "512Mi"],
  [{ "newCard 0": "a/b/c" }, "newCard 0", /NAMESPACE\/NAME/],
  [{ "card lan": "pod", "newCard 0": "pod" }, "newCard 0", []],
  [{ "detach system": "yes", "detach data": "yes" }, "detach system", []],
])("%j is refused at its field", (fields, field, message) => {
  expect(listErrors(fields)).toEqual({ [field]: textWith(message) });
});
