/** Power operations in unusual circumstances. The folders power-* have the timelines of the usual ones. */
import { describe, expect, test } from "@jest/globals";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { findStopAllowanceMs, offerPower, type PowerAction } from "../../src/ui/core/power-changes.ts";
import { findVmState } from "../../src/ui/core/vm-state.ts";
import { OperatorScenario } from "./scenario.ts";

const name = { namespace: "shop", name: "db" };
const APPLY = "apply db ref=db nodes=node-a,node-b";
const ADOPT = [APPLY, "annotate db twinrun.dev/allow-restart true", "wait 25"];
const STOP = 'spec db {"runState":"Stopped"}';
const RUN = 'spec db {"runState":"Running"}';
const REBOOT = ["power node-a off", "power node-b off", "wait 8", "power node-a on", "power node-b on", "wait 20"];
const applyStrategy = (runStrategy: string): string => `edit vm shop/db ${JSON.stringify({ spec: { runStrategy } })}`;

describe.each([
  ["a steady operator", false],
  ["an operator that dies after every action", true],
])("with %s", (_, crashes) => {
  let scenario: OperatorScenario;

  /** Returns the lines that the commands add to the timeline. */
  async function run(...commands: readonly string[]): Promise<string> {
    const before = scenario.lines.length;
    await scenario.run(commands.join("\n"));
    return scenario.lines.slice(before).join("\n");
  }
  function begin(...commands: readonly string[]): Promise<string> {
    scenario = new OperatorScenario(crashes);
    return run("node node-a", "node node-b", ...commands);
  }
  const readVm = (): ProtectedVmView => present(scenario.listProtectedVms()[0], "a ProtectedVM") as ProtectedVmView;
  const readState = (): string => findVmState(readVm());
  const readStrategy = (): unknown => scenario.cluster.get("VirtualMachine", name)?.spec?.["runStrategy"];

  /** Acts as the CLI does, and returns the timeline up to the end of its wait. */
  async function request(action: PowerAction, isForced = false): Promise<string> {
    const { refused, patch, evaluate } = offerPower(readVm(), action, { isForced });
    expect(refused).toBeUndefined();
    scenario.cluster.patch("ProtectedVM", name, patch);
    let lines = "";
    for (let seconds = 0; seconds < 30 && evaluate(readVm()).tag === "waiting"; seconds += 1) {
      lines += await run("wait 1");
    }
    expect(evaluate(readVm())).toMatchObject({ tag: "done" });
    return lines;
  }

  test("the wait for a reset whose call has timed out ends when the VM is reset", async () => {
    await begin("vm db", ...ADOPT);
    await request("reset");
    const { patch, evaluate } = offerPower(readVm(), "reset");
    scenario.cluster.patch("ProtectedVM", name, patch);
    expect((await run("slow-reset", "wait 30")).match(/reset VirtualMachineInstance/g)).toHaveLength(1);
    expect(evaluate(readVm())).toEqual({ tag: "waiting", message: "waiting for KubeVirt to reset the VM" });
    await run("late-reset", "wait 3");
    expect(evaluate(readVm()).tag).toBe("done");
  });

  test("each action's wait ends only after its effect, and the VM is never down", async () => {
    await begin("vm db", ...ADOPT);
    expect(await request("pause")).toContain("pause VirtualMachineInstance");
    expect(offerPower(readVm(), "reset").refused).toBeDefined();
    expect(await request("resume")).toContain("unpause VirtualMachineInstance");
    expect(await request("reset")).toContain("reset VirtualMachineInstance");
    expect(await request("restart")).toMatch(/guest shut down.*runs the guest/s);
    await request("pause");
    expect(await request("stop")).toMatch(/unpause.*guest shut down/s);
    expect(offerPower(readVm(), "stop").isReached).toBe(true);
    expect(await request("start")).toContain("runs the guest");
    expect(scenario.lines.filter((line) => /Warning|False Down/.test(line))).toEqual([]);
  });

  test("a guest OS gets the hour of a Windows preference, and so does the wait for it", async () => {
    await begin(
      "vm db stopped",
      'edit vm shop/db {"spec":{"template":{"spec":{"terminationGracePeriodSeconds":3600}}}}',
      ...ADOPT,
    );
    await run("grace 9999", STOP, "wait 5", "skip 3500", "wait 10");
    expect(readVm().status?.power?.phase).toBe("Stopping");
    expect(findStopAllowanceMs(readVm())).toBe(3_600_000);
    expect(await request("stop", true)).toContain("powers the guest off");
  });

  test("a VM that is created as Stopped does not boot until it is started", async () => {
    expect(await begin("apply db nodes=node-a,node-b", STOP, "wait 10")).not.toContain("VirtualMachineInstance");
    expect(readState()).toBe("Stopped");
    await run(RUN, "wait 15");
    expect(readState()).toBe("Protected");
  });

  test("a shutdown from inside outlasts a reboot of the nodes, and virtctl start ends it", async () => {
    await begin("vm db", ...ADOPT, 'spec db {"runStrategy":"Manual"}', "shutdown node-a", "wait 5");
    expect(await run(...REBOOT)).not.toContain("runs the guest");
    await run("virtctl start db", "wait 25");
    expect(readState()).toBe("Protected");
  });

  test("a VM that is shut down with its node boots with it", async () => {
    await begin("vm db", ...ADOPT);
    scenario.cluster.markNotReady("node-a");
    await run("shutdown node-a", "wait 3", ...REBOOT);
    expect(readState()).toBe("Protected");
  });

  test("a reapplied Always is left alone, survives a failover, and does not start a stopped VM", async () => {
    await begin("vm db", ...ADOPT);
    expect(await run(applyStrategy("Always"), "wait 5")).not.toContain("operator");
    await run("kill node-a", "wait 25");
    expect([readState(), readVm().status?.primary?.node]).toEqual(["Protected", "node-b"]);
    await run("virtctl stop db", "wait 10");
    expect(await run(applyStrategy("Always"), "wait 20")).not.toContain("runs the guest");
    expect(readVm().status?.power?.phase).toBe("Stopped");
  });

  test("under a reapplied Always, virtctl stop and start work through the strategy", async () => {
    await begin("vm db", ...ADOPT, applyStrategy("Always"), "wait 2", "virtctl stop db", "wait 10");
    expect([readState(), readStrategy()]).toEqual(["Stopped", "Halted"]);
    await run("virtctl start db", "wait 25");
    expect(readState()).toBe("Protected");
  });

  test("a VM that was adopted as Halted raises no warning, and ignores its reapplied manifest", async () => {
    expect(await begin("vm db stopped", ...ADOPT, applyStrategy("Halted"), "wait 10")).not.toMatch(/Warning|Stopping/);
    expect([readState(), readVm().status?.term]).toEqual(["Protected", 1]);
  });

  test("virtctl stop waits for an operator", async () => {
    await begin("vm db", ...ADOPT, "operator off", "virtctl stop db", "wait 20", "operator on", "wait 10");
    expect([readState(), readVm().status?.term]).toEqual(["Stopped", 1]);
  });

  test("virtctl stop also works without the admission policy", async () => {
    await begin("no-stop-policy", "vm db", ...ADOPT, "grace 2", "virtctl stop db", "wait 15");
    expect(readState()).toBe("Stopped");
  });

  test("virtctl start of a failed replica does not restart the VM", async () => {
    await begin("vm db", ...ADOPT, "operator off", "kill node-a", "wait 3");
    expect(await run("virtctl start db", "operator on", "wait 25")).not.toMatch(/Stopping|which fails/);
    expect(readState()).toBe("Protected");
  });

  test("virtctl start does not override runState", async () => {
    await begin("vm db", ...ADOPT, STOP, "wait 10");
    expect(await run("virtctl start db", "wait 15")).toContain("PowerRefused");
    expect(readVm().status?.power?.phase).toBe("Stopped");
  });

  test("a shutdown continues on the standby if the primary's node fails", async () => {
    await begin("vm db", ...ADOPT, "grace 10", STOP, "wait 4");
    expect(await run("power node-a off", "wait 25")).toMatch(/node-b +sees the guest shut down/);
    expect(readVm().status?.power?.phase).toBe("Stopped");
  });

  test("a stop that the owner cannot confirm is not reported as done", async () => {
    await begin(
      "vm db",
      ...ADOPT,
      "power node-b off",
      "wait 3",
      "power node-a off",
      "power node-b on",
      STOP,
      "wait 120",
    );
    expect([readState(), readVm().status?.power?.phase]).toEqual(["Unknown", "Stopping"]);
    expect(await run("power node-a on", "wait 10")).not.toContain("runs the guest");
    expect(readState()).toBe("Stopped");
  });

  test("a VM whose VirtualMachine is gone can be stopped, but not restarted", async () => {
    await begin("vm db", ...ADOPT, "delete-vm db", "wait 10");
    expect(await run("annotate db twinrun.dev/restart true", "wait 3")).toContain("PowerRefused");
    expect(await request("stop", true)).toContain("powers the guest off");
  });

  test("virtctl start does not boot a VM without protection that was stopped when it was protected", async () => {
    await begin("operator off", "vm db stopped", APPLY, STOP, "operator on", "wait 10");
    expect(await run("virtctl start db", "wait 30")).not.toMatch(/RestartNeeded|runs the guest/);
    expect(readState()).toBe("Stopped");
    await request("start");
    await run("wait 25");
    expect(readState()).toBe("Protected");
  });

  test("a stopped VM stays off when its protection ends", async () => {
    await begin("vm db", ...ADOPT, STOP, "wait 10", "delete db", "wait 15");
    expect([scenario.listProtectedVms(), readStrategy()]).toEqual([[], "Halted"]);
  });

  test.each([
    ["annotate db twinrun.dev/restart true", "Always"],
    [STOP, "Halted"],
  ])("a VM that is unprotected during its shutdown ends as requested: %s", async (command, strategy) => {
    await begin("vm db", ...ADOPT, "grace 5", command, "wait 3", "delete db", "wait 40");
    expect([scenario.listProtectedVms(), readStrategy()]).toEqual([[], strategy]);
  });

  test.each([
    ["restart", "guest shut down"],
    ["reset", "reset VirtualMachineInstance"],
  ] as const)("a %s that GitOps applies again is carried out once", async (action, effect) => {
    const apply = (value: string): Promise<string> => run(`annotate db twinrun.dev/${action} ${value}`, "wait 25");
    await begin("vm db", ...ADOPT);
    expect(await apply("true")).toContain(effect);
    expect(await apply("true")).not.toContain(effect);
    expect(await request(action)).toContain(effect);
    expect(await apply("again")).toContain(effect);
  });

  test("a live protection switches back once, if requested", async () => {
    await begin("vm db lan", "wait 5", APPLY, 'spec db {"liveProtection":{"switchBack":true}}', "wait 70");
    expect(readVm().status).toMatchObject({ liveProtection: { phase: "Moved" }, primary: { vmi: name } });
    await run("annotate db twinrun.dev/switchover-to node-b", "wait 40");
    expect([readState(), readVm().status?.primary?.node]).toEqual(["Protected", "node-b"]);
  });

  test("a switch back does not wait for an unrelated VM to be protected", async () => {
    await begin("vm db lan", "wait 5", APPLY, 'spec db {"liveProtection":{"switchBack":true}}');
    await run("apply web nodes=node-a,node-b", 'spec web {"failover":{"reprotect":"Manual"}}', "wait 12");
    const standby = scenario.cluster.listPairs().find(({ spec }) => spec.guest.startsWith("web"))?.spec.sides[1]?.vmi;
    scenario.cluster.remove("VirtualMachineInstance", present(standby, "the standby of web"));
    await run("wait 60");
    expect(scenario.listProtectedVms().map((vm) => findVmState(vm as ProtectedVmView))).toEqual([
      "Protected",
      "Unprotected",
    ]);
    expect(readVm().status?.primary?.vmi).toEqual(name);
  });
});
