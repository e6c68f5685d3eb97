import { expect, test } from "@jest/globals";
import { encodeCpuAffinity, encodeCpuSelector } from "./cpu-scheduling.ts";
import type { Vmi } from "./vmi.ts";

const buildVmi = (cpu: NonNullable<Vmi["spec"]["domain"]["cpu"]>, affinity: object = {}): Vmi => ({
  apiVersion: "kubevirt.io/v1",
  kind: "VirtualMachineInstance",
  metadata: { name: "web", namespace: "shop", uid: "1" },
  spec: { affinity, domain: { cpu, devices: {} } },
});

test("a named model and required features select nodes, and the host modes do not", () => {
  const features = [{ name: "vmx" }, { name: "pcid", policy: "optional" }];
  expect(encodeCpuSelector(buildVmi({ model: "GraniteRapids", features }))).toEqual({
    "cpu-model.node.kubevirt.io/GraniteRapids": "true",
    "cpu-feature.node.kubevirt.io/vmx": "true",
  });
  expect(encodeCpuSelector(buildVmi({ model: "host-passthrough" }))).toEqual({});
});

test("a forbidden feature is added to each term of the affinity", () => {
  const withTerms = (nodeSelectorTerms: readonly object[]): object => ({
    nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } },
  });
  const [red, blue] = ["red", "blue"].map((key) => ({ key, operator: "Exists" }));
  const absent = { key: "cpu-feature.node.kubevirt.io/rtm", operator: "DoesNotExist" };
  const cpu = { model: "Westmere", features: [{ name: "rtm", policy: "forbid" }] };
  expect(
    encodeCpuAffinity(buildVmi(cpu, withTerms([{ matchExpressions: [red] }, { matchExpressions: [blue] }]))),
  ).toEqual(withTerms([{ matchExpressions: [red, absent] }, { matchExpressions: [blue, absent] }]));
});
