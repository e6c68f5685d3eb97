/** What follows when a VM powers itself off, or fails its liveness probe. */
import { describe, expect, test } from "@jest/globals";
import { MAINTENANCE_ANNOTATION } from "../../src/api/requests.ts";
import { CREATED_BY_LABEL } from "../../src/api/vmi-contract.ts";
import { parseNotes } from "../../src/cluster/core/objects/guest-notes.ts";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObject, readPath } from "../../src/lib/json-merge.ts";
import { findVmState } from "../../src/ui/core/vm-state.ts";
import { PresetScenario } from "./preset-scenario.ts";

const PROTECT = "apply web ref=web nodes=node-a,node-b; annotate web twinrun.dev/allow-restart true";
const SHUT_DOWN = "shutdown node-a; edit vmi shop/web " + JSON.stringify({ status: { phase: "Succeeded" } });
const PANIC = "shutdown node-a; kill node-a";

let scenario: PresetScenario;

/** Returns the lines that the commands add to the timeline. */
async function play(commands: string): Promise<string> {
  const before = scenario.lines.length;
  await scenario.play(commands);
  return scenario.lines.slice(before).join("\n");
}

async function prepare(spec: Json = {}, { crashes = false, options = "stopped" } = {}): Promise<void> {
  scenario = new PresetScenario(crashes);
  await play(`node node-a; node node-b; vm web ${options}`);
  scenario.edit("VirtualMachine", { runStrategy: "Always", ...spec });
}

async function protect(...options: Parameters<typeof prepare>): Promise<void> {
  await prepare(...options);
  await play(`${PROTECT}; wait 16`);
  expect(readState()).toBe("Protected");
}

const readVm = (): ProtectedVmView => present(scenario.listProtectedVms()[0], "a ProtectedVM") as ProtectedVmView;
const readState = (): string => findVmState(readVm());

describe("a VM that powers itself off", () => {
  test.each([
    [{ runStrategy: "Always" }, SHUT_DOWN, "Protected"],
    [{ runStrategy: null, running: true }, PANIC, "Protected"],
    [{ runStrategy: "RerunOnFailure" }, PANIC, "Protected"],
    [{ runStrategy: "RerunOnFailure" }, SHUT_DOWN, "Stopped"],
    [{ runStrategy: "Manual" }, PANIC, "Stopped"],
    [{ runStrategy: "Once" }, PANIC, "Stopped"],
  ])("with %j, after %s, is %s", async (spec, end, state) => {
    await protect(spec);
    await play(`${end}; wait 20`);
    expect(readState()).toBe(state);
  });

  test("follows the ProtectedVM's runStrategy, also without a VirtualMachine", async () => {
    await protect();
    await play(`spec web {"runStrategy":"Manual"}; ${SHUT_DOWN}; wait 20`);
    expect(readState()).toBe("Stopped");
    scenario = new PresetScenario();
    await play('node node-a; node node-b; apply web nodes=node-a,node-b; spec web {"runStrategy":"Always"}; wait 15');
    expect(await play("shutdown node-a; wait 20")).toContain("runs the guest");
  });

  test("backs off and is down meanwhile, until it has run for ten minutes", async () => {
    await protect({}, { crashes: true });
    expect(await play("shutdown node-a; wait 15")).toContain("runs the guest");
    for (const seconds of [10, 20]) {
      expect(await play(`shutdown node-a; wait ${seconds}`)).not.toContain("runs the guest");
      expect([readState(), readVm().status?.power?.message]).toEqual(["Down", expect.stringContaining(`${seconds} s`)]);
      expect(await play("wait 20")).toContain("runs the guest");
    }
    expect(await play("skip 700; wait 11; shutdown node-a; wait 15")).toContain("runs the guest");
  });

  test("stays off if it has been off since long before an upgrade, and starts after later shutdowns", async () => {
    await protect();
    // The operator of that time noted the shutdown, and planned no restart.
    await play(
      `spec web {"runStrategy":"Once"}; forget web followsRunStrategy; wait 1; ${SHUT_DOWN}; wait 20; skip 700; wait 11`,
    );
    expect(await play('spec web {"runStrategy":null}; wait 10')).not.toContain("runs the guest");
    await play("annotate web twinrun.dev/start true; wait 20");
    expect(await play("shutdown node-a; wait 15")).toContain("runs the guest");
  });

  test("waits while its node runs on battery or is in maintenance", async () => {
    await protect();
    await play("drain node-b; wait 10; ail node-a ups/main OnBattery it is discharging; wait 2");
    expect(await play("shutdown node-a; wait 10")).not.toContain("runs the guest");
    scenario.cluster.patch(
      "Node",
      { namespace: "", name: "node-a" },
      { metadata: { annotations: { [MAINTENANCE_ANNOTATION]: "firmware" } } },
    );
    expect(await play("heal node-a; wait 10")).not.toContain("runs the guest");
    expect([readState(), readVm().status?.power?.message]).toEqual(["Stopped", expect.stringContaining("maintenance")]);
    expect(await play("resume node-a; wait 10")).toContain("runs the guest");
  });

  test("gets the hardware that waits for its restart, and stays off after a stop", async () => {
    await protect();
    await play('spec web {"hardware":{"cpus":4}}; wait 3; shutdown node-a; wait 25');
    expect(readVm().status?.hardware).toMatchObject({ phase: "Applied", cpus: 4 });
    expect(await play('shutdown node-a; wait 4; spec web {"runState":"Stopped"}; wait 30')).not.toContain(
      "runs the guest",
    );
  });
});

