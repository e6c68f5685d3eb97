import { describe, expect, test } from "@jest/globals";
import { type Json, mergeJson, readObjects, readPath } from "../../../lib/json-merge.ts";
import { findAnySource } from "../guest/guest-source.ts";
import { ORIGINAL_ANNOTATION } from "../guest/original-spec.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import type { Action, Observed } from "../guest/plan-types.ts";
import type { VirtualMachine } from "../objects/cluster-objects.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { planAdoptedInstance, planRunningRelease, planStoppedRelease, planVmRestore } from "./adoption.ts";

/** Returns the patch that restores a VirtualMachine with this `original` annotation. */
function restored(original: unknown): unknown {
  const virtualMachine = {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    spec: {},
    metadata: { name: "db", namespace: "shop", annotations: { [ORIGINAL_ANNOTATION]: JSON.stringify(original) } },
  };
  const [action] = planVmRestore({ virtualMachine, vmis: [] } as unknown as Observed, "db-0a1b2c3d");
  return action?.tag === "patchObject" ? action.patch["spec"] : undefined;
}

test("an adopted VirtualMachine loses the hook of the mode that Twinrun was installed with before", () => {
  const sidecars = JSON.stringify([{ args: ["--version", "v1alpha3"], image: "twinrun/hook:1" }]);
  const virtualMachine = {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name: "db", namespace: "shop", annotations: { [ORIGINAL_ANNOTATION]: "{}" } },
    spec: {
      template: {
        metadata: { labels: { app: "db" }, annotations: { "hooks.kubevirt.io/hookSidecars": sidecars } },
        spec: { domain: { devices: { interfaces: [{ name: "lan", bridge: {} }] } }, networks: [{ name: "lan" }] },
      },
    },
  };
  const observed = {
    virtualMachine,
    conflictingVms: [],
    findVmi: () => undefined,
    settings: { hookImage: "twinrun/hook:2", hookMode: "NetworkBinding" },
    scheduling: {},
    protectedVm: { metadata: { name: "db", namespace: "shop" }, spec: { virtualMachineRef: { name: "db" } } },
  } as unknown as Observed;
  const choice = findAnySource(observed);
  expect(choice.tag).toBe("found");
  const context = {
    observed,
    source: choice.tag === "found" ? choice.source : undefined,
    identity: { guest: "db-1", uid: "uid-1", name: "db", namespace: "shop" },
  } as unknown as GuestContext;
  const side = { node: "node-a", vmiName: { namespace: "shop", name: "db" }, suffix: "a", state: {} };
  const view = {
    sides: [side],
    notes: { first: "node-a", machine: {}, owner: { node: "node-a" } },
  } as unknown as PairView;
  const adopted = { side: side as unknown as PairSide, shape: undefined };
  const [action] = planAdoptedInstance(context, view, adopted).actions;
  const patch = action?.tag === "patchObject" ? action.patch : {};
  expect(readPath(patch, "spec", "template", "metadata", "annotations")).toMatchObject({
    "hooks.kubevirt.io/hookSidecars": null,
  });
  const [lan] = readObjects(patch, "spec", "template", "spec", "domain", "devices", "interfaces");
  expect(lan).toMatchObject({ name: "lan", binding: { name: "twinrun" } });
});

describe("a VirtualMachine that is released", () => {
  test("is restored from the annotation", () => {
    const original = {
      runStrategy: "Always",
      template: { metadata: { labels: null, annotations: { "twinrun.dev/guest": null } } },
    };
    expect(restored(original)).toEqual(original);
  });

  test("cannot become a side of another guest through a forged annotation", () => {
    const marks = { "twinrun.dev/guest": "victim-0a1b2c3d", "twinrun.dev/started-as": "standby", note: "mine" };
    const spec = restored({ template: { metadata: { labels: marks, annotations: marks }, spec: { hostname: "db" } } });
    const left = { "twinrun.dev/guest": null, "twinrun.dev/started-as": null, note: "mine" };
    expect(spec).toEqual({ template: { metadata: { labels: left, annotations: left }, spec: { hostname: "db" } } });
  });
});

