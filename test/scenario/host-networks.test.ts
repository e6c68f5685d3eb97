/** A VM ends protected without help when a host's network is restarted, or a pod starts before Multus. */
import { expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects } from "../../src/lib/json-merge.ts";
import { OperatorScenario } from "./scenario.ts";

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

const readStatus = ({ cluster }: OperatorScenario): Json | undefined =>
  present(cluster.listKind("ProtectedVM")[0], "a VM").status;
const readReady = (scenario: OperatorScenario): Json | undefined =>
  readObjects(readStatus(scenario), "conditions").find(({ type }) => type === "Ready");
const listLines = ({ lines }: OperatorScenario, pattern: RegExp): readonly string[] =>
  lines.filter((line) => pattern.test(line));
const DELETION = /operator +delete VirtualMachineInstance/;

/** The primary is on node-a. The operator runs only when a real one would. */
async function protect({ options = "", crashes = false } = {}): Promise<OperatorScenario> {
  const scenario = new OperatorScenario(crashes);
  scenario.reconcilesEverySecond = crashes;
  await run(scenario, `node node-a; node node-b; vm db lan stopped; apply db ref=db nodes=node-a,node-b ${options}`);
  await run(scenario, "wait 10; twinrun start db; wait 50; grace 30");
  expect(readReady(scenario)).toMatchObject({ reason: "Protected" });
  scenario.cluster.lines.length = 0;
  return scenario;
}

/** Asserts in each second that a protected VM has both ports, and at the end that it was never booted again. */
async function expectRecovery(scenario: OperatorScenario, seconds: number): Promise<void> {
  const { cluster } = scenario;
  for (let second = 0; second < seconds; second += 1) {
    await run(scenario, "wait 1");
    const lost = cluster.listKind("VirtualMachineInstance").filter(cluster.hostNetworks.hasLostPort);
    expect([readReady(scenario)?.["status"], lost.length > 0]).not.toEqual(["True", true]);
  }
  expect(readReady(scenario)).toMatchObject({ reason: "Protected" });
  expect(listLines(scenario, /boots|lost its QEMU/)).toEqual([]);
}

test.each(
  [false, true].flatMap((crashes) => [
    { nodes: ["node-a"], primary: "node-b", replaced: 0, crashes },
    { nodes: ["node-b"], primary: "node-a", replaced: 1, crashes },
    { nodes: ["node-a", "node-b"], primary: "node-b", replaced: 1, crashes },
  ]),
)(
  "[network-restarts] the network of $nodes restarts (the operator crashes: $crashes)",
  async ({ nodes, primary, replaced, crashes }) => {
    const scenario = await protect({ crashes });
    await run(scenario, nodes.map((node) => `restart-network ${node}`).join(";"));
    await expectRecovery(scenario, 90);
    expect(scenario.agents.recordOf("db-00000000")?.owner).toBe(primary);
    expect(listLines(scenario, /operator +delete .*has left its bridge/)).toHaveLength(replaced);
  },
);

test("a primary without its port is not called protected while it waits for its switchover", async () => {
  const scenario = await protect();
  await run(scenario, "refuse-handover node-a busy; restart-network node-a; wait 20");
  expect(readReady(scenario)).toMatchObject({
    status: "False",
    message: expect.stringContaining("has left its bridge"),
  });
  expect(listLines(scenario, DELETION)).toEqual([]);
  await run(scenario, "allow-handover node-a");
  await expectRecovery(scenario, 30);
});

test("a VM that runs alone keeps running without its port, and moves when it has a standby again", async () => {
  const scenario = await protect();
  await run(scenario, "power node-b off; wait 10; restart-network node-a; wait 100");
  expect(readReady(scenario)).toMatchObject({
    status: "False",
    message: expect.stringContaining("has left its bridge"),
  });
  await run(scenario, "power node-b on");
  await expectRecovery(scenario, 60);
});

test.each([
  ["the VM would pause without it", "blind node-a preferred; blind node-a alternate", "sees node-a preferred"],
  ["its node is cordoned", "cordon node-b", "uncordon node-b"],
  ["the primary's agent is gone", "crash-agent node-a", "agent node-a on"],
  ["the primary's node shuts down", "begin-shutdown node-a", "cancel-shutdown node-a"],
  ["its uplink is down too", "break node-b uplink/eth0 UplinkDown no carrier", "mend node-b uplink/eth0 UplinkDown"],
  [
    "reprotect is Manual",
    'spec db {"failover":{"reprotect":"Manual"}}',
    'spec db {"failover":{"reprotect":"Automatic"}}',
  ],
])("[portless-standby-stays] a standby without its port stays in sync while %s", async (_, fault, repair) => {
  const scenario = await protect();
  await run(scenario, `${fault}; wait 2; restart-network node-b; wait 40`);
  expect(listLines(scenario, DELETION)).toEqual([]);
  expect(readReady(scenario)).toMatchObject({ status: "False", reason: "FailoverBlocked" });
  await run(scenario, repair);
  await expectRecovery(scenario, 70);
});

