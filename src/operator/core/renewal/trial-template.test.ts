import { expect, test } from "@jest/globals";
import { readObject, readObjects } from "../../../lib/json-merge.ts";
import { encodeVmi, type ReplicaOptions, type ReplicaTemplate } from "../../../cluster/core/guest/replica-template.ts";
import { encodeTrialVmi, trialNameOf } from "./trial-template.ts";

const identity = { guest: "web-0a1b2c3d", uid: "0a1b2c3d-0000-4000-8000-000000000000", name: "web", namespace: "shop" };
const spec = {
  priorityClassName: "high",
  affinity: { podAntiAffinity: {} },
  domain: {
    cpu: { cores: 4, dedicatedCpuPlacement: true, isolateEmulatorThread: true },
    memory: { guest: "64Gi", hugepages: { pageSize: "1Gi" } },
    resources: { requests: { memory: "64Gi" }, limits: { memory: "64Gi" } },
    firmware: { bootloader: { efi: { secureBoot: true, persistent: true } } },
    devices: {
      disks: [{ name: "system", disk: { bus: "scsi" }, shareable: true }],
      interfaces: [{ name: "lan", bridge: {}, macAddress: "02:00:00:00:00:01" }],
    },
  },
  networks: [{ name: "lan", multus: { networkName: "lan" } }],
  volumes: [
    { name: "system", dataVolume: { name: "web-system" } },
    { name: "iso", persistentVolumeClaim: { claimName: "tools" } },
  ],
};
const template: ReplicaTemplate = {
  source: { labels: { app: "web" }, annotations: {}, spec, dataVolumeTemplates: [], virtualMachine: undefined },
  identity,
  machine: { type: "pc-q35-rhel9.6.0", cpuModel: "Haswell" },
  hook: { image: "twinrun/hook", mode: "Sidecar" },
};
const options: ReplicaOptions = {
  vmi: { namespace: "shop", name: "web-bbbbbb" },
  suffix: "bbbbbb",
  hostname: "node-b",
  shape: "standby",
  volumes: new Map(),
};
const trial = encodeTrialVmi(template, options, { standbyUid: "standby-uid", growthBytes: 0 });

test("a trial is the standby's machine, on its node", () => {
  const { machine, firmware, cpu } = readObject(encodeVmi(template, options).spec, "domain");
  const domain = readObject(trial.spec, "domain");
  expect(domain["machine"]).toEqual(machine);
  expect(cpu).toMatchObject(readObject(domain, "cpu"));
  expect(firmware).toMatchObject(readObject(domain, "firmware"));
  expect(domain).toMatchObject({ cpu: { cores: 4, model: "Haswell" }, memory: { guest: "64Gi" } });
  expect(readObjects(domain, "devices", "disks")).toEqual([{ name: "system", disk: { bus: "scsi" } }]);
  expect(trial.spec).toMatchObject({ nodeSelector: { "kubernetes.io/hostname": "node-b" }, startStrategy: "Paused" });
});

test("a trial has nothing that belongs to the VM, and reserves little", () => {
  const text = JSON.stringify(trial.spec);
  const absent = ["web", "tools", "02:00:00:00:00:01", "persistent", "hugepages", "dedicated", "high", "Affinity"];
  expect(absent.filter((word) => text.includes(word))).toEqual([]);
  expect(trial.spec).toMatchObject({
    terminationGracePeriodSeconds: 0,
    domain: { resources: { requests: { cpu: "100m", memory: "64Mi" } } },
  });
  expect(trial.metadata).toMatchObject({
    namespace: "shop",
    annotations: { "twinrun.dev/guest": "web-0a1b2c3d-trial", "twinrun.dev/started-as": "standby" },
  });
  expect(trial.metadata.labels).toEqual({
    "twinrun.dev/guest": identity.guest,
    "twinrun.dev/trial": "standby-uid",
  });
});

test("the trials of two VMs with long names have different, valid names", () => {
  const names = ["1", "2"].map((uid) => trialNameOf({ ...identity, name: "w".repeat(63), uid }).name);
  expect(names.map(({ length }) => length)).toEqual([63, 63]);
  expect(names[0]).not.toBe(names[1]);
});
