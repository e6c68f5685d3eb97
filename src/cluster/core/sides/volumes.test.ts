import { expect, test } from "@jest/globals";
import { renderClaimSpec } from "../../../../test/lab/kubernetes/kubevirt/data-volumes.ts";
import { type Json, readObject } from "../../../lib/json-merge.ts";
import { planVolumes } from "./volumes.ts";

type Input = Parameters<typeof planVolumes>;

/** Plans the second side of a guest whose only volume is a claim with this spec. */
function planReceiver(
  spec: Json,
  hasDataVolumes: boolean,
  { accessModes = ["ReadWriteOnce"], annotations = {} } = {},
): Json {
  const storage = { accessModes, sizePolicy: "Capacity" };
  const original = {
    kind: "PersistentVolumeClaim",
    metadata: { annotations },
    spec,
    status: { capacity: { storage: "2Gi" } },
  };
  const side = (name: string, isOrigin: boolean): Json => ({
    slot: isOrigin ? "first" : "second",
    suffix: name,
    isOrigin,
    vmiName: { namespace: isOrigin ? "shop" : "twinrun-guests", name },
  });
  const observed = {
    findDataVolume: () => undefined,
    findClaim: ({ name }: { readonly name: string }) => (name === "root" ? original : undefined),
    hasDataVolumes,
    protectedVm: { spec: { storage: { first: storage, second: storage } } },
  };
  const volume = { name: "system", persistentVolumeClaim: { claimName: "root" } };
  const source = { dataVolumeTemplates: [], spec: { volumes: [volume] } };
  const identity = { namespace: "shop", name: "web", uid: "1", guest: "web-1" };
  const input = { source, identity, side: side("b", false), peer: side("a", true) };
  const plan = planVolumes(observed as unknown as Input[0], input as unknown as Input[1]);
  const [action] = plan.actions as readonly { readonly object: { readonly kind: string; readonly spec: Json } }[];
  return { kind: action?.object.kind, spec: action?.object.spec };
}

const block = { volumeMode: "Block", accessModes: ["ReadWriteMany"], storageClassName: "fast" };
const claimSpec = {
  volumeMode: "Block",
  accessModes: ["ReadWriteOnce"],
  storageClassName: "fast",
  resources: { requests: { storage: "2Gi" } },
};

test("the copy of a block volume is a block volume, of the same size and class, for one node", () => {
  expect(planReceiver(block, false)).toEqual({ kind: "PersistentVolumeClaim", spec: claimSpec });
});

test("with CDI it is a blank one", () => {
  expect(planReceiver(block, true)).toEqual({ kind: "DataVolume", spec: { source: { blank: {} }, pvc: claimSpec } });
});

test("it has one access mode, because CDI rejects several under pvc", () => {
  const planned = planReceiver(block, true, { accessModes: ["ReadWriteOnce", "ReadWriteMany"] });
  expect(planned).toMatchObject({ spec: { pvc: { accessModes: ["ReadWriteMany"] } } });
});

test.each([
  ["topolvm.io", "2Gi"],
  ["kubevirt.io.hostpath-provisioner", "1Gi"],
  ["kubevirt.io/hostpath-provisioner", "1Gi"],
])(
  "[cdi-overhead] the copy of a claim of 1Gi, for which %s reports 2Gi, gets a claim of %s",
  (provisioner, storage) => {
    const annotations = { "volume.kubernetes.io/storage-provisioner": provisioner };
    const { spec } = planReceiver({ resources: { requests: { storage: "1Gi" } } }, true, { annotations });
    expect(renderClaimSpec(readObject(spec))?.resources).toEqual({ requests: { storage } });
  },
);

test.each([
  ["Filesystem", "true", true],
  ["Filesystem", "false", undefined],
  ["Block", "true", undefined],
])("the copy of a %s claim whose preallocation is %s has preallocation %s", (volumeMode, value, expected) => {
  const annotations = { "cdi.kubevirt.io/storage.preallocation": value };
  expect(readObject(planReceiver({ volumeMode }, true, { annotations }), "spec")["preallocation"]).toBe(expected);
});

const GOLDEN = { http: { url: "https://images.example.com/golden.img" } };

/** Plans the missing first volume during a restore. `uid` is that of the other replica's claim. */
function planFirstVolume(uid: string | undefined, template: object = {}) {
  const storage = { accessModes: ["ReadWriteOnce"], sizePolicy: "Capacity" };
  const claim = { metadata: { uid }, spec: { storageClassName: "peer" }, status: { capacity: { storage: "2Gi" } } };
  const observed = {
    findDataVolume: () => undefined,
    findClaim: ({ name }: { readonly name: string }) => (uid !== undefined && name.endsWith("b") ? claim : undefined),
    hasDataVolumes: true,
    protectedVm: { spec: { storage: { first: storage, second: storage } } },
  };
  const source = {
    dataVolumeTemplates: [{ metadata: { name: "root" }, spec: { source: GOLDEN, ...template } }],
    spec: { volumes: [{ name: "system", dataVolume: { name: "root" } }] },
  };
  const input = {
    source,
    identity: { namespace: "shop", name: "web", uid: "1", guest: "web-1" },
    side: { slot: "first", suffix: "a", isOrigin: true, vmiName: { namespace: "shop", name: "a" } },
    peer: { slot: "second", suffix: "b", isOrigin: false, vmiName: { namespace: "shop", name: "b" } },
    restored: ["other", "restored"],
  };
  return planVolumes(observed as unknown as Input[0], input as unknown as Input[1]).actions;
}

test.each([
  ["is restored", "restored", { blank: {} }],
  ["is newer than the restore", "added", GOLDEN],
  ["does not exist yet", undefined, GOLDEN],
])("the source of a template's volume during a restore, if the other replica's claim %s", (_, uid, expected) => {
  expect(planFirstVolume(uid)).toMatchObject([{ object: { spec: { source: expected } } }]);
});

test.each(["pvc", "storage"])("the copy of a restored disk has the class that its template names under %s", (field) => {
  const actions = planFirstVolume("restored", { [field]: { storageClassName: "own" } });
  expect(actions).toMatchObject([{ object: { spec: { pvc: { storageClassName: "own" } } } }]);
});

test("the copy of a restored disk has the default class if its template names none", () => {
  const [action] = planFirstVolume("restored", { storage: {} });
  expect(action).toHaveProperty("object.spec.pvc");
  expect(action).not.toHaveProperty("object.spec.pvc.storageClassName");
});
