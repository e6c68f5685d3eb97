/** No cancellation resumes a VM that another site runs. */
import { expect, test } from "@jest/globals";
import { type Json, readObjects, readPath } from "../../src/lib/json-merge.ts";
import { OperatorScenario } from "./scenario.ts";

const SUPERSEDED =
  "policy far objective=20; policy other objective=20; apply web nodes=node-a,node-b policy=far; wait 20; vault superseded; wait 5";
const REMOVE_POLICY = 'spec web {"disasterRecovery":null}';

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

async function start(commands: string): Promise<OperatorScenario> {
  const scenario = new OperatorScenario(false);
  await run(scenario, `node node-a; node node-b; ${commands}`);
  return scenario;
}

const readVm = ({ cluster }: OperatorScenario, ...path: string[]): unknown =>
  readPath(cluster.listKind("ProtectedVM")[0], ...path);
const readCondition = (scenario: OperatorScenario, type: string): Json | undefined =>
  readObjects(readVm(scenario, "status"), "conditions").find((each) => each["type"] === type);

/** The agents resume the VM as soon as this is no longer the policy whose vault has superseded it. */
const readAgentsPolicy = ({ cluster }: OperatorScenario): unknown =>
  readPath(cluster.listKind("GuestPair")[0], "spec", "recovery", "policy");

test.each(["", "abandon"])("an overtaken failback is not cancelled with the annotation %j", async (value) => {
  const scenario = await start(
    "keep shop/web 3; apply web recover=shop/web use=Takeover nodes=node-a,node-b; wait 25; annotate web twinrun.dev/return true; wait 7",
  );
  const policy = readAgentsPolicy(scenario);
  await run(scenario, `overtake; vault superseded; annotate web twinrun.dev/return ${value}; wait 10`);
  expect(readVm(scenario, "status", "recovery", "return", "phase")).toBe("Overtaken");
  expect(readAgentsPolicy(scenario)).toBe(policy);
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "NotRunning" });
});

test.each([
  ["removed", REMOVE_POLICY],
  ["replaced", 'spec web {"disasterRecovery":{"policyRef":{"name":"other"}}}'],
  ["removed while its nodes are down", `power node-a off; power node-b off; wait 70; ${REMOVE_POLICY}`],
])("a superseded VM stays paused when its DRPolicy is %s", async (_, change) => {
  expect(readAgentsPolicy(await start(`${SUPERSEDED}; ${change}; wait 5`))).toBe("far");
});

test("the removal takes effect when the vault gives the VM back", async () => {
  const scenario = await start(`${SUPERSEDED}; ${REMOVE_POLICY}; wait 5`);
  expect(readCondition(scenario, "RecoveryPointFresh")).toMatchObject({
    reason: "Superseded",
    message: expect.stringContaining("twinrun.dev/return=abandon"),
  });
  await run(scenario, "vault on; wait 5");
  expect(readAgentsPolicy(scenario)).toBeUndefined();
  expect(readCondition(scenario, "RecoveryPointFresh")).toBeUndefined();
});

test("the override releases the VM, and applies only once", async () => {
  const scenario = await start(
    `${SUPERSEDED}; annotate web twinrun.dev/return abandon; wait 5; ${REMOVE_POLICY}; wait 5`,
  );
  expect(readAgentsPolicy(scenario)).toBeUndefined();
  expect(readVm(scenario, "metadata", "annotations", "twinrun.dev/return")).toBeUndefined();
});

test("a VM that runs at a third site does not start a failback when its DRPolicy is removed", async () => {
  const scenario = await start(
    "policy far objective=20; keep shop/web 3; apply web recover=shop/web use=Takeover nodes=node-a,node-b policy=far; wait 30; " +
      `vault superseded; wait 5; ${REMOVE_POLICY}; annotate web twinrun.dev/return true; wait 10`,
  );
  expect(readAgentsPolicy(scenario)).toBe("far");
  expect(readVm(scenario, "status", "recovery", "return")).toMatchObject({
    obstacle: expect.stringContaining("third site"),
  });
});
