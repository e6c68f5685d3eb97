import { expect, test } from "@jest/globals";
import { buildCondition, buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { mergeJson } from "../../lib/json-merge.ts";
import { findChangeTask } from "../api/change-task.ts";
import { createChangeTask, encodeChangeTask, encodeReprotection, findChangeStage } from "./change-steps.ts";
import { encodeManifest } from "./manifests.ts";

const machine = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata: { name: "web", namespace: "shop" } };
const withAnnotations = (annotations: Readonly<Record<string, string>>) => ({
  ...machine,
  metadata: { ...machine.metadata, annotations },
});
const vm = buildVmView({ annotations: { team: "shop", "twinrun.dev/failover-from": "node-a" } });
const task = createChangeTask(vm, { memory: "8Gi" });

test("the task is stored on the VirtualMachine, and foreign content is ignored", () => {
  expect(findChangeTask(mergeJson(machine, encodeChangeTask(task)) as typeof machine)).toEqual(task);
  expect(
    ["", "{", "[]", '{"fields":{}}'].map((text) => findChangeTask(withAnnotations({ "twinrun.dev/change": text }))),
  ).toEqual([undefined, undefined, undefined, undefined]);
});

test("the stage follows from the objects alone", () => {
  const changed = { ...task, isChanged: true };
  const unready = [buildCondition("Ready", "False", "Creating", "")];
  const next = buildVmView({ uid: "u-2", conditions: unready });
  expect([
    findChangeStage(task, machine, vm),
    findChangeStage(task, machine, { ...vm, metadata: { ...vm.metadata, deletionTimestamp: "2026-01-31T08:30:00Z" } }),
    findChangeStage(task, withAnnotations({ "twinrun.dev/original": "{}" }), undefined),
    findChangeStage(task, machine, undefined),
    findChangeStage(changed, machine, undefined),
    findChangeStage(changed, machine, { ...next, status: {} }),
    findChangeStage(changed, machine, next),
    findChangeStage(changed, machine, buildVmView({ uid: "u-2" })),
  ]).toEqual(["begun", "ending", "ending", "unprotected", "changed", "restarting", "protecting", "done"]);
});

test("the new protection repeats no request, no recovery, and protects no other machine", () => {
  const spec = {
    mode: "HighAvailability",
    recoverFrom: { use: "Takeover" },
    virtualMachineTemplate: {},
    virtualMachineRef: { name: "payroll" },
  };
  expect(encodeReprotection({ ...task, protection: { ...task.protection, spec } }, machine)).toEqual({
    metadata: {
      name: "web",
      namespace: "shop",
      labels: {},
      annotations: { team: "shop", "twinrun.dev/allow-restart": "true" },
    },
    spec: { mode: "HighAvailability", virtualMachineRef: { name: "web" } },
  });
});

test("the manifest of a protected VirtualMachine is what its owner wrote", () => {
  const adopted = {
    ...withAnnotations({ "twinrun.dev/original": '{"runStrategy":"Always"}' }),
    spec: { runStrategy: "Manual" },
  };
  expect(encodeManifest(adopted)).toEqual({ ...machine, spec: { runStrategy: "Always" } });
});
