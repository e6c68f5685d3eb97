import { describe, expect, test } from "@jest/globals";
import { readObject, readObjects, readPath } from "../../../lib/json-merge.ts";
import type { GuestSource } from "./guest-source.ts";
import { encodeInstance, encodeVmi, type ReplicaTemplate, type ReplicaOptions } from "./replica-template.ts";

const identity = { guest: "web-0a1b2c3d", uid: "0a1b2c3d-0000-4000-8000-000000000000", name: "web", namespace: "shop" };
const source: GuestSource = {
  labels: { app: "web" },
  annotations: {},
  spec: {
    domain: { cpu: { cores: 2 }, memory: { guest: "1Gi" }, devices: { interfaces: [{ name: "lan", bridge: {} }] } },
    networks: [{ name: "lan", multus: { networkName: "lan" } }],
    volumes: [
      { name: "system", dataVolume: { name: "web-system" } },
      { name: "init", cloudInitNoCloud: { secretRef: { name: "web-init" } } },
    ],
  },
  dataVolumeTemplates: [],
  virtualMachine: undefined,
};
const buildTemplate = (difference: Partial<ReplicaTemplate> = {}): ReplicaTemplate => ({
  source,
  identity,
  machine: { type: "pc-q35-rhel9.6.0", cpuModel: "Haswell" },
  hook: { image: "twinrun/hook", mode: "Sidecar" },
  ...difference,
});
const first: ReplicaOptions = {
  vmi: { namespace: "shop", name: "web-aaaaaa" },
  suffix: "aaaaaa",
  hostname: "node-a",
  shape: "primary",
  volumes: new Map([["system", { dataVolume: { name: "system-aaaaaa" } }]]),
};
const second: ReplicaOptions = {
  ...first,
  vmi: { namespace: "shop", name: "web-bbbbbb" },
  suffix: "bbbbbb",
  hostname: "node-b",
  shape: "standby",
};