describe("the run strategy after a release", () => {
  const GUEST = "db-0a1b2c3d";
  const name = { name: "db", namespace: "shop" };
  const UNMANAGED = { metadata: name, status: { phase: "Running", nodeName: "node-a" } };
  const REPLICA = mergeJson(UNMANAGED, { metadata: { annotations: { "twinrun.dev/guest": GUEST } } });

  const adopt = (undo: Json, runStrategy = "Manual"): VirtualMachine => ({
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { ...name, annotations: { [ORIGINAL_ANNOTATION]: JSON.stringify(undo) } },
    spec: { runStrategy },
  });
  const patch = (vm: VirtualMachine, json: Json): VirtualMachine => mergeJson(vm, json) as VirtualMachine;
  const apply = (vm: VirtualMachine, action: Action | undefined): VirtualMachine =>
    action?.tag === "patchObject" ? patch(vm, action.patch) : vm;
  const stop = (undo: Json): VirtualMachine => apply(adopt(undo), planStoppedRelease(adopt(undo)));
  const release = (virtualMachine: VirtualMachine, ...vmis: Json[]): VirtualMachine =>
    apply(virtualMachine, planVmRestore({ virtualMachine, vmis } as unknown as Observed, GUEST)[0]);

  test.each<Json>([{ runStrategy: "Always" }, { runStrategy: "Once" }, { running: true, runStrategy: null }])(
    "is Halted for a stopped VM, and %j again if that is started",
    (strategy) => {
      const undo = { ...strategy, instancetype: { name: "u1.medium" } };
      const stopped = stop(undo);
      expect(release(stopped)).toEqual({
        ...release(adopt(undo)),
        spec: { instancetype: undo.instancetype, runStrategy: "Halted" },
      });
      const started = apply(stopped, planRunningRelease(stopped));
      expect(release(started)).toEqual(release(adopt(undo)));
      expect(Object.keys(started.metadata.annotations ?? {})).toEqual([ORIGINAL_ANNOTATION]);
      expect([planStoppedRelease(stopped), planRunningRelease(started)]).toEqual([undefined, undefined]);
    },
  );

  test.each<[string, string, Json]>([
    ["Always", "runs without Twinrun", UNMANAGED],
    ["Halted", "is a replica's", REPLICA],
    ["Halted", "has ended", mergeJson(UNMANAGED, { status: { phase: "Succeeded" } })],
    ["Halted", "is being deleted", mergeJson(UNMANAGED, { metadata: { deletionTimestamp: "2026-01-01T00:00:00Z" } })],
    ["Halted", "has another name", mergeJson(UNMANAGED, { metadata: { name: "web" } })],
    ["Halted", "is in another namespace", mergeJson(UNMANAGED, { metadata: { namespace: "lab" } })],
  ])("is %s for a stopped VM with a VMI that %s", (runStrategy, _, vmi) => {
    expect(release(stop({ runStrategy: "Always" }), vmi).spec).toEqual({ runStrategy });
  });

  test("is Halted for a VM that must not run from its own disks, even if it does", () => {
    const marked = patch(stop({ runStrategy: "Always" }), {
      metadata: { annotations: { "twinrun.dev/halted": "true" } },
    });
    expect(release(marked, UNMANAGED).spec).toEqual({ runStrategy: "Halted" });
  });

  test.each<[string, Json, string, Json]>([
    ["Manual", {}, "Halted", REPLICA],
    ["Always", {}, "Always", REPLICA],
    ["Always", { runStrategy: "Always" }, "Halted", UNMANAGED],
  ])("is %s for a running VM with the undo patch %j, to which %s was applied", (runStrategy, undo, applied, vmi) => {
    expect(release(adopt(undo, applied), vmi).spec).toEqual({ runStrategy });
  });
});
