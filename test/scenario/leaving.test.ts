/** The options of an unprotect: a VM from a template becomes a VirtualMachine, and a released VM is restarted. */
import { describe, expect, test } from "@jest/globals";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { claimNameOf } from "../../src/cluster/core/guest/guest-source.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObject, readObjects, readText } from "../../src/lib/json-merge.ts";
import { PresetScenario } from "./preset-scenario.ts";
import { mayBeRunning } from "../../src/ui/core/unprotect-request.ts";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";

const web = { namespace: "shop", name: "web" };
const KEEP = "annotate web twinrun.dev/keep-vm true; wait 1";
const RESTART = "annotate web twinrun.dev/restart-on-release true";
const FAILOVER = "kill node-a; wait 15";
const STOP = "twinrun stop web; wait 15";

class LeavingScenario extends PresetScenario {
  static async start(commands: string, crashesAlways = false): Promise<LeavingScenario> {
    const scenario = new LeavingScenario(crashesAlways);
    await scenario.play(`node node-a; node node-b; ${commands}`);
    return scenario;
  }

  static withOptions(options = "", crashesAlways = false): Promise<LeavingScenario> {
    return LeavingScenario.start(`apply web nodes=node-a,node-b ${options}; wait 20`, crashesAlways);
  }

  list = (kind: string): readonly ClusterObject[] => this.cluster.listKind(kind);
  listNames = (kind: string): readonly string[] => this.list(kind).map(({ metadata }) => metadata.name);
  readWait = (): string | undefined => readText(this.readCondition("Ready"), "message");

  findVmi(node: string): ClusterObject {
    const found = this.list("VirtualMachineInstance").find((vmi) => readText(vmi, "status", "nodeName") === node);
    return present(found, `a VMI on ${node}`);
  }

  listStateClaims(vmi: string): readonly string[] {
    return this.list("PersistentVolumeClaim").flatMap(({ metadata: { name, labels } }) =>
      labels?.["persistent-state-for"] === vmi ? [name] : [],
    );
  }

  /** The VirtualMachine has the disks and the identity of `replica`, and nothing else is left. */
  expectConverted(replica: ClusterObject, runStrategy: string, stateClaims: readonly string[] = []): void {
    const [vm, ...others] = this.list("VirtualMachine");
    const spec = readObject(vm?.spec, "template", "spec");
    expect([this.list("ProtectedVM"), this.list("GuestPair"), others]).toEqual([[], [], []]);
    expect(vm?.spec).toMatchObject({ runStrategy, dataVolumeTemplates: [] });
    expect(describeMachine(spec)).toEqual(describeMachine(replica.spec));
    expect(this.listNames("PersistentVolumeClaim").toSorted()).toEqual(
      [...listClaims(spec), ...stateClaims].toSorted(),
    );
    expect(this.listStateClaims(vm?.metadata.name ?? "")).toEqual(stateClaims);
    expect(JSON.stringify([vm, this.list("DataVolume"), this.list("PersistentVolumeClaim")])).not.toMatch(
      /twinrun\.dev|startStrategy|hookSidecars|kubernetes\.io\/hostname/,
    );
  }
}

const listClaims = (spec: Json | undefined): readonly string[] =>
  readObjects(spec, "volumes").flatMap((volume) => claimNameOf(volume) ?? []);

function describeMachine(spec: Json | undefined): Json {
  const { firmware, devices } = readObject(spec, "domain");
  return { firmware, devices, claims: listClaims(spec) };
}

test("a released VM can be protected again", async () => {
  const protect = "apply web ref=web nodes=node-a,node-b; wait 25";
  const scenario = await LeavingScenario.start(`vm web stopped; ${protect}`);
  const before = scenario.listNames("GuestPair");
  await scenario.play(`${STOP}; delete web; wait 15; ${protect}`);
  expect(scenario.readCondition("Ready")).toMatchObject({ reason: "Protected" });
  expect(scenario.listNames("GuestPair")).not.toEqual(before);
});