describe("the replica template", () => {
  const [one, other] = [encodeVmi(buildTemplate(), first), encodeVmi(buildTemplate(), second)];

  test("makes both sides the same machine", () => {
    expect(one.spec?.["domain"]).toEqual(other.spec?.["domain"]);
    expect(one.spec?.["hostname"]).toBe(other.spec?.["hostname"]);
    expect(one.spec?.["domain"]).toMatchObject({
      cpu: { cores: 2, sockets: 1, maxSockets: 1, model: "Haswell" },
      memory: { guest: "1Gi", maxGuest: "1Gi" },
      machine: { type: "pc-q35-rhel9.6.0" },
      firmware: {
        uuid: expect.stringMatching(/^[0-9a-f]{8}-[0-9a-f]{4}-5[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/),
      },
      devices: { interfaces: [{ macAddress: expect.stringMatching(/^02(:[0-9a-f]{2}){5}$/) }] },
    });
  });

  test("preserves the guest's size as KubeVirt reads it, and sets maxGuest only where KubeVirt allows it", () => {
    const resources = { requests: { memory: "512Mi", cpu: 2 } };
    const spec = { domain: { resources, memory: { maxGuest: "2Gi" } } };
    expect(encodeVmi(buildTemplate({ source: { ...source, spec } }), first).spec?.["domain"]).toMatchObject({
      cpu: { sockets: 2, maxSockets: 2 },
      memory: { guest: "512Mi" },
    });
    const vmi = encodeVmi(buildTemplate({ source: { ...source, spec } }), first);
    expect(readObject(vmi.spec, "domain", "memory")).not.toHaveProperty("maxGuest");
  });

  test("starts both paused, each on its node, and leaves evictions to Twinrun", () => {
    for (const [vmi, node] of [
      [one, "node-a"],
      [other, "node-b"],
    ] as const) {
      expect(vmi.spec).toMatchObject({
        startStrategy: "Paused",
        evictionStrategy: "External",
        nodeSelector: { "kubernetes.io/hostname": node },
      });
    }
  });

  test("annotates the guest, the shape and the hook", () => {
    expect(other.metadata.labels).toEqual({ app: "web", "twinrun.dev/guest": "web-0a1b2c3d" });
    expect(other.metadata.annotations).toMatchObject({
      "twinrun.dev/guest": "web-0a1b2c3d",
      "twinrun.dev/started-as": "standby",
      "twinrun.dev/protected-vm": "shop/web",
    });
    const hooks: unknown = JSON.parse(other.metadata.annotations?.["hooks.kubevirt.io/hookSidecars"] ?? "");
    expect(hooks).toEqual([
      { args: ["--version", "v1alpha3"], image: "twinrun/hook", imagePullPolicy: "IfNotPresent" },
    ]);
  });

  test("names the replica's own volumes, and the VM's networks and Secrets", () => {
    expect(readObjects(other.spec, "networks")).toEqual([{ name: "lan", multus: { networkName: "lan" } }]);
    expect(readObjects(other.spec, "volumes")).toEqual([
      { name: "system", dataVolume: { name: "system-aaaaaa" } },
      { name: "init", cloudInitNoCloud: { secretRef: { name: "web-init" } } },
    ]);
  });

  test("Velero's plugin neither looks for the owner of a VMI nor restores it", () => {
    const { metadata } = encodeVmi(buildTemplate(), first);
    expect(metadata.ownerReferences).toBeUndefined();
    expect(metadata.annotations).toMatchObject({ "cdi.kubevirt.io/velero.isOwned": "true" });
  });

  test("applied to its own result it changes nothing", () => {
    const adopted = encodeInstance(buildTemplate(), first);
    expect(encodeInstance(buildTemplate({ source: { ...source, ...adopted } }), first)).toEqual(adopted);
  });

  test("[hook-replaced] after an upgrade an adopted VM has the new hook in place of the old, and whatever else it had", () => {
    const hooksOf = (image: string, annotations: Readonly<Record<string, string>>): unknown[] => {
      const hook = { image, mode: "Sidecar" } as const;
      const { annotations: given } = encodeInstance(buildTemplate({ source: { ...source, annotations }, hook }), first);
      return JSON.parse(given["hooks.kubevirt.io/hookSidecars"] ?? "") as unknown[];
    };
    const others = JSON.stringify([{ image: "registry:5000/other:1" }]);
    const before = JSON.stringify(hooksOf("registry:5000/hook:1", { "hooks.kubevirt.io/hookSidecars": others }));
    const after = hooksOf(`registry:5000/hook@sha256:${"a".repeat(64)}`, { "hooks.kubevirt.io/hookSidecars": before });
    expect(after).toEqual([
      { image: "registry:5000/other:1" },
      expect.objectContaining({ image: `registry:5000/hook@sha256:${"a".repeat(64)}` }),
    ]);
    const moved = hooksOf("mirror.example/twinrun/hook:2", { "hooks.kubevirt.io/hookSidecars": before });
    expect(moved).toEqual([
      { image: "registry:5000/other:1" },
      expect.objectContaining({ image: "mirror.example/twinrun/hook:2" }),
    ]);
  });

  const modes = ["Sidecar", "NetworkBinding"] as const;
  test.each(modes)("[hook-mode-changed] a VM adopted in another mode has the hook of %s, and only that", (mode) => {
    const encode = (given: typeof source, mode: (typeof modes)[number]): ReturnType<typeof encodeInstance> =>
      encodeInstance(buildTemplate({ source: given, hook: { image: "twinrun/hook", mode } }), first);
    for (const earlier of modes) {
      expect(encode({ ...source, ...encode(source, earlier) }, mode)).toEqual(encode(source, mode));
    }
  });

  test("a VM that 0.5.0 adopted with hook.mode=Plugin loses the label that selects the Plugin", () => {
    const stored = { ...source, labels: { ...source.labels, "twinrun.dev/hook": "plugin" } };
    expect(encodeVmi(buildTemplate({ source: stored }), first)).toEqual(encodeVmi(buildTemplate({ source }), first));
  });

  test("[legacy-uuid] an adopted guest keeps the UUID that KubeVirt derives from its name, and has no serial number if it had none", () => {
    const virtualMachine = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata: { name: "web" } };
    for (const side of [first, second]) {
      const { spec } = encodeInstance(buildTemplate({ source: { ...source, virtualMachine } }), side);
      expect(readObject(spec, "domain", "firmware")).toEqual({ uuid: "d32ff544-f682-571b-8677-3762f07ab8a4" });
    }
    const firmware = { uuid: "11111111-2222-4333-8444-555555555555", serial: "mine" };
    const spec = { ...source.spec, domain: { firmware } };
    const named = encodeInstance(buildTemplate({ source: { ...source, spec, virtualMachine } }), first);
    expect(readObject(named.spec, "domain", "firmware")).toEqual(firmware);
  });

  test("[reboot-in-place] a reboot does not end the instance, whatever the template says", () => {
    const policyOf = (domain: object): unknown => {
      const spec = { ...source.spec, domain };
      return readPath(
        encodeInstance(buildTemplate({ source: { ...source, spec } }), first).spec,
        "domain",
        "rebootPolicy",
      );
    };
    expect(policyOf({ rebootPolicy: "Terminate" })).toBe("Reboot");
    expect(policyOf({})).toBeUndefined();
  });

  test("with a network binding the hook is selected by the interface, not by an annotation", () => {
    const bound = encodeVmi(buildTemplate({ hook: { image: "twinrun/hook", mode: "NetworkBinding" } }), first);
    expect(bound.metadata.annotations).not.toHaveProperty(["hooks.kubevirt.io/hookSidecars"]);
    const [lan] = readObjects(bound.spec, "domain", "devices", "interfaces");
    expect(lan).toMatchObject({ name: "lan", binding: { name: "twinrun" } });
    expect(lan).not.toHaveProperty("bridge");
  });

  test("a guest without networks gets the pod network, with a stable address", () => {
    const bare = { ...source, spec: { domain: { memory: { guest: "1Gi" } } } };
    const vmi = encodeVmi(buildTemplate({ source: bare, machine: {} }), first);
    expect(readObjects(vmi.spec, "networks")).toEqual([{ name: "default", pod: {} }]);
    expect(readPath(readObjects(vmi.spec, "domain", "devices", "interfaces")[0], "macAddress")).toMatch(/^02:/);
    expect(readObject(vmi.spec, "domain", "cpu")).toEqual({ sockets: 1, maxSockets: 1 });
  });
});

