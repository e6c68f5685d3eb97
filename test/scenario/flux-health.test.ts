/** Flux's health check in config/flux, on the statuses that the operator writes. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "@jest/globals";
import { parse } from "yaml";
import { type Json, readObjects, readText } from "../../src/lib/json-merge.ts";
import { isCelTrue } from "../fixtures/api/cel.ts";
import { PresetScenario } from "./preset-scenario.ts";

const file = readFileSync(join(import.meta.dirname, "../../config/flux/health-checks.yaml"), "utf8");
const [check] = readObjects(parse(file), "spec", "healthCheckExprs");

const NEW = "apply web nodes=node-a,node-b";
const PROTECTED = `${NEW}; wait 12`;
const STOP = 'spec web {"runState":"Stopped"}';
const ADOPTION = "apply web ref=web nodes=node-a,node-b";

test.each([
  ["is being created", `${NEW}; wait 3`, "inProgress"],
  ["is protected", PROTECTED, "current"],
  ["has lost its standby", `${PROTECTED}; power node-b off; wait 8`, "inProgress"],
  ["is shutting down", `${PROTECTED}; grace 20; ${STOP}; wait 1`, "inProgress"],
  ["is stopped as specified", `${PROTECTED}; ${STOP}; wait 10`, "current"],
  ["has shut itself down", `${PROTECTED}; shutdown node-a; wait 10`, "inProgress"],
  ["is being deleted", `${PROTECTED}; delete web`, "inProgress"],
  ["may still get its VirtualMachine", `${ADOPTION}; skip 55; wait 1`, "inProgress"],
  ["has had no VirtualMachine for a minute", `${ADOPTION}; skip 60; wait 1`, "failed"],
  ["has lost its VirtualMachine", `vm web stopped; ${ADOPTION}; wait 15; delete-vm web; wait 2`, "failed"],
])("a ProtectedVM that %s", async (_, commands, expected) => {
  const scenario = new PresetScenario();
  await scenario.play(`node node-a; node node-b; ${commands}`);
  const object = JSON.parse(JSON.stringify(scenario.listProtectedVms()[0])) as Json;
  const result = ["failed", "current"].find((name) => isCelTrue(readText(check, name) ?? "", object));
  expect(result ?? "inProgress").toBe(expected);
});