describe("a VM from a template that is kept", () => {
  test.each([
    ...[1, 2, 3, 4, 5, 6].map((seconds) => `twinrun restart web; wait ${seconds}`),
    ...[STOP, `${STOP}; twinrun start web; wait 1`, "shutdown node-a; wait 15"],
  ])("runs if the prompt has said so, after %s", async (commands) => {
    const scenario = await LeavingScenario.withOptions();
    await scenario.play(`${KEEP}; ${commands}`);
    const isAnnounced = mayBeRunning(scenario.cluster.readStored("shop/web") as ProtectedVmView);
    await scenario.play("delete web; wait 30");
    const runStrategy = isAnnounced ? "RerunOnFailure" : "Halted";
    expect(scenario.list("VirtualMachine")).toMatchObject([{ spec: { runStrategy } }]);
  });

  test.each([
    ["runs", "", "node-a", "RerunOnFailure"],
    ["runs on its second replica", FAILOVER, "node-b", "RerunOnFailure"],
    ["has lost its first node", "power node-a off; wait 10", "node-b", "RerunOnFailure"],
  ])("and %s gets the disks and the TPM of its primary", async (_, commands, node, runStrategy) => {
    const scenario = await LeavingScenario.withOptions("tpm");
    await scenario.play(commands);
    const replica = scenario.findVmi(node);
    const state = scenario.listStateClaims(replica.metadata.name);
    await scenario.play(`${KEEP}; delete web; wait 90`);
    scenario.expectConverted(replica, runStrategy, state);
    expect(state).toHaveLength(1);
  });

  test("stays off if it was stopped, also when the operator dies after every step", async () => {
    const scenario = await LeavingScenario.withOptions("", true);
    await scenario.play(`wait 10; ${FAILOVER}`);
    const replica = scenario.findVmi("node-b");
    await scenario.play(`${STOP}; ${KEEP}; delete web; wait 60`);
    scenario.expectConverted(replica, "Halted");
    expect(scenario.list("VirtualMachineInstance")).toEqual([]);
  });

  test("starts only after its replica has ended, also with lagging caches", async () => {
    const scenario = await LeavingScenario.withOptions();
    const replica = scenario.findVmi("node-a");
    await scenario.play('spec web {"runStrategy":"Always"}; grace 10; lag VirtualMachine 3; lag DataVolume 3');
    await scenario.play(`${KEEP}; delete web; wait 60`);
    scenario.expectConverted(replica, "Always");
    const order = scenario.lines.filter((line) => /starts VirtualMachine|kubevirt .* is gone/.test(line));
    expect(order.map((line) => line.includes("starts"))).toEqual([false, false, true]);
  });

  test("first moves back to a claim of its owner", async () => {
    const scenario = await LeavingScenario.withOptions("claim");
    const replica = scenario.findVmi("node-a");
    await scenario.play(`${FAILOVER}; ${KEEP}; delete web; wait 45`);
    scenario.expectConverted(replica, "RerunOnFailure");
    expect(scenario.lines.join("\n")).toContain("must move back to node-a");
  });

  test("has the name of its VMI if it has persistent UEFI variables", async () => {
    const scenario = await LeavingScenario.start("apply web nodes=node-a,node-b");
    const domain = { firmware: { bootloader: { efi: { persistent: true, secureBoot: false } } } };
    scenario.edit("ProtectedVM", { virtualMachineTemplate: { spec: { template: { spec: { domain } } } } });
    await scenario.play("wait 20");
    const replica = scenario.findVmi("node-a");
    const state = scenario.listStateClaims(replica.metadata.name);
    await scenario.play(`${KEEP}; delete web; wait 30`);
    scenario.expectConverted(replica, "RerunOnFailure", state);
    expect(scenario.listNames("VirtualMachine")).toEqual([replica.metadata.name]);
  });

  test("stays protected while another VirtualMachine has its name", async () => {
    const scenario = await LeavingScenario.withOptions();
    const replica = scenario.findVmi("node-a");
    scenario.cluster.put({ apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata: web, spec: {} });
    await scenario.play(`${KEEP}; delete web; wait 10`);
    expect(scenario.readWait()).toContain("VirtualMachine web already exists");
    expect(scenario.cluster.listPairs()[0]?.spec.intent).toBe("Protect");
    scenario.cluster.erase("VirtualMachine", web);
    await scenario.play("wait 30");
    scenario.expectConverted(replica, "RerunOnFailure");
  });

  test("keeps running while its VirtualMachine is refused", async () => {
    const scenario = await LeavingScenario.withOptions();
    const replica = scenario.findVmi("node-a");
    await scenario.play(`refuse VirtualMachine exceeded quota; ${KEEP}; delete web; wait 20`);
    expect(scenario.readCondition("Stalled")?.["message"]).toContain("exceeded quota");
    expect(scenario.findVmi("node-a").metadata).toEqual(replica.metadata);
    await scenario.play("allow VirtualMachine; wait 45");
    scenario.expectConverted(replica, "RerunOnFailure");
  });

  test("loses no replica if its disk was emptied while it was stopped", async () => {
    const scenario = await LeavingScenario.withOptions();
    await scenario.play(`${FAILOVER}; ${STOP}; empty-volume node-b; ${KEEP}; delete web; wait 40`);
    expect(scenario.readWait()).toContain("would destroy the only copy");
    expect([scenario.list("VirtualMachine").length, scenario.list("DataVolume").length]).toEqual([0, 2]);
  });

  test("loses no volume if its GuestPair is lost, even with the annotation that discards the other replica", async () => {
    const scenario = await LeavingScenario.withOptions();
    await scenario.play(`${KEEP}; delete-pair web; annotate web twinrun.dev/discard-disks true; delete web; wait 15`);
    expect(scenario.readWait()).toContain("no VirtualMachine has taken over the VM's disks");
    expect(scenario.list("DataVolume")).toHaveLength(2);
  });

  test("gets its template if it was never placed", async () => {
    const scenario = await LeavingScenario.start(`apply web select=zone=none; wait 3; ${KEEP}; delete web; wait 10`);
    expect(scenario.list("ProtectedVM")).toEqual([]);
    expect(scenario.readVmSpec()).toMatchObject({ dataVolumeTemplates: [{ metadata: { name: "web-system" } }] });
  });

  test("does not block the deletion of its namespace", async () => {
    const scenario = await LeavingScenario.withOptions();
    const metadata = { name: "shop", deletionTimestamp: scenario.cluster.iso() };
    await scenario.play(KEEP);
    scenario.cluster.put({ apiVersion: "v1", kind: "Namespace", metadata });
    await scenario.play("refuse VirtualMachine the namespace is being terminated; delete web; wait 20");
    expect(scenario.names()).toEqual(["Namespace /shop"]);
  });
});