describe("the memory reserve", () => {
  const [half, size, raised] = [{ memory: "32Gi" }, { memory: "64Gi" }, { memory: "65928Mi" }];
  const memory = { guest: "64Gi" };
  const both = { requests: raised, limits: raised };

  test.each([
    ["a limit that defines the size", { resources: { limits: size } }, both],
    ["an equal request and limit", { resources: { requests: size, limits: size } }, both],
    ["dedicated CPUs", { memory, cpu: { dedicatedCpuPlacement: true } }, both],
    ["overcommitment", { memory, resources: { requests: half, limits: size } }, { requests: half, limits: raised }],
    ["a sufficient limit", { memory, resources: { limits: { memory: "65Gi" } } }, { limits: { memory: "65Gi" } }],
    ["no limit", { resources: { requests: size } }, { requests: size }],
    ["huge pages", { memory: { hugepages: { pageSize: "1Gi" } }, resources: { limits: size } }, { limits: size }],
  ])("with %s leaves the VM's size as it is", (_, domain, resources) => {
    const { spec } = encodeVmi(buildTemplate({ source: { ...source, spec: { domain } } }), first);
    expect(readObject(spec, "domain", "resources")).toEqual(resources);
    expect(readObject(spec, "domain", "memory")).toMatchObject({ guest: "64Gi", maxGuest: "64Gi" });
  });

  test("is not added to an adopted template", () => {
    const template = buildTemplate({ source: { ...source, spec: { domain: { resources: { limits: size } } } } });
    expect(readObject(encodeInstance(template, first).spec, "domain", "resources")).toEqual({ limits: size });
  });
});
