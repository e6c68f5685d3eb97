/** Access control for recoveries: limits on what a tenant or a compromised site can make the operator do with a vault. */
import { expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects, readPath } from "../../src/lib/json-merge.ts";
import { textWith } from "../fixtures/messages.ts";
import { OperatorScenario } from "./scenario.ts";

const TAKEOVER = "apply web recover=shop/web use=Takeover nodes=node-a,node-b";

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

async function start(commands: string, sources = ["far:shop"]): Promise<OperatorScenario> {
  const scenario = new OperatorScenario(false);
  scenario.cluster.recoverySite.sources = sources;
  await run(scenario, `node node-a; node node-b; ${commands}`);
  return scenario;
}

const readCondition = ({ cluster }: OperatorScenario, type: string): Json | undefined =>
  readObjects(cluster.listKind("ProtectedVM")[0], "status", "conditions").find((each) => each["type"] === type);

test.each([
  [[], "RecoveryNotAllowed"],
  [["far:bank"], "RecoveryNotAllowed"],
  [["near:shop"], "PointNotFound"],
])("with consent for %j a takeover stops nothing and does not reveal the VM", async (sources, reason) => {
  const scenario = await start(`keep shop/web 2; ${TAKEOVER}; wait 3`, sources);
  const stalled = readCondition(scenario, "Stalled");
  expect(stalled).toMatchObject({ reason, message: textWith("twinrun.dev/may-recover") });
  expect(stalled).toEqual(readCondition(await start(`${TAKEOVER}; wait 3`, sources), "Stalled"));
  expect(scenario.cluster.recoverySite.superseded).toEqual([]);
});

test.each(["far:shop", "far:*", "*:shop", "shop", "*"])(
  "a stalled takeover continues with consent for %s",
  async (source) => {
    const scenario = await start(`keep shop/web 2; ${TAKEOVER}; wait 3`, []);
    scenario.cluster.recoverySite.sources = [source];
    await run(scenario, "wait 35");
    expect(scenario.cluster.recoverySite.superseded).toEqual(["uid-of-shop/web-far"]);
  },
);

test("a move whose consent is withdrawn does not stop the VM", async () => {
  const scenario = await start(`keep shop/web 2; ${TAKEOVER} source=Running; wait 2`);
  scenario.cluster.recoverySite.sources = ["near:shop"];
  await run(scenario, "wait 15");
  expect(readCondition(scenario, "Stalled")).toMatchObject({ reason: "RecoveryNotAllowed" });
  expect(scenario.cluster.recoverySite.superseded).toEqual([]);
});

test("a takeover between VMs of one name continues with the uid that is added", async () => {
  const scenario = await start(`keep shop/web 2; keep shop/web 1 near; ${TAKEOVER}; wait 3`, ["*"]);
  await run(scenario, 'spec web {"recoverFrom":{"uid":"uid-of-shop/web-near"}}; wait 3');
  expect(scenario.cluster.recoverySite.superseded).toEqual(["uid-of-shop/web-near"]);
});

test("the VirtualMachine is built from the manifest of its point", async () => {
  const scenario = await start("keep shop/web 2");
  scenario.cluster.recoverySite.newestManifest = '{"spec":{"template":{"spec":{"domain":{"memory":{"guest":"1Mi"}}}}}}';
  await run(scenario, `${TAKEOVER} at=1; wait 15`);
  const [machine] = scenario.cluster.listKind("VirtualMachine");
  expect(readPath(machine, "spec", "template", "spec", "domain", "memory", "guest")).toBe("1Gi");
});

test.each([
  ["bank", false],
  ["shop", true],
])("a DRPolicy for namespace %s: the agents send points: %s", async (namespace, isSent) => {
  const scenario = await start("policy far-away objective=20");
  const policy = present(scenario.cluster.listKind("DRPolicy")[0], "the policy");
  scenario.cluster.put({ ...policy, spec: { ...policy.spec, allowedNamespaces: [namespace] } });
  await run(scenario, "apply one nodes=node-a,node-b policy=far-away; wait 15");
  const pair = present(scenario.cluster.listKind("GuestPair")[0], "the pair");
  expect(readPath(pair, "spec", "recovery") !== undefined).toBe(isSent);
});

test("a superseded VM without a standby is reported as stopped, not as running alone", async () => {
  const scenario = await start(
    "policy far-away objective=20; apply one nodes=node-a,node-b policy=far-away; wait 20; power node-b off; wait 10; vault superseded; wait 5",
  );
  const message = readCondition(scenario, "RecoveryPointFresh")?.["message"];
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "NotRunning", message });
});
