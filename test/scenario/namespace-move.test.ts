/** Replicas that an earlier release created in the shared namespace move into their VMs', and go when that is deleted. */
import { describe, expect, test } from "@jest/globals";
import { REVISION_LABEL, VERSION_LABEL } from "../../src/cluster/core/objects/cluster-objects.ts";
import { summarizePair } from "../../src/cluster/core/objects/pair-summary.ts";
import { type Json, readObjects, readPath } from "../../src/lib/json-merge.ts";
import { GUESTS, SYSTEM } from "./cluster.ts";
import { OperatorScenario } from "./scenario.ts";

const WEB = "apply web nodes=node-a,node-b secret";
const ADOPTED = "vm web stopped; apply web ref=web nodes=node-a,node-b";
const switchOver = (node: string): string => `annotate web twinrun.dev/switchover-to ${node}`;
const ON_SECOND = `wait 11; ${switchOver("node-b")}`;

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

async function upgradeFrom(commands: string, operatorDies = false): Promise<OperatorScenario> {
  const scenario = new OperatorScenario(operatorDies);
  scenario.cluster.release = "earlier";
  await run(scenario, `node node-a pool=x; node node-b pool=x; ${commands}; wait 12`);
  expect(listShared(scenario)).not.toEqual([]);
  scenario.cluster.release = "current";
  scenario.cluster.lines.length = 0;
  return scenario;
}

const listShared = (scenario: OperatorScenario): readonly string[] =>
  scenario.names().filter((name) => name.includes(GUESTS));
const grep = ({ lines }: OperatorScenario, pattern: RegExp): readonly string[] =>
  lines.filter((line) => pattern.test(line));
const readCondition = (scenario: OperatorScenario, type: string): Json | undefined =>
  readObjects(scenario.listProtectedVms()[0], "status", "conditions").find((each) => each["type"] === type);

function expectMoved(scenario: OperatorScenario): void {
  expect(listShared(scenario)).toEqual([]);
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
}

function expectDeferred(scenario: OperatorScenario, text: string, type = "Reconciling"): void {
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
  expect(readCondition(scenario, type)).toMatchObject({ message: expect.stringContaining(text) });
  expect(grep(scenario, /delete \w+ twinrun-guests\/web|hands over/)).toEqual([]);
}