describe("an adopted VM that is to be restarted", () => {
  const ADOPT = "vm web stopped lan; apply web ref=web nodes=node-a,node-b; wait 20";

  test("boots once, in an ordinary VMI", async () => {
    const scenario = await LeavingScenario.start(`${ADOPT}; ${FAILOVER}; ${RESTART}; crash-always; delete web`);
    const before = scenario.lines.length;
    await scenario.play("wait 45");
    const [vmi, ...others] = scenario.list("VirtualMachineInstance");
    expect([scenario.list("ProtectedVM"), others, readText(vmi, "status", "phase")]).toEqual([[], [], "Running"]);
    expect(JSON.stringify(vmi)).not.toContain("twinrun.dev");
    expect(scenario.lines.slice(before).filter((line) => line.includes("starts VirtualMachine"))).toHaveLength(1);
  });

  test("stays off if it was stopped", async () => {
    const scenario = await LeavingScenario.start(`${ADOPT}; ${STOP}; ${RESTART}; delete web; wait 40`);
    expect([scenario.list("ProtectedVM"), scenario.list("VirtualMachineInstance")]).toEqual([[], []]);
  });
});

test("a read-only disk that is made writable does not boot from its empty copy", async () => {
  const scenario = await LeavingScenario.withOptions("cd-claim");
  await scenario.play(`forget web copied; ${FAILOVER}; unclean-stops; ${STOP}`);
  const disks = ["system", "iso"].map((name) => ({ name, disk: { bus: "virtio" } }));
  const template = { spec: { domain: { devices: { disks } } } };
  scenario.edit("ProtectedVM", { virtualMachineTemplate: { spec: { template } } });
  await scenario.play("twinrun start web; wait 15");
  expect(scenario.readCondition("Stalled")?.["message"]).toMatch(/disk iso .* was read-only.* on node-a.* undo/);
  expect(scenario.list("VirtualMachineInstance").map((vmi) => readText(vmi, "status", "nodeName"))).not.toContain(
    "node-b",
  );
});
