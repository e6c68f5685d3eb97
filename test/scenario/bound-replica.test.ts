/** With guests.moveEitherReplica=false, an adopted VM's own replica still moves on request. */
import { expect, test } from "@jest/globals";
import { readObjects } from "../../src/lib/json-merge.ts";
import { OperatorScenario } from "./scenario.ts";

const ADOPTED =
  "node node-a ha=yes; node node-b ha=yes; vm db stopped lan on=node-a; apply db ref=db select=ha=yes; wait 20";

const play = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

async function adopt(commands: string): Promise<OperatorScenario> {
  const scenario = new OperatorScenario();
  scenario.cluster.settings = { movesEitherReplica: false };
  await play(scenario, `${ADOPTED}; node node-c ha=yes; ${commands}`);
  return scenario;
}

function readState({ cluster }: OperatorScenario): readonly unknown[] {
  const [vm] = cluster.listKind("ProtectedVM");
  const ready = readObjects(vm?.status, "conditions").find(({ type }) => type === "Ready");
  return [...(cluster.listPairs()[0]?.spec.sides ?? []).map(({ node }) => node).sort(), ready?.["status"]];
}

test("it moves when the placement is edited", async () => {
  const scenario = await adopt('spec db {"placement":{"nodeSelector":null,"nodes":["node-b","node-c"]}}; wait 60');
  expect(readState(scenario)).toEqual(["node-b", "node-c", "True"]);
});

test("it waits for a lost node until the Node is deleted", async () => {
  const scenario = await adopt("power node-a off; wait 120");
  expect(readState(scenario)).toEqual(["node-a", "node-b", "False"]);
  scenario.cluster.remove("Node", { name: "node-a" });
  await play(scenario, "wait 60");
  expect(readState(scenario)).toEqual(["node-b", "node-c", "True"]);
});

test("it follows its node's labels once the new default is set", async () => {
  const scenario = await adopt("wait 5");
  scenario.cluster.settings = {};
  await play(scenario, "wait 5; label node-a ha; wait 60");
  expect(readState(scenario)).toEqual(["node-b", "node-c", "True"]);
});