describe("a replica in the shared namespace", () => {
  test.each([
    ["FaultTolerant", false],
    ["HighAvailability", true],
  ])("moves on two nodes, one VM at a time and without a restart: %s", async (mode, operatorDies) => {
    const scenario = await upgradeFrom(`${WEB} mode=${mode}; apply db nodes=node-a,node-b; ${ON_SECOND}`, operatorDies);
    for (let second = 0; second < 35; second += 1) {
      await run(scenario, "wait 1");
      expect(scenario.cluster.listPairs().some((pair) => summarizePair(pair).isRedundant)).toBe(true);
      expect(scenario.cluster.listKind("VirtualMachineInstance").length).toBeLessThanOrEqual(5);
    }
    expectMoved(scenario);
    expect(grep(scenario, /boots|as primary|lost its QEMU|copy Secret|create \w+ twinrun-guests/)).toEqual([]);
    expect(scenario.listProtectedVms().map((vm) => readPath(vm, "status", "term"))).toEqual([3, 1]);
  });

  test("stays while a quota refuses its successor's pod, and lets other VMs go first", async () => {
    const scenario = await upgradeFrom(`${WEB}; apply www nodes=node-a,node-b; ${ON_SECOND}`);
    scenario.cluster.overQuota = "shop/web";
    await run(scenario, "wait 5; skip 120; wait 18");
    expectDeferred(scenario, "exceeded quota");
    expect(listShared(scenario).join()).not.toContain("www");
    scenario.cluster.overQuota = undefined;
    await run(scenario, "wait 18");
    expectMoved(scenario);
  });

  test.each([
    ["refuse DataVolume no storage", "no storage", "Stalled", "allow DataVolume"],
    ["fail-starts no image", "no image", "Reconciling", "allow-starts; skip 600"],
    ["cordon node-b", "node-b", "Reconciling", "uncordon node-b"],
    ['spec web {"failover":{"reprotect":"Manual"}}', "reprotect", "Reconciling", 'spec web {"failover":null}'],
  ])("stays after %s", async (fault, text, type, fix) => {
    const scenario = await upgradeFrom(WEB);
    await run(scenario, `${fault}; wait 9`);
    expectDeferred(scenario, text, type);
    await run(scenario, `${fix}; wait 20`);
    expectMoved(scenario);
  });

  test.each([{ [REVISION_LABEL]: "next" }, { [VERSION_LABEL]: "0.1.0" }])(
    "stays while an agent has %j",
    async (labels) => {
      const scenario = await upgradeFrom(WEB);
      const metadata = { labels };
      scenario.cluster.patch("Pod", { namespace: SYSTEM, name: "agent-node-a" }, { metadata });
      await run(scenario, "wait 9");
      expectDeferred(scenario, "upgrade");
    },
  );

  test("that runs a VM on the pod network waits for the user's switchover", async () => {
    const scenario = await upgradeFrom(`${ADOPTED}; wait 4; ${ON_SECOND}`);
    await run(scenario, "wait 9");
    expectDeferred(scenario, "kubectl twinrun switchover web -n shop");
    await run(scenario, `${switchOver("node-a")}; wait 28`);
    expectMoved(scenario);
  });

  test("of a stopped VM keeps its volumes, and moves after the next start", async () => {
    const scenario = await upgradeFrom(`${WEB}; ${ON_SECOND}; wait 11; shutdown node-b`);
    await run(scenario, "wait 6");
    expect(grep(scenario, /operator +(create|delete)/)).toEqual([]);
    await run(scenario, "annotate web twinrun.dev/start true; wait 32");
    expect(grep(scenario, /as primary/)).toEqual([expect.stringContaining(GUESTS)]);
    expectMoved(scenario);
  });

  test.each([4, 6, 8, 10])("keeps its volumes if the primary's node fails %i s into the move", async (seconds) => {
    const scenario = await upgradeFrom(`${WEB} mode=HighAvailability`);
    await run(scenario, `grace 3; wait ${seconds}; power node-a off; wait 10`);
    expect(listShared(scenario).join()).toContain("PersistentVolumeClaim");
    expect(grep(scenario, /shop\/\S+ as primary/)).toEqual([]);
    expect(readPath(scenario.listProtectedVms()[0], "status", "primary")).not.toEqual(
      expect.objectContaining({ node: "node-b", vmi: expect.objectContaining({ namespace: "shop" }) }),
    );
  });

  test("that cannot start there moves although its VM is unprotected", async () => {
    const scenario = await upgradeFrom(WEB);
    scenario.cluster.overQuota = GUESTS;
    await run(scenario, "kill node-b; wait 5; skip 120; wait 16");
    expectMoved(scenario);
  });

  test("whose node is lost is replaced in the VM's namespace", async () => {
    const scenario = await upgradeFrom("apply web select=pool=x secret");
    await run(scenario, "node node-c pool=x; power node-b off; wait 6; skip 600; wait 12; power node-b on; wait 2");
    expect(grep(scenario, /copy Secret/)).toEqual([]);
    expectMoved(scenario);
  });

  test("that leaves its node for maintenance does not depend on the VM's quota", async () => {
    const scenario = await upgradeFrom("apply web select=pool=x");
    scenario.cluster.overQuota = "shop/";
    await run(scenario, "node node-c pool=x; maintain node-b; wait 14");
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
    expect(readPath(scenario.listProtectedVms()[0], "status", "standby", "node")).toBe("node-c");
  });
});

describe("the deletion of the VM's namespace", () => {
  async function deleteNamespace(scenario: OperatorScenario): Promise<void> {
    for (const kind of [
      "VirtualMachine",
      "ProtectedVM",
      "VirtualMachineInstance",
      "DataVolume",
      "PersistentVolumeClaim",
    ]) {
      scenario.cluster.refusals.set(kind, "the namespace is being terminated");
      for (const { metadata } of scenario.cluster.listKind(kind).filter((each) => each.metadata.namespace === "shop")) {
        scenario.cluster.remove(kind, metadata);
      }
      await run(scenario, "wait 1");
    }
    await run(scenario, "wait 5");
  }

  test.each([ADOPTED, `${WEB} claim`])("leaves nothing and needs no consent: %s", async (commands) => {
    const scenario = new OperatorScenario();
    await run(scenario, `node node-a; node node-b; ${commands}; wait 4; ${ON_SECOND}; wait 3`);
    await deleteNamespace(scenario);
    expect(scenario.names()).toEqual([]);
  });

  test("waits for consent while the last copy is in the shared namespace", async () => {
    const scenario = await upgradeFrom(`${ADOPTED}; wait 2`);
    await deleteNamespace(scenario);
    expect(readCondition(scenario, "Stalled")).toMatchObject({ reason: "LastCopy" });
  });
});
