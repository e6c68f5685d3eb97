/** Operator validation of a VM's networks. */
import { expect, test } from "@jest/globals";
import { planPair } from "../../src/agent/core/pair-assignment.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects, readText } from "../../src/lib/json-merge.ts";
import { OperatorScenario } from "./scenario.ts";

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));
const protect = "apply web ref=web nodes=node-a,node-b";
const bridge = { type: "bridge" };
const leasing = { type: "bridge", ipam: { type: "whereabouts" } };

const readCondition = ({ cluster }: OperatorScenario, type: string): Json | undefined =>
  readObjects(cluster.listKind("ProtectedVM")[0], "status", "conditions").find((each) => each["type"] === type);

function setNetwork({ cluster }: OperatorScenario, config: Json | undefined): void {
  cluster.findAttachment = () => config && { spec: { config: JSON.stringify(config) } };
}

async function startVm(config: Json | undefined): Promise<OperatorScenario> {
  const scenario = new OperatorScenario();
  setNetwork(scenario, config);
  await run(scenario, "node node-a; node node-b; vm web lan; wait 3");
  return scenario;
}

test.each([
  { config: leasing, names: "whereabouts" },
  { config: { type: "kube-ovn" }, names: "lan.shop.ovn.kubernetes.io/layer2_forward" },
  { config: undefined, names: "shop/lan" },
])("[network-refused] a running VM stays untouched until its network is fixed: $names", async ({ config, names }) => {
  const scenario = await startVm(config);
  const read = (): unknown =>
    ["VirtualMachine", "VirtualMachineInstance", "GuestPair"].flatMap((kind) =>
      scenario.cluster.listKind(kind).map(({ metadata, spec }) => [metadata.uid, metadata.annotations, spec]),
    );
  const before = read();
  // A missing network may be part of the same commit, so the VM waits a minute for it.
  await run(scenario, `${protect}; annotate web twinrun.dev/allow-restart true; wait ${config === undefined ? 66 : 3}`);
  expect(readCondition(scenario, "Stalled")).toMatchObject({
    reason: "NotProtectable",
    message: expect.stringContaining(names),
  });
  expect(read()).toEqual(before);
  setNetwork(scenario, bridge);
  await run(scenario, "wait 30");
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
});

const warned = { reason: "Protected", message: expect.stringContaining("whereabouts") };

test("a VM that is protected already gets a warning, and new standbys", async () => {
  const scenario = await startVm(bridge);
  await run(scenario, `${protect}; wait 30`);
  setNetwork(scenario, leasing);
  await run(scenario, "kill node-b; wait 15");
  expect(readCondition(scenario, "Ready")).toMatchObject(warned);
});

test("an annotation turns the refusal into a warning", async () => {
  const scenario = await startVm(leasing);
  await run(scenario, `${protect}; annotate web twinrun.dev/allow-network-loss true; wait 30`);
  expect(readCondition(scenario, "Ready")).toMatchObject(warned);
});

test("agents get the MAC address that the pods request, except at the source of a migration", async () => {
  const scenario = await startVm(bridge);
  const listFiltered = (): unknown => {
    const pair = present(scenario.cluster.listPairs()[0], "a pair");
    const object = { namespace: "twinrun", name: "web", generation: 1 };
    const context = { object, annotations: pair.metadata.annotations ?? {}, recoveryDirectory: "/" };
    return ["node-a", "node-b"].map((node) => planPair(pair, context, node)?.request.filteredMacs);
  };
  await run(scenario, `hold Memory; ${protect}; wait 14`);
  const macs = scenario.cluster
    .listKind("VirtualMachineInstance")
    .flatMap(({ spec }) => readObjects(spec, "domain", "devices", "interfaces"))
    .flatMap((device) => readText(device, "macAddress") ?? []);
  expect(macs).toHaveLength(1);
  expect(listFiltered()).toEqual([undefined, macs]);
  await run(scenario, "hold; wait 20");
  expect(listFiltered()).toEqual([macs, macs]);
});

test("KubeVirt's reason for not creating a VMI reaches the status", async () => {
  const scenario = new OperatorScenario();
  await run(scenario, `node node-a; node node-b; vm web stopped lan; wait 1`);
  scenario.cluster.runKubeVirt = () => undefined;
  const conditions = [{ type: "Failure", status: "True", message: "exceeded quota: small" }];
  scenario.cluster.setStatus("VirtualMachine", { namespace: "shop", name: "web" }, { conditions });
  await run(scenario, `${protect}; wait 15`);
  expect(readCondition(scenario, "Ready")?.["message"]).toContain("exceeded quota: small");
});
