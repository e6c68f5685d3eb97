import { expect, test } from "@jest/globals";
import { findChangeTask } from "../api/change-task.ts";
import { encodeReprotection } from "./reprotection.ts";
import { encodeManifest } from "./manifests.ts";

const machine = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata: { name: "web", namespace: "shop" } };
const withAnnotations = (annotations: Readonly<Record<string, string>>) => ({
  ...machine,
  metadata: { ...machine.metadata, annotations },
});
const task = {
  isChanged: false,
  protection: { name: "web", uid: "u-1", labels: {}, annotations: { team: "shop" }, spec: {} },
};

test("the task is stored on the VirtualMachine, and foreign content is ignored", () => {
  expect(
    findChangeTask(withAnnotations({ "twinrun.dev/change": JSON.stringify({ ...task, fields: { memory: "8Gi" } }) })),
  ).toEqual(task);
  expect(
    ["", "{", "[]", '{"fields":{}}'].map((text) => findChangeTask(withAnnotations({ "twinrun.dev/change": text }))),
  ).toEqual([undefined, undefined, undefined, undefined]);
});

test("the new protection repeats no recovery, and protects no other machine", () => {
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

test.each(["restart", "reset", "force-stop", "snapshot-request", "primary-node"])(
  "a manifest for Git omits the annotation %s",
  (name) => {
    expect(encodeManifest(withAnnotations({ team: "shop", [`twinrun.dev/${name}`]: "true" }))["metadata"]).toEqual(
      withAnnotations({ team: "shop" }).metadata,
    );
  },
);
