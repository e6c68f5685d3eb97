import { expect, test } from "@jest/globals";
import { AssertionFailed } from "../../lib/assert.ts";
import { keyOf, kindOf, pathOfKind, pathOfObject } from "./kube-object.ts";

const pods = kindOf("v1", "Pod");
const nodes = kindOf("v1", "Node");
const leases = kindOf("coordination.k8s.io/v1", "Lease");

test("paths", () => {
  expect(pathOfKind(pods)).toBe("/api/v1/pods");
  expect(pathOfKind(leases, "a")).toBe("/apis/coordination.k8s.io/v1/namespaces/a/leases");
  expect(pathOfObject({ kind: nodes, name: "n" })).toBe("/api/v1/nodes/n");
  expect(pathOfObject({ kind: pods, namespace: "a", name: "p" }, "log")).toBe("/api/v1/namespaces/a/pods/p/log");
  expect(pathOfObject({ kind: pods, namespace: "a", name: "../x" })).toBe("/api/v1/namespaces/a/pods/..%2Fx");
});

test("a reference that would mean another object is a bug", () => {
  expect(() => pathOfObject({ kind: pods, name: "p" })).toThrow(AssertionFailed);
  expect(() => pathOfObject({ kind: nodes, namespace: "a", name: "n" })).toThrow(AssertionFailed);
  expect(() => pathOfObject({ kind: nodes, name: "" })).toThrow(AssertionFailed);
  expect(() => kindOf("v1", "Pods")).toThrow(AssertionFailed);
});

test("the key of an object has its namespace, if it has one", () => {
  expect(keyOf({ namespace: "a", name: "b" })).toBe("a/b");
  expect(keyOf({ name: "b" })).toBe("b");
});