test("a standby without its port that has taken over is not deleted", async () => {
  const scenario = await protect();
  await run(scenario, "operator off; restart-network node-b; wait 2; power node-a off; wait 8; operator on; wait 120");
  expect(scenario.agents.recordOf("db-00000000")?.owner).toBe("node-b");
  expect(listLines(scenario, DELETION)).toEqual([]);
});

test("a standby that loses its port during a switchover is not deleted while the primary cannot report", async () => {
  const scenario = await protect({ options: "mode=HighAvailability" });
  await run(scenario, "move-seconds 8; mute node-a; restart-network node-a; wait 2; restart-network node-b; wait 10");
  expect(scenario.agents.recordOf("db-00000000")?.owner).toBe("node-b");
  expect(listLines(scenario, /operator +delete .*has left its bridge/)).toEqual([]);
  await run(scenario, "unmute node-a");
  await expectRecovery(scenario, 40);
});

test.each([
  ["without its port", "cordon node-b; restart-network node-b", "uncordon node-b"],
  ["on a drained node", "wait 1", "drain node-b"],
])("a standby %s is not deleted after a failover that no agent has reported", async (_, before, after) => {
  const scenario = await protect();
  await run(scenario, `${before}; wait 15; mute node-a; mute node-b; kill node-a; wait 3; ${after}; wait 5`);
  expect(scenario.agents.recordOf("db-00000000")?.owner).toBe("node-b");
  expect(listLines(scenario, DELETION)).toEqual([]);
});

const MOVE = 'spec db {"placement":{"nodes":["node-a","node-c"]}}';

test.each(
  [
    ["its node is drained", "wait 1", "drain node-b"],
    ["it can get a new port", "cordon node-b; restart-network node-b", "uncordon node-b"],
    ["its pod is renewed", "wait 1", "outdate-hook"],
    ["it is to move", "node node-c", MOVE],
  ].flatMap(([trigger = "", before, after]) => [
    // For the first seconds, the dead node is still Ready.
    [trigger, "waits for the quorum", before, `blind node-b preferred; power node-a off; wait 2; ${after}`],
    [trigger, "cannot report", before, `mute node-b; power node-a off; wait 7; ${after}`],
  ]),
)("the standby of a dead primary keeps the VM's memory when %s while it %s", async (_, __, before, fault) => {
  const scenario = await protect();
  await run(scenario, `${before}; wait 15; ${fault}; wait 20`);
  expect(listLines(scenario, DELETION)).toEqual([]);
  await run(scenario, "sees node-b preferred; unmute node-b; wait 5");
  expect(scenario.agents.recordOf("db-00000000")?.owner).toBe("node-b");
  expect(listLines(scenario, /boots|lost its QEMU/)).toEqual([]);
});

test("a late report of a lost port does not cost the next standby", async () => {
  const scenario = await protect();
  await run(scenario, "restart-network node-b; wait 33; mute node-b; wait 60; unmute node-b");
  await expectRecovery(scenario, 30);
  expect(listLines(scenario, DELETION)).toHaveLength(1);
});

test("a standby whose pod started before Multus is replaced, less and less often", async () => {
  const scenario = await protect();
  await run(scenario, "power node-a off; wait 30; multus node-a off; power node-a on; wait 12");
  const message = expect.stringContaining("its pod has started without the network shop/lan");
  expect(readReady(scenario)).toMatchObject({ status: "False", reason: "Unprotected", message });
  await run(scenario, "wait 500");
  const times = listLines(scenario, /operator +delete .*without the network/).map((line) => Number.parseInt(line));
  const gaps = times.slice(1).map((time, index) => time - (times[index] ?? 0));
  expect(gaps.length).toBeGreaterThan(3);
  expect(gaps[0]).toBeLessThan(40);
  expect(Math.min(...gaps.slice(-2))).toBeGreaterThanOrEqual(120);
  expect(Math.max(...gaps)).toBeLessThan(135);
  await run(scenario, "multus node-a on; wait 150");
  expect(readReady(scenario)).toMatchObject({ reason: "Protected" });
});

test("after a blackout, a VM whose pods both started before Multus is protected within a minute", async () => {
  const scenario = await protect();
  await run(scenario, "power node-a off; power node-b off; wait 100; multus node-a off; multus node-b off");
  await run(scenario, "power node-a on; power node-b on; wait 10; multus node-a on; multus node-b on; wait 50");
  expect(listLines(scenario, /starts without Multus/)).toHaveLength(2);
  expect(readReady(scenario)).toMatchObject({ reason: "Protected" });
});
