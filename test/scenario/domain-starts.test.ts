/** Starts through virtctl, for which KubeVirt creates the VMI itself, from the template as the operator left it. */
import { describe, expect, jest, test } from "@jest/globals";
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { readText } from "../../src/lib/json-merge.ts";
import { findVmState } from "../../src/ui/core/vm-state.ts";
import { OperatorScenario } from "./scenario.ts";

const name = { namespace: "shop", name: "db" };
const APPLY = "apply db ref=db nodes=node-a,node-b";
const ADOPT = ["vm db", APPLY, "annotate db twinrun.dev/allow-restart true", "wait 25"];
const FAIL_OVER = [...ADOPT, "kill node-a", "wait 25"];
const SWITCH_BACK = ["annotate db twinrun.dev/switchover-to node-a", "wait 25"];
const STOP = ["virtctl stop db", "wait 15"];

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

  /** The agents are of a release that kills a QEMU of the wrong shape while libvirt starts it. */
  async function begin(commands: readonly string[]): Promise<void> {
    scenario = new OperatorScenario(crashes);
    await run("node node-a", "node node-b", ...commands);
    scenario.cluster.domainStarts.durationSeconds = 10;
    scenario.cluster.domainStarts.isInterrupted = (vmi, node) => scenario.agents.wantsOtherShape(vmi, node);
  }

  /** The operator sees the request before KubeVirt acts on it. Otherwise it replaces the VMI, as part of the stop. */
  function runVirtctl(verb: string): Promise<string> {
    jest.spyOn(scenario.cluster, "runKubeVirt").mockImplementationOnce(() => undefined);
    return run(`virtctl ${verb} db`, "wait 40");
  }

  const readState = (): string[] => scenario.listProtectedVms().map((vm) => findVmState(vm as ProtectedVmView));
  const readTemplateShape = (): string | undefined => {
    const { spec } = scenario.cluster.get("VirtualMachine", name) ?? {};
    return readText(spec, "template", "metadata", "annotations", vmiAnnotations.startedAs);
  };

  describe.each([
    ["a failover and a switchover back", [...FAIL_OVER, ...SWITCH_BACK], "primary"],
    ["a live protection and its switch back", ["vm db lan", "wait 5", APPLY, "wait 60", ...SWITCH_BACK], "primary"],
    ["a failover", FAIL_OVER, "standby"],
  ])("after %s", (__, history, shape) => {
    test.each([
      ["restart", []],
      ["start", STOP],
    ])("virtctl %s starts the VM at the first attempt", async (verb, before) => {
      await begin([...history, ...before]);
      const templateShape = readTemplateShape();
      const lines = await runVirtctl(verb);
      expect(lines).toContain("runs the guest");
      expect(lines).not.toMatch(/retries the start|it was started as/);
      expect([readState(), templateShape]).toEqual([["Protected"], shape]);
    });
  });

  test.each([
    ["primary", ADOPT, "standby"],
    ["standby", FAIL_OVER, "primary"],
  ])("a VMI that should be a %s is replaced without waiting for KubeVirt's retries", async (__, history, wrong) => {
    await begin([...history, ...STOP]);
    const template = { metadata: { annotations: { [vmiAnnotations.startedAs]: wrong } } };
    await run(`edit vm shop/db ${JSON.stringify({ spec: { template } })}`);
    const lines = await runVirtctl("start");
    // An operator that needs more passes corrects the owner's template before KubeVirt reads it, so no such VMI exists.
    expect(lines.includes(`it was started as ${wrong}`)).toBe(!(crashes && wrong === "standby"));
    expect(readState()).toEqual(["Protected"]);
  });

  test("a start that fails for a while is reported, and succeeds in the same pod", async () => {
    await begin(ADOPT);
    scenario.cluster.domainStarts.isInterrupted = () => true;
    expect(await run(...STOP, "virtctl start db", "wait 20")).toContain("QEMU unexpectedly closed the monitor");
    scenario.cluster.domainStarts.isInterrupted = () => false;
    expect(await run("wait 30")).not.toContain("delete VirtualMachineInstance");
    expect(readState()).toEqual(["Protected"]);
  });
});
