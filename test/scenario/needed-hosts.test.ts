/** Isolation of a host that keeps failing. */
import { expect, test } from "@jest/globals";
import { OperatorScenario } from "./scenario.ts";

const TEMPLATE = "apply web select=ha=yes; wait 15";
const SPARE = "node node-c ha=yes";

async function failThreeTimes(setup: string): Promise<OperatorScenario> {
  const scenario = new OperatorScenario(false);
  const outages = "power node-a off; wait 8; power node-a on; wait 40;".repeat(3);
  await scenario.run(`node node-a ha=yes; node node-b ha=yes; ${setup}; ${outages}`.replaceAll(";", "\n"));
  return scenario;
}

function expectProtectedBy(scenario: OperatorScenario, node: string): void {
  expect(scenario.cluster.listKind("ProtectedVM")[0]?.["status"]).toMatchObject({
    standby: { node },
    conditions: expect.arrayContaining([expect.objectContaining({ type: "Ready", status: "True" })]),
  });
}

test.each([
  ["there is no third node", TEMPLATE],
  ["the third node is cordoned", `${TEMPLATE}; ${SPARE}; cordon node-c`],
])("a host stays in use if %s", async (_, setup) => {
  const scenario = await failThreeTimes(setup);
  expectProtectedBy(scenario, "node-a");
  expect(scenario.lines.join()).not.toContain("Isolated");
});

test.each([
  ["a template's", TEMPLATE],
  ["a VirtualMachine's own", "vm web stopped lan; apply web ref=web select=ha=yes; wait 15"],
])("a host is isolated if another node takes its place, with %s volumes", async (_, setup) => {
  const scenario = await failThreeTimes(`${setup}; ${SPARE}`);
  expectProtectedBy(scenario, "node-c");
  expect(scenario.lines.join()).toContain("ComponentIsolated");
});
