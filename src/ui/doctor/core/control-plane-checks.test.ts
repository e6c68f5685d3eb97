import { expect, test } from "@jest/globals";
import { buildNode } from "../../../../test/fixtures/ui/doctor-facts.ts";
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import { checkControlPlane } from "./control-plane-checks.ts";

function withRoles(name: string, roles: readonly string[], ready = "True"): Node {
  const labels = Object.fromEntries(roles.map((role) => [`node-role.kubernetes.io/${role}`, "true"]));
  return buildNode(name, { labels, ready });
}

const server = ["control-plane", "etcd"];
const [a, b, witness] = [withRoles("a", server), withRoles("b", server), withRoles("w", ["etcd"])];
const unlabeled = [withRoles("a", ["master"]), withRoles("b", ["control-plane"])];
const conditions = [
  { type: "Ready", status: "True" },
  { type: "EtcdIsVoter", status: "False" },
];

test.each<[string, readonly Node[], string, string]>([
  ["two servers and a witness", [a, b, witness], "note", "any one node (API servers on a, b; etcd on a, b, w)"],
  ["OpenShift's arbiter", [...unlabeled, withRoles("w", ["arbiter"])], "note", "etcd presumably on a, b, w"],
  ["a hosted control plane", [withRoles("a", []), withRoles("b", [])], "ok", "outside the cluster"],
  ["a server and an agent", [a, withRoles("b", [])], "warning", "not survive the loss of a ("],
  ["two servers alone", [a, b], "warning", "not survive the loss of a or b ("],
  ["two servers and a worker", [...unlabeled, withRoles("c", [])], "warning", "not survive the loss of a or b ("],
  ["one API server on three members", [a, withRoles("b", ["etcd"]), witness], "warning", "the loss of a ("],
  ["a witness that is down", [a, b, withRoles("w", ["etcd"], "Unknown")], "warning", "without w, "],
  ["a server that is down", [withRoles("a", server, "Unknown"), b, witness], "warning", "the loss of b or w:"],
  ["a member that does not vote", [a, b, { ...witness, status: { conditions } }], "warning", "the loss of a or b:"],
])("the control plane with %s", (_title, nodes, level, text) => {
  expect(checkControlPlane(nodes)).toMatchObject({ level, message: expect.stringContaining(text) });
});
