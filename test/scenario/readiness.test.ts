/** The condition Ready while the primary's last report has its standby in sync. */
import { expect, test } from "@jest/globals";
import { CREATED_BY_LABEL } from "../../src/api/vmi-contract.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects } from "../../src/lib/json-merge.ts";
import { OperatorScenario } from "./scenario.ts";

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

const readCondition = ({ cluster }: OperatorScenario, type: string): Json | undefined =>
  readObjects(present(cluster.listKind("ProtectedVM")[0], "a VM"), "status", "conditions").find(
    (each) => each["type"] === type,
  );

/** The primary is on node-a. */
async function protectAndRun(commands: string): Promise<OperatorScenario> {
  const scenario = new OperatorScenario();
  await run(scenario, "node node-a; node node-b; apply web nodes=node-a,node-b; wait 42");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "True" });
  await run(scenario, commands);
  return scenario;
}

const setQuorum = (verb: "blind" | "sees", nodes: readonly string[]): string =>
  nodes.map((node) => `${verb} ${node} preferred; ${verb} ${node} alternate`).join(";");

test.each([[["node-a", "node-b"]], [["node-a"]], [["node-b"]]])(
  "is False while %j cannot reach the quorum",
  async (nodes) => {
    const scenario = await protectAndRun(`${setQuorum("blind", nodes)}; wait 3`);
    expect(readCondition(scenario, "Ready")).toMatchObject({
      status: "False",
      reason: "FailoverBlocked",
      message: expect.stringContaining(`${nodes[0] ?? ""} cannot use the quorum`),
    });
    expect(readCondition(scenario, "QuorumReachable")).toMatchObject({ status: "False" });
    expect(readCondition(scenario, "Running")).toMatchObject({ status: "True" });
    await run(scenario, `${setQuorum("sees", nodes)}; wait 3`);
    expect(readCondition(scenario, "Ready")).toMatchObject({ status: "True", reason: "Protected" });
  },
);

test("is False while the standby's uplink is down", async () => {
  const scenario = await protectAndRun("break node-b uplink/eth0 UplinkDown no carrier; wait 3");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "False", reason: "FailoverBlocked" });
  await run(scenario, "mend node-b uplink/eth0 UplinkDown; wait 3");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "True" });
});

test("is False while only the standby's bridge has no physical port", async () => {
  const scenario = await protectAndRun("bridge node-a isolated; bridge node-b isolated; wait 3");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "True" });
  await run(scenario, "bridge node-a connected; wait 3");
  const message = expect.stringContaining("on node-b (br1 has no physical port)");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "False", reason: "FailoverBlocked", message });
  await run(scenario, "bridge node-b connected; wait 3");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "True" });
});

test("[standby-node-shuts-down] is False while the standby's node shuts down, and the VM does not move there", async () => {
  const scenario = await protectAndRun("begin-shutdown node-b; wait 15");
  const message = "the standby on node-b ends, because its node is shutting down";
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "False", reason: "Unprotected", message });
  await run(scenario, "annotate web twinrun.dev/switchover-to node-b; wait 5; drain node-a; wait 10");
  expect(scenario.lines.join()).toContain(message);
  expect(scenario.lines.join()).not.toContain("hands over");
});

test("stays True if only the standby's kubelet has failed", async () => {
  const scenario = await protectAndRun("wait 1");
  scenario.cluster.markNotReady("node-b");
  await run(scenario, "wait 15");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "True" });
});

test("is False while the standby's pod is evicted or deleted, which leaves its VMI", async () => {
  const scenario = await protectAndRun("wait 1");
  const { cluster } = scenario;
  const vmi = cluster.listKind("VirtualMachineInstance").find(({ status }) => status?.["nodeName"] === "node-b");
  const { namespace, labels, uid = "" } = present(vmi, "a standby").metadata;
  const metadata = { namespace, name: "launcher", labels: { ...labels, [CREATED_BY_LABEL]: uid } };
  cluster.put({ apiVersion: "v1", kind: "Pod", metadata: { ...metadata, deletionTimestamp: cluster.iso() } });
  await run(scenario, "wait 2");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "False", reason: "Unprotected" });
});

test.each([
  ["node fails", "power node-b off; wait 8", "Unknown", "node-b is not Ready"],
  ["agent ends", "agent node-b off; wait 3", "Unknown", "node-b has no ready agent"],
  [
    "node fails during a change of the operator",
    "operator off; power node-b off; wait 8; operator on; wait 80",
    "Unknown",
    "node-b is not Ready",
  ],
  ["QEMU dies", "kill node-b; wait 2", "False", "node-b reports that it is not in sync"],
  ["VMI is deleted", "grace 30; delete-vmi second/web; wait 2", "False", "node-b is being deleted"],
])("is not True if the standby's %s after the primary's last report", async (_, fault, status, message) => {
  const scenario = await protectAndRun(`mute node-a; wait 1; ${fault}`);
  expect(readCondition(scenario, "Ready")).toMatchObject({ status, message: expect.stringContaining(message) });
});

test("a VM whose primary is lost while it runs alone is Unknown until its last report expires, and then Down", async () => {
  const scenario = await protectAndRun("power node-b off; wait 8; power node-a off; power node-b on; wait 10");
  expect(readCondition(scenario, "Running")).toMatchObject({ status: "Unknown" });
  await run(scenario, "wait 70");
  expect(readCondition(scenario, "Running")).toMatchObject({ reason: "Down" });
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "False" });
});

test("stays True if only the primary's reports are late", async () => {
  const scenario = await protectAndRun("mute node-a; wait 100");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "True" });
});

test("is False, not Unknown, if the primary reports the loss of the standby", async () => {
  const scenario = await protectAndRun("power node-b off; wait 8");
  expect(readCondition(scenario, "Ready")).toMatchObject({ status: "False", reason: "Unprotected" });
  expect(scenario.lines.join()).not.toContain("NotReported: the standby");
});
