import { expect, test } from "@jest/globals";
import { buildClusterFacts, buildNode, buildPod } from "../../../../test/fixtures/ui/doctor-facts.ts";
import { known } from "../../../lib/known.ts";
import { checkPowerOff } from "./power-off-checks.ts";

const names = ["node-a", "node-b", "witness"];
const listLines = (component: string, down?: string): readonly string[] =>
  checkPowerOff(
    buildClusterFacts({
      nodes: known(names.map((name) => buildNode(name, { ready: name === down ? "Unknown" : "True" }))),
      pods: known(names.map((name) => buildPod(component, name))),
    }),
  ).map(({ level, message }) => `${level}: ${message}`);

test("doctor names the servers that must stay on while the witness is down", () => {
  expect(listLines("etcd")).toEqual(["ok: a maintenance can begin on any one node"]);
  expect(listLines("etcd", "witness")).toEqual([
    expect.stringMatching(/^note: node-a must not be switched off yet: .* no majority/),
    expect.stringMatching(/^note: node-b must not be switched off yet: .* no majority/),
  ]);
});

test("a pair store without a report is unknown", () => {
  expect(listLines("pair-store")[0]).toMatch(/^unknown: .* the report on the pair store cannot be found/);
});