test("a stopped VM that is protected as Stopped never boots, and is released as Manual, like any VM that was Halted", async () => {
  await prepare({ runStrategy: "Halted" });
  const lines = await play(`${PROTECT}; spec web {"runState":"Stopped"}; wait 15`);
  expect([readState(), readVm().status?.power?.phase]).toEqual(["Stopped", "Stopped"]);
  expect(lines + (await play("delete web; wait 15"))).not.toMatch(/runs on|Warning/);
  expect([scenario.listProtectedVms(), scenario.readVmSpec()["runStrategy"]]).toEqual([[], "Manual"]);
});

describe("a VM with a liveness probe", () => {
  const livenessProbe = { tcpSocket: { port: 22 }, periodSeconds: 5 };
  const withProbe = (probe: Json = livenessProbe): Json => ({ template: { spec: { livenessProbe: probe } } });
  const readNote = (): unknown => parseNotes(present(scenario.cluster.listPairs()[0], "a pair"))?.liveness;
  const countResets = (lines: string): number => lines.split("reset VirtualMachineInstance").length - 1;

  /** KubeVirt rejects a spec that starts paused and has a probe. */
  async function playChecked(commands: string, seconds: number): Promise<void> {
    await play(commands);
    for (let second = 0; second < seconds; second += 1) {
      await play("wait 1");
      const instances = scenario.cluster.listKind("VirtualMachineInstance").map(({ spec }) => spec);
      for (const spec of [readObject(scenario.readVmSpec(), "template", "spec"), ...instances]) {
        expect([spec?.["startStrategy"], spec?.["livenessProbe"]]).toContain(undefined);
      }
    }
  }

  test("has it in no replica, retains it through a resize and an edit, and gets it back", async () => {
    await prepare(withProbe());
    await playChecked(PROTECT, 20);
    await playChecked('spec web {"hardware":{"cpus":4}}; annotate web twinrun.dev/restart now', 25);
    expect([readState(), readNote()]).toMatchObject(["Protected", { probe: livenessProbe }]);
    const edited = { guestAgentPing: {} };
    scenario.edit("VirtualMachine", { template: { spec: { startStrategy: null, livenessProbe: edited } } });
    await playChecked("wait 1", 2);
    expect(readNote()).toMatchObject({ probe: edited });
    await play("delete web; wait 20");
    expect(readPath(scenario.readVmSpec(), "template", "spec", "livenessProbe")).toEqual(edited);
  });

  test("is probed at the address of each replica's own pod", async () => {
    await protect(withProbe());
    const { uid = "", labels } = present(
      scenario.cluster.get("VirtualMachineInstance", { namespace: "shop", name: "web" }),
      "a VMI",
    ).metadata;
    for (const [name, podIP] of [
      ["forged", "192.0.2.1"],
      ["own", "192.0.2.2"],
    ] as const) {
      const metadata = { namespace: "shop", name, labels: { ...labels, [CREATED_BY_LABEL]: uid } };
      scenario.cluster.put({ apiVersion: "v1", kind: "Pod", metadata, status: { podIP } });
    }
    const own = scenario.cluster.get("Pod", { namespace: "shop", name: "own" })?.metadata.uid ?? "";
    scenario.cluster.setStatus(
      "VirtualMachineInstance",
      { namespace: "shop", name: "web" },
      { activePods: { [own]: "node-a" } },
    );
    await play("wait 2");
    expect(readNote()).toEqual({ probe: expect.anything(), addresses: { "node-a": "192.0.2.2" } });
  });

  test.each([false, true])(
    "is reset once for each failure, and stays protected (operator crashes: %s)",
    async (crashes) => {
      await protect(withProbe(), { crashes });
      expect(countResets(await play("hang node-a; wait 15"))).toBe(1);
      expect(countResets(await play("hang node-a; wait 15"))).toBe(1);
      expect([readState(), readVm().status?.term]).toEqual(["Protected", 1]);
    },
  );

  test("is not restarted if KubeVirt resets it after the call has timed out", async () => {
    await protect(withProbe());
    const lines = await play("slow-reset; hang node-a; wait 30; late-reset; wait 100");
    expect([countResets(lines), readState()]).toEqual([1, "Protected"]);
    expect(lines).not.toMatch(/restarted|PowerRefused/);
  });

  test("is restarted if no reset follows a call that has timed out", async () => {
    await protect(withProbe());
    expect(await play("slow-reset; hang node-a; wait 125")).toMatch(/PowerRefused.*restarted.*runs the guest/s);
  });

  test("is restarted if KubeVirt cannot reset it", async () => {
    await protect(withProbe());
    expect(await play("no-reset; hang node-a; wait 25")).toMatch(/LivenessProbeFailed.*restarted.*runs the guest/s);
    expect(readState()).toBe("Protected");
  });

  test.each([
    ["on its standby", "hang node-b"],
    ["while it is paused", 'spec web {"runState":"Paused"}; hang node-a'],
    ["while it shuts down", 'grace 20; spec web {"runState":"Stopped"}; hang node-a'],
    ["while it is frozen", "freeze shop/web; hang node-a"],
    ["before a failover", "operator off; hang node-a; wait 2; power node-a off; wait 8; operator on"],
  ])("is not reset for a failure %s", async (_, commands) => {
    await protect(withProbe());
    expect(await play(`${commands}; wait 10`)).not.toMatch(/LivenessProbeFailed|reset Virtual/);
  });

  test.each([
    [{ guestAgentPing: {} }, "Protected"],
    [{ guestAgentPing: {}, failureThreshold: 1 }, "Stalled"],
  ])("%j that runs is migrated only if the kubelet tolerates the pause: %s", async (probe, reason) => {
    await prepare(withProbe(probe), { options: "lan" });
    await play("wait 4; apply web ref=web nodes=node-a,node-b; wait 40");
    expect(scenario.readCondition("Ready")).toMatchObject({ reason });
  });
});

describe("objects of the VM's namespace", () => {
  const root = { name: "root", persistentVolumeClaim: { claimName: "web-disk" } };
  const token = { name: "token", serviceAccount: { serviceAccountName: "reader" } };
  const dump = { name: "dump", memoryDump: { claimName: "web-dump", hotpluggable: true } };
  const annotations = { "hooks.kubevirt.io/hookSidecars": '[{"configMap":{"name":"script"}}]' };
  const withVolumes = (...volumes: readonly Json[]): Json => ({ volumes, domain: { devices: { disks: null } } });

  test("both replicas get a ServiceAccount and a sidecar's ConfigMap, and a memory dump returns afterwards", async () => {
    await protect({ template: { metadata: { annotations }, spec: withVolumes(root, token, dump) } });
    const vmis = scenario.cluster.listKind("VirtualMachineInstance").map((vmi) => JSON.stringify(vmi));
    expect(vmis.map((vmi) => [/reader/, /script/, /dump/].map((each) => each.test(vmi)))).toEqual([
      [true, true, false],
      [true, true, false],
    ]);
    await play("delete web; wait 20");
    expect(readPath(scenario.readVmSpec(), "template", "spec", "volumes")).toEqual([root, token, dump]);
  });
});
