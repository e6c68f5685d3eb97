/** What users are told about renewals and failed switchovers, and the moves that wait for a trial. */
import { expect, test } from "@jest/globals";
import { findVmCondition, type ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { offerClear } from "../../src/ui/core/confirmations.ts";
import { checkPlannedWork } from "../../src/ui/doctor/core/planned-work-checks.ts";
import { OperatorScenario } from "./scenario.ts";

async function protect(...vms: readonly string[]): Promise<OperatorScenario> {
  const scenario = new OperatorScenario();
  const applies = vms.map((vm) => `apply ${vm} nodes=node-a,node-b`);
  await scenario.run(["node node-a", "node node-b", "node node-c", ...applies, "wait 20"].join("\n"));
  return scenario;
}

const readVm = (scenario: OperatorScenario): ProtectedVmView => scenario.listProtectedVms()[0] as ProtectedVmView;
const count = ({ lines }: OperatorScenario, text: string): number => lines.filter((line) => line.includes(text)).length;
const MOVE_STANDBY = 'spec web {"placement":{"nodes":["node-a","node-c"]}}';

test("a VM that cannot move stays Ready, names the restart, and is tried again with the next KubeVirt", async () => {
  const scenario = await protect("web");
  await scenario.run("outdate differs\nwait 30");
  const vm = readVm(scenario);
  expect(findVmCondition(vm, "Ready")?.status).toBe("True");
  expect(findVmCondition(vm, "Reconciling")).toMatchObject({ status: "False", reason: "RenewalBlocked" });
  expect(checkPlannedWork(vm)).toMatchObject([{ message: expect.stringContaining("twinrun restart web -n shop") }]);
  expect(count(scenario, "TrialStarted")).toBe(1);
  const metadata = { namespace: "kubevirt", name: "kubevirt" };
  scenario.cluster.put({ apiVersion: "kubevirt.io/v1", kind: "KubeVirt", metadata, spec: { imageTag: "next" } });
  await scenario.run("outdate\nwait 30");
  expect(findVmCondition(readVm(scenario), "Reconciling")?.reason).toBe("Settled");
  expect(readVm(scenario).status?.primary?.node).toBe("node-b");
});

test("a new placement does not discard a standby whose successor cannot take over", async () => {
  const scenario = await protect("web");
  await scenario.run(`outdate differs\n${MOVE_STANDBY}\nwait 20`);
  expect(readVm(scenario).status?.standby?.node).toBe("node-b");
  expect(findVmCondition(readVm(scenario), "Ready")?.status).toBe("True");
});

test("a new placement takes effect after a trial has passed", async () => {
  const scenario = await protect("web");
  await scenario.run(`outdate\n${MOVE_STANDBY}\nwait 40`);
  const { primary, standby } = readVm(scenario).status ?? {};
  expect([primary?.node, standby?.node].toSorted()).toEqual(["node-a", "node-c"]);
});

test("a trial VMI that is refused does not stall the VM", async () => {
  const scenario = await protect("web");
  await scenario.run("refuse VirtualMachineInstance exceeded quota\noutdate\nwait 10");
  expect(findVmCondition(readVm(scenario), "Stalled")?.status).toBe("False");
  expect(findVmCondition(readVm(scenario), "Reconciling")?.message).toContain("exceeded quota");
});

test("a trial VMI that KubeVirt keeps failing to start does not hold the turn until the timeout", async () => {
  const scenario = await protect("web");
  scenario.cluster.overQuota = "shop/web-trial";
  await scenario.run("outdate\nwait 10");
  // The first error is the cause.
  scenario.cluster.syncError = "unable to create virt-launcher client connection";
  await scenario.run("wait 2\nskip 90\nwait 5");
  expect(findVmCondition(readVm(scenario), "Reconciling")).toMatchObject({
    reason: "RenewalBlocked",
    message: expect.stringContaining("the trial VMI did not start: exceeded quota"),
  });
});

test.each(["delete web", "annotate web twinrun.dev/restart true", "power node-a off"])(
  "no trial VMI is left after: %s",
  async (command) => {
    const scenario = await protect("web");
    const listTrials = (): readonly string[] => scenario.names().filter((name) => name.includes("trial"));
    await scenario.run("outdate unknown\nwait 8");
    expect(listTrials()).toHaveLength(1);
    await scenario.run(`${command}\nwait 20`);
    expect(listTrials()).toEqual([]);
  },
);

test("after a reboot by a switchover, the history, doctor and maintenance say so until it is cleared", async () => {
  const scenario = await protect("web");
  await scenario.run("switchovers reboot\nannotate web twinrun.dev/switchover-to node-b\nwait 20\nmaintain node-b");
  const vm = readVm(scenario);
  expect(count(scenario, "SwitchedOver") + count(scenario, "ChangedSides")).toBe(0);
  expect(vm.status?.history?.map(({ says }) => says)).toContainEqual(expect.stringContaining("lost its memory"));
  expect(findVmCondition(vm, "Reconciling")?.reason).toBe("PlannedWorkPaused");
  expect(checkPlannedWork(vm)).toMatchObject([{ level: "failure" }]);
  expect(scenario.lines.at(-1)).toMatch(/may not begin.*faults clear web -n shop/);
  expect(offerClear(vm, "all").tag).toBe("possible");
  await scenario.run("annotate web twinrun.dev/clear-faults all\nwait 3");
  expect(checkPlannedWork(readVm(scenario))).toEqual([]);
  expect(offerClear(readVm(scenario), "all").tag).toBe("refused");
});

test("the boot of a HighAvailability VM that fails over during a switchover is no success, and pauses nothing", async () => {
  const scenario = await protect("web mode=HighAvailability");
  const request = "annotate web twinrun.dev/switchover-to node-b";
  await scenario.run(`refuse-handover node-a later\nmute node-a\n${request}\nwait 2\npower node-a off\nwait 10`);
  expect(readVm(scenario).status?.primary?.node).toBe("node-b");
  expect([count(scenario, "SwitchedOver"), count(scenario, "SwitchoverRefused")]).toEqual([0, 1]);
  expect(readVm(scenario).status?.switchoverFailure).toBeUndefined();
});

test("a group switches over only after the standbys of all its members are renewed", async () => {
  const scenario = await protect("web group=shop", "db group=shop");
  await scenario.run("outdate\nwait 60");
  const steps = scenario.lines.flatMap((line) => /Renewing|ChangedSides/.exec(line)?.[0] ?? []);
  expect(steps).toEqual(["Renewing", "Renewing", "ChangedSides", "ChangedSides"]);
});

test("after an upgrade from 0.3.0, the renewal begins only when the standby is verified", async () => {
  const scenario = await protect("web");
  scenario.agents.renewals.isVerificationRequired = true;
  await scenario.run("outdate-hook\nwait 40");
  expect(readVm(scenario).status?.primary?.node).toBe("node-a");
  expect(findVmCondition(readVm(scenario), "Reconciling")?.message).toContain("verification of its standby");
  expect(count(scenario, "Renewing")).toBe(0);
  scenario.agents.renewals.isVerificationRequired = false;
  await scenario.run("wait 20");
  expect(readVm(scenario).status?.primary?.node).toBe("node-b");
});
