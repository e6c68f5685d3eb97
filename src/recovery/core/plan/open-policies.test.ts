import { expect, test } from "@jest/globals";
import type { Json } from "../../../lib/json-merge.ts";
import { findOpenPolicy } from "./open-policies.ts";

const labels = { "twinrun.dev/recovery-test": "web", "kubevirt.io": "virt-launcher" };
const isOpen = (spec: Json): boolean =>
  findOpenPolicy(
    [{ apiVersion: "networking.k8s.io/v1", kind: "NetworkPolicy", metadata: { name: "a" }, spec }],
    labels,
  ) !== undefined;
const [anybody, dns] = [{ ingress: [{}] }, { egress: [{ ports: [{ port: 53 }] }] }];
const expression = (operator: string, key: string, values?: readonly string[]): Json => ({
  podSelector: { matchExpressions: [{ key, operator, values }] },
});

test.each<[string, Json]>([
  ["every pod", { podSelector: {} }],
  ["its label", { podSelector: { matchLabels: { "kubevirt.io": "virt-launcher" } } }],
  ["pods without another label", expression("DoesNotExist", "app")],
  ["pods that are not of another kind", expression("NotIn", "kubevirt.io", ["virt-handler"])],
  ["pods with a label that it has", expression("Exists", "kubevirt.io")],
])("a policy for %s opens its network, if it allows any traffic", (_, selector) => {
  expect([isOpen({ ...selector, ...anybody }), isOpen({ ...selector, ...dns })]).toEqual([true, true]);
  expect(isOpen({ ...selector, ingress: [], policyTypes: ["Ingress", "Egress"] })).toBe(false);
});

test.each<[string, Json]>([
  ["another label", { podSelector: { matchLabels: { app: "web" } } }],
  ["another value", expression("In", "kubevirt.io", ["virt-handler"])],
  ["a label that it lacks", expression("Exists", "app")],
])("a policy for pods with %s does not apply", (_, selector) => {
  expect(isOpen({ ...selector, ...anybody })).toBe(false);
});
