/** Every new replica is the machine that runs. No admission policy is in effect here, so every edit reaches the operator. */
import { describe, expect, test } from "@jest/globals";
import { PIN_ANNOTATION } from "../../src/api/pinned-machine.ts";
import { MACHINE_DIFFERS_MESSAGE } from "../../src/api/running-machine.ts";
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import type { ObjectName, Vmi } from "../../src/cluster/core/objects/cluster-objects.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObject, readObjects, readText } from "../../src/lib/json-merge.ts";
import { planProtectedVm } from "../../src/operator/core/protected-vm.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";

const onNetwork = (networkName: string): Json => ({ networks: [{ name: "lan", multus: { networkName } }] });
const devices = (fields: Json): Json => ({ domain: { devices: fields } });
const movedDisk = devices({ disks: [{ name: "system", disk: { bus: "virtio", pciAddress: "0000:03:00.0" } }] });
const restart = "annotate web twinrun.dev/restart now; wait 40";

class PinScenario extends PresetScenario {
  static async start(kind: string, before?: (scenario: PinScenario) => void): Promise<PinScenario> {
    const scenario = new PinScenario();
    await scenario.addLargeNode("node-a");
    await scenario.addLargeNode("node-b");
    await scenario.play(kind === "template" ? "apply web select=zone=red" : `vm web stopped lan; ${protectVm}`);
    scenario.editInstance({ ...devices({ interfaces: [{ name: "lan", bridge: {} }] }), ...onNetwork("lan") });
    before?.(scenario);
    await scenario.play("wait 20");
    scenario.expectProtected();
    return scenario;
  }

  editInstance(spec: Json, metadata?: Json): void {
    const template = { template: { spec, metadata } };
    if (this.cluster.listKind("VirtualMachine").length === 0) {
      this.edit("ProtectedVM", { virtualMachineTemplate: { spec: template } });
    } else {
      this.edit("VirtualMachine", template);
    }
  }

  get replicas(): readonly Vmi[] {
    return this.cluster.listKind("VirtualMachineInstance");
  }

  get secondName(): ObjectName {
    return present(this.cluster.listPairs()[0]?.spec.sides[1], "a second replica").vmi;
  }

  get uids(): readonly unknown[] {
    return this.replicas.map(({ metadata }) => metadata.uid);
  }

  get networks(): readonly unknown[] {
    return this.replicas.map(({ spec }) => readText(readObjects(spec, "networks")[0], "multus", "networkName"));
  }

  get diskBuses(): readonly unknown[] {
    return this.replicas.map((vmi) => /"@bus":"(\w+)"/.exec(this.agents.machines.describe(vmi))?.[1]);
  }

  get hardware(): Json {
    return readObject(this.cluster.listKind("ProtectedVM")[0], "status", "hardware");
  }

  /** As an operator of an earlier release leaves the GuestPair. */
  forgetPin(): void {
    for (const { metadata } of this.cluster.listPairs()) {
      const name = { namespace: metadata.namespace ?? "", name: metadata.name };
      this.cluster.patch("GuestPair", name, { metadata: { annotations: { [PIN_ANNOTATION]: null } } });
    }
  }

  expectProtected(): void {
    expect(this.readCondition("Ready")).toMatchObject({ reason: "Protected" });
  }

  async expectSettled(): Promise<void> {
    const logged = this.lines.length;
    await this.play("wait 30");
    expect(this.lines.slice(logged)).toEqual([]);
  }

  /** Loses the standby, then the primary, and then the new primary. */
  async replaceReplicas(check: () => void): Promise<void> {
    for (const node of ["node-b", "node-a", "node-b"]) {
      await this.play(`kill ${node}; wait 20`);
      this.expectProtected();
      check();
    }
  }
}

describe.each(["adopted", "template"])("a VM (%s)", (kind) => {
  test("stays on its network after an edit, until it is restarted", async () => {
    const scenario = await PinScenario.start(kind);
    expect(scenario.hardware).toMatchObject({ phase: "Applied" });
    scenario.editInstance(onNetwork("vlan30"));
    await scenario.replaceReplicas(() => {
      expect(scenario.networks).toEqual(["lan", "lan"]);
      expect(scenario.hardware).toMatchObject({
        phase: "RestartRequired",
        message: expect.stringMatching(/spec\.networks changed.*kubectl twinrun restart/),
        interfaces: [{ network: "lan" }],
      });
    });
    await scenario.expectSettled();
    await scenario.play(restart);
    scenario.expectProtected();
    expect(scenario.networks).toEqual(["vlan30", "vlan30"]);
    expect(scenario.hardware).toMatchObject({ phase: "Applied" });
  });

  test.each([
    ["cannot be protected", devices({ disks: [{ name: "system", lun: {} }] }), "NotProtectable"],
    ["fits no node", { domain: { memory: { guest: "2Ti" } } }, "NotStalled"],
  ])("gets new standbys, and is not restarted, after an edit that %s", async (_, edit, reason) => {
    const scenario = await PinScenario.start(kind);
    scenario.editInstance(edit);
    await scenario.replaceReplicas(() => expect(JSON.stringify(scenario.replicas)).not.toMatch(/"lun"|2Ti/));
    expect(scenario.readCondition("Stalled")).toMatchObject({ reason });
    const { uids } = scenario;
    await scenario.play(restart);
    expect(scenario.uids).toEqual(uids);
    expect(scenario.lines.join()).toContain("the VM could not start again");
    scenario.expectProtected();
  });

  test("keeps the address of a disk after an edit, until it is restarted", async () => {
    const scenario = await PinScenario.start(kind);
    scenario.editInstance(movedDisk);
    await scenario.replaceReplicas(() => expect(scenario.diskBuses).toEqual(["7", "7"]));
    await scenario.play(restart);
    expect(scenario.diskBuses).toEqual(["03", "03"]);
  });

  test("gets an unknown field and a network annotation only at a restart, and a toleration at once", async () => {
    const scenario = await PinScenario.start(kind);
    const annotations = { "lan.shop.ovn.kubernetes.io/logical_switch": "other" };
    scenario.editInstance({ future: true, tolerations: [{ key: "a" }] }, { annotations });
    await scenario.replaceReplicas(() =>
      expect(JSON.stringify(scenario.replicas)).not.toMatch(/future|logical_switch/),
    );
    const tolerant = { spec: { tolerations: [{ key: "a" }] } };
    expect(scenario.replicas).toMatchObject([tolerant, tolerant]);
    await scenario.play(restart);
    const edited = { metadata: { annotations }, spec: { future: true } };
    expect(scenario.replicas).toMatchObject([edited, edited]);
  });

  test.each(["FaultTolerant", "HighAvailability"])("keeps its layout on new launchers in mode %s", async (mode) => {
    const scenario = await PinScenario.start(kind, (each) => each.edit("ProtectedVM", { mode }));
    scenario.agents.machines.firstBus = 13;
    await scenario.replaceReplicas(() => expect(scenario.diskBuses).toEqual(["7", "7"]));
    await scenario.play("kill node-a; kill node-b; wait 30");
    expect(scenario.diskBuses).toEqual(["7", "7"]);
    await scenario.play(restart);
    scenario.expectProtected();
    expect(scenario.diskBuses).toEqual(["13", "13"]);
  });

  test("keeps its machine type at a restart, unless the nodes no longer offer it", async () => {
    const scenario = await PinScenario.start(kind);
    const readTypes = (): unknown[] => scenario.replicas.map(({ spec }) => readText(spec, "domain", "machine", "type"));
    const offer = (version: string, value: string | null): void => {
      const labels = { [`machine-type.node.kubevirt.io/pc-q35-rhel${version}`]: value };
      ["node-a", "node-b"].forEach((name) =>
        scenario.cluster.patch("Node", { namespace: "", name }, { metadata: { labels } }),
      );
    };
    offer("9.8.0", "true");
    await scenario.play(restart);
    expect(readTypes()).toEqual(["pc-q35-rhel9.6.0", "pc-q35-rhel9.6.0"]);
    offer("9.8.0", null);
    offer("9.6.0", null);
    await scenario.play(restart.replace("now", "again"));
    scenario.expectProtected();
    expect(readTypes()).toEqual(["pc-q35-rhel9.4.0", "pc-q35-rhel9.4.0"]);
  });

  test("gets a new standby if the first one was built differently before the pin was known", async () => {
    const scenario = await PinScenario.start(kind, ({ agents }) => (agents.machines.isReported = false));
    scenario.agents.machines.firstBus = 13;
    await scenario.play("kill node-b; wait 20");
    expect(scenario.diskBuses).toEqual(["7", "13"]);
    scenario.forgetPin();
    scenario.agents.machines.isReported = true;
    await scenario.play("wait 20");
    scenario.expectProtected();
    expect(scenario.diskBuses).toEqual(["7", "7"]);
  });

  test("that was edited under an earlier release gets a standby on the primary's network", async () => {
    const scenario = await PinScenario.start(kind);
    scenario.editInstance(onNetwork("vlan30"));
    scenario.cluster.patch("VirtualMachineInstance", scenario.secondName, { spec: onNetwork("vlan30") });
    scenario.forgetPin();
    await scenario.play("wait 20");
    scenario.expectProtected();
    expect(scenario.networks).toEqual(["lan", "lan"]);
    expect(scenario.hardware).toMatchObject({ phase: "RestartRequired" });
  });
});

test("equal replicas are left alone when Twinrun is upgraded", async () => {
  const scenario = await PinScenario.start("adopted", ({ agents }) => (agents.machines.isReported = false));
  const { uids } = scenario;
  scenario.forgetPin();
  scenario.agents.machines.isReported = true;
  await scenario.play("wait 20");
  expect(scenario.uids).toEqual(uids);
  expect(scenario.hardware).toMatchObject({ phase: "Applied" });
});

test("an edit that is older than the pin can be reverted when the hook refuses the standby", async () => {
  const scenario = await PinScenario.start("adopted");
  scenario.editInstance(devices({ rng: {} }));
  scenario.forgetPin();
  await scenario.play("wait 5; kill node-b; wait 20");
  const message = `${MACHINE_DIFFERS_MESSAGE}: only this VMI has rng`;
  const conditions = [{ type: "Synchronized", status: "False", message }];
  scenario.cluster.setStatus("VirtualMachineInstance", scenario.secondName, { conditions });
  scenario.editInstance(devices({ rng: null }));
  await scenario.play("wait 5; kill node-b; wait 20");
  expect(JSON.stringify(scenario.replicas)).not.toContain("rng");
  expect(scenario.hardware).toMatchObject({ phase: "Applied" });
});

test("a standby that differs despite the pin is not recreated in a loop", async () => {
  const scenario = await PinScenario.start("adopted");
  scenario.agents.machines.rewrite = (text): string => text.replace('"@bus":"7"', '"@bus":"8"');
  await scenario.play("kill node-b; wait 20");
  expect(scenario.readCondition("Ready")).toMatchObject({ status: "False" });
  const { uids } = scenario;
  await scenario.play("wait 120");
  expect(scenario.uids).toEqual(uids);
});

test("the pin follows a primary whose libvirt describes the machine in more detail", async () => {
  const scenario = await PinScenario.start("adopted");
  scenario.agents.machines.rewrite = (text): string => text.replace('"custom"}', '"custom","@check":"full"}');
  await scenario.replaceReplicas(() => undefined);
  expect(scenario.replicas.at(-1)?.metadata.annotations?.[vmiAnnotations.runningMachine]).toContain("@check");
  await scenario.expectSettled();
});

test("a description with anything but the allowed facts reaches no object", async () => {
  const scenario = await PinScenario.start("adopted", ({ agents }) => {
    agents.machines.rewrite = (text): string => text.replace("{", '{"emulator":"/bin/other",');
  });
  await scenario.play("kill node-b; wait 20");
  scenario.expectProtected();
  const objects = [...scenario.replicas, ...scenario.cluster.listPairs()].map(({ metadata }) => metadata);
  expect(JSON.stringify([objects, scenario.readVmSpec()])).not.toContain("/bin/other");
});

test("the GuestPair has no cloud-init data, and a new standby has", async () => {
  const volumes = [
    { name: "system", persistentVolumeClaim: { claimName: "web-disk" } },
    { name: "init", cloudInitNoCloud: { userData: "password: hunter2" } },
  ];
  const scenario = await PinScenario.start("adopted", (each) => each.editInstance({ volumes }));
  scenario.editInstance(onNetwork("vlan30"));
  await scenario.replaceReplicas(() => {
    expect(JSON.stringify(scenario.cluster.listPairs())).not.toContain("hunter2");
    expect(scenario.replicas.map(({ spec }) => readObjects(spec, "volumes")[1])).toEqual([volumes[1], volumes[1]]);
  });
});

test("an edit stays in the VirtualMachine, where it can be reverted, and outlasts the protection", async () => {
  const scenario = await PinScenario.start("adopted");
  scenario.editInstance(onNetwork("vlan30"));
  await scenario.play("crash-always; kill node-a; wait 30");
  expect(scenario.networks).toEqual(["lan", "lan"]);
  expect(scenario.readVmSpec()).toMatchObject({ template: { spec: onNetwork("vlan30") } });
  scenario.editInstance(onNetwork("lan"));
  await scenario.play("wait 10");
  expect(scenario.hardware).toMatchObject({ phase: "Applied" });
  scenario.editInstance(onNetwork("vlan40"));
  await scenario.play("kill node-a; wait 30; delete web; wait 60");
  expect(scenario.readVmSpec()).toMatchObject({ template: { spec: onNetwork("vlan40") } });
  expect(JSON.stringify(scenario.cluster.listKind("VirtualMachine"))).not.toContain("twinrun.dev");
});

test("a standby that KubeVirt creates from the edited template is replaced", async () => {
  const scenario = await PinScenario.start("adopted");
  await scenario.play("kill node-a; wait 20");
  scenario.editInstance(onNetwork("vlan30"));
  await scenario.play("operator off; erase-vmi shop/web; virtctl start web; wait 15; operator on; wait 30");
  scenario.expectProtected();
  expect(scenario.networks).toEqual(["lan", "lan"]);
});

test("another preference waits for a restart", async () => {
  const scenario = await PresetScenario.withVm("u1.medium", "alpine");
  await scenario.play(`${protectVm}; wait 20`);
  const listDomains = (): readonly Json[] =>
    scenario.cluster
      .listKind("VirtualMachineInstance")
      .map(({ spec }) => ({ resources: {}, ...readObject(spec, "domain") }));
  const before = listDomains();
  scenario.edit("VirtualMachine", { preference: { name: "windows.2k19" } });
  await scenario.play("kill node-b; wait 20; kill node-a; wait 20");
  expect(listDomains()).toEqual(before);
  expect(scenario.readVmSpec()).toMatchObject({ preference: { name: "windows.2k19" } });
  await scenario.play(restart);
  const windows = { features: { hyperv: { synic: {} } } };
  expect(listDomains()).toMatchObject([windows, windows]);
});

test("a resize releases the pin, and applies a waiting edit too", async () => {
  const scenario = await PinScenario.start("adopted");
  scenario.editInstance(onNetwork("vlan30"));
  await scenario.play("kill node-a; wait 20");
  scenario.edit("ProtectedVM", { hardware: { memory: "2Gi", restartAt: scenario.cluster.iso() } });
  await scenario.play("wait 60");
  scenario.expectProtected();
  expect(scenario.hardware).toMatchObject({ phase: "Applied", memory: "2Gi" });
  expect(scenario.networks).toEqual(["vlan30", "vlan30"]);
  expect(scenario.replicas.map((vmi) => scenario.agents.machines.describe(vmi).includes("2Gi"))).toEqual([true, true]);
});

describe("an edit that waits for a restart", () => {
  test.each([
    ["missing", "false", "there is no NetworkAttachmentDefinition shop/missing"],
    ["missing", "true", "there is no NetworkAttachmentDefinition shop/missing"],
    ["leased", "false", "whose ipam (whereabouts)"],
  ])("refuses it for a network that is %s, with allow-network-loss=%s", async (network, allowsLoss, message) => {
    const scenario = await PinScenario.start("template");
    const attachments: Readonly<Record<string, object>> = {
      "shop/lan": { spec: { config: '{"type":"bridge"}' } },
      "shop/leased": { spec: { config: '{"type":"bridge","ipam":{"type":"whereabouts"}}' } },
    };
    scenario.cluster.findAttachment = (key) => attachments[key];
    const { uids } = scenario;
    scenario.editInstance(onNetwork(network));
    await scenario.play(`annotate web twinrun.dev/allow-network-loss ${allowsLoss}; ${restart}`);
    expect(scenario.uids).toEqual(uids);
    expect(scenario.lines.find((line) => line.includes("the VM could not start again"))).toContain(message);
  });

  test("gets it at restartAt, once, and only if the VM can start again", async () => {
    const scenario = await PinScenario.start("template");
    const { uids } = scenario;
    scenario.editInstance({ domain: { memory: { guest: "2Ti" } } });
    scenario.edit("ProtectedVM", { hardware: { restartAt: scenario.cluster.iso() } });
    await scenario.play("crash-always; wait 10");
    expect(scenario.hardware).toMatchObject({ phase: "Refused", message: expect.stringContaining("could not start") });
    expect(scenario.uids).toEqual(uids);
    scenario.editInstance({ domain: { memory: { guest: "2Gi" } } });
    await scenario.play("wait 40");
    scenario.expectProtected();
    expect(scenario.hardware).toMatchObject({ phase: "Applied", memory: "2Gi" });
    scenario.editInstance(onNetwork("vlan30"));
    await scenario.play("wait 10");
    expect(scenario.hardware).toMatchObject({ phase: "RestartRequired" });
    expect(scenario.cluster.listPairs()[0]?.spec.power).toMatchObject({ state: "Running", cycle: 1 });
  });

  test("does not reach the VirtualMachine that replaces the protection", async () => {
    const scenario = await PinScenario.start("template");
    scenario.editInstance(onNetwork("missing"));
    await scenario.play("annotate web twinrun.dev/keep-vm true; wait 1; delete web; wait 60");
    expect(scenario.cluster.listKind("ProtectedVM")).toEqual([]);
    expect(scenario.readVmSpec()).toMatchObject({ template: { spec: onNetwork("lan") } });
  });

  test("does not hide a pre-existing claim from a deletion, which moves the VM back to it", async () => {
    const scenario = new PinScenario();
    await scenario.addLargeNode("node-a");
    await scenario.addLargeNode("node-b");
    await scenario.play("apply web select=zone=red claim; wait 20; kill node-a; wait 20");
    scenario.editInstance(devices({ disks: [{ name: "system", disk: { readonly: true } }] }));
    await scenario.play("delete web; wait 60");
    expect(scenario.lines.join()).toContain("the VM moves back to node-a");
  });
});

describe("a failing edit of a template", () => {
  const rejected = { dnsPolicy: "bogus" };
  const unpullable = { domain: { firmware: { kernelBoot: { container: { image: "absent", kernelPath: "/k" } } } } };
  const unschedulable = { nodeSelector: { rack: "nowhere" } };
  const rejectedProbe = { readinessProbe: { httpGet: { port: "bogus" } } };

  async function startEdited(edit: Json, metadata?: Json): Promise<PinScenario> {
    const scenario = await PinScenario.start("template", (each) => each.edit("ProtectedVM", { runStrategy: "Always" }));
    scenario.cluster.invalidText = "bogus";
    scenario.cluster.missingImage = "absent";
    scenario.editInstance(edit, metadata);
    return scenario;
  }

  function expectRolledBack(scenario: PinScenario, cause: string): void {
    scenario.expectProtected();
    expect(JSON.stringify(scenario.replicas)).not.toMatch(/bogus|absent|nowhere|"lun"/);
    expect(scenario.hardware).toMatchObject({ phase: "RolledBack", message: expect.stringContaining(cause) });
  }

  test.each([
    [restart, "bogus is invalid", rejected],
    [restart, "bogus is invalid", rejectedProbe],
    [`crash-always; ${restart}`, "pulling image", unpullable],
    ["shutdown node-a; wait 20", "bogus is invalid", rejected],
    ["shutdown node-a; wait 20", "the replica on node-a", unschedulable],
    ["shutdown node-a", "SCSI device", devices({ disks: [{ name: "system", lun: {} }] })],
    ["kill node-a; kill node-b; wait 30", "bogus is invalid", rejectedProbe],
  ])("is rolled back after %s: %s (%#)", async (commands, cause, edit) => {
    const scenario = await startEdited(edit);
    await scenario.play(`${commands}; wait 70`);
    expectRolledBack(scenario, cause);
    await scenario.expectSettled();
    await scenario.play("kill node-b; wait 20");
    expectRolledBack(scenario, cause);
  });

  test("is rolled back after the resize that has applied it", async () => {
    const scenario = await startEdited(rejected);
    const { memory } = scenario.hardware;
    scenario.edit("ProtectedVM", { hardware: { memory: "2Gi", restartAt: scenario.cluster.iso() } });
    await scenario.play("wait 170");
    expectRolledBack(scenario, "spec.dnsPolicy");
    expect(scenario.hardware).toMatchObject({ memory });
  });

  test.each([
    ["kill node-b", "spec.nodeSelector", unschedulable, undefined],
    ["node node-c zone=red; power node-b off", "rack=nowhere", unschedulable, undefined],
    ["kill node-b", "spec.readinessProbe", rejectedProbe, undefined],
    ["kill node-b", "spec.livenessProbe", { livenessProbe: { tcpSocket: { port: 22 } } }, undefined],
    ["kill node-b", "metadata.labels.app", {}, { labels: { app: "bogus" } }],
  ])("does not prevent a new standby after %s: %s", async (commands, cause, edit, metadata) => {
    const scenario = await startEdited(edit, metadata);
    const [primary] = scenario.uids;
    await scenario.play(`${commands}; wait 190`);
    expectRolledBack(scenario, cause);
    expect(scenario.uids).toContain(primary);
  });

  test("is tried again at the next restart, and becomes the fallback once the VM has run with it", async () => {
    const good = { ...unpullable, tolerations: [{ key: "a" }] };
    const scenario = await startEdited(good);
    await scenario.play(`${restart}; wait 60`);
    expectRolledBack(scenario, "pulling image");
    scenario.cluster.missingImage = undefined;
    await scenario.play(restart.replace("now", "again"));
    expect(scenario.hardware).toMatchObject({ phase: "Applied" });
    scenario.editInstance(rejected);
    await scenario.play(`${restart}; wait 60`);
    expect(scenario.replicas).toMatchObject([{ spec: good }, { spec: good }]);
    scenario.editInstance({ dnsPolicy: "Default" });
    await scenario.play("wait 2");
    expect(scenario.hardware).toMatchObject({ phase: "RestartRequired" });
  });

  test("is tried again if the previous template fails too", async () => {
    const scenario = await startEdited(onNetwork("bogus"));
    await scenario.play("wait 1");
    scenario.cluster.missingImage = '"networkName":"lan"';
    await scenario.play(`${restart}; wait 50`);
    expect(scenario.hardware).toMatchObject({ phase: "RollingBack" });
    scenario.cluster.invalidText = undefined;
    await scenario.play("wait 80");
    scenario.expectProtected();
    expect(scenario.networks).toEqual(["bogus", "bogus"]);
  });

  test("is tried less and less often while both templates fail", async () => {
    const scenario = await startEdited(rejected);
    scenario.cluster.missingImage = '"networkName":"lan"';
    await scenario.play(`${restart}; wait 450`);
    expect(scenario.lines.filter((line) => line.includes("ResizeFailed"))).toHaveLength(3);
    scenario.cluster.missingImage = undefined;
    await scenario.play("wait 20");
    expectRolledBack(scenario, "bogus is invalid");
  });

  test("retains the labels, by which Services and NetworkPolicies select", async () => {
    const labels = { tier: "quarantine" };
    const scenario = await startEdited(rejectedProbe, { labels });
    await scenario.play("kill node-b; wait 150");
    expectRolledBack(scenario, "template's spec.readinessProbe is left out");
    expect(scenario.replicas.at(-1)?.metadata.labels).toMatchObject(labels);
  });

  test("is not assumed of labels if a replica fails for another reason", async () => {
    const scenario = await startEdited({}, { labels: { version: "2" } });
    scenario.cluster.missingImage = '"networkName":"lan"';
    await scenario.play("kill node-b; wait 150");
    expect(scenario.hardware).toMatchObject({ phase: "Applied" });
  });

  const freeze = 'refuse VirtualMachineInstance admission webhook "freeze.example" denied the request: change freeze';

  test.each([
    ...[121, 122, 123, 124, 125, 135, 150, 245, 400].map((seconds) => ["kill node-a", seconds] as const),
    ...[70, 100, 160].map((seconds) => [restart.replace("40", "1"), seconds] as const),
  ])("is not assumed if every VMI is denied after %s, for %d s", async (commands, seconds) => {
    const [labels, tolerations] = [{ tier: "quarantine" }, [{ key: "a" }]];
    const scenario = await startEdited({ tolerations }, { labels });
    scenario.reconcilesEverySecond = false;
    await scenario.play(`wait 2; ${freeze}; ${commands}; wait ${seconds}; allow VirtualMachineInstance; wait 70`);
    scenario.expectProtected();
    expect(scenario.hardware).toMatchObject({ phase: "Applied" });
    expect(scenario.replicas.at(-1)).toMatchObject({ metadata: { labels }, spec: { tolerations } });
  });

  test("is not assumed if every pod exceeds a quota for a while", async () => {
    const tolerations = [{ key: "a" }];
    const scenario = await startEdited({ tolerations });
    scenario.cluster.overQuota = "shop/web";
    scenario.cluster.syncError = 'pods "virt-launcher-web-x7k2p" is forbidden: exceeded quota';
    await scenario.play("wait 2; kill node-b; wait 100");
    scenario.cluster.syncError = 'pods "virt-launcher-web-9qd4m" is forbidden: exceeded quota';
    await scenario.play("wait 70");
    scenario.cluster.overQuota = undefined;
    await scenario.play("wait 40");
    scenario.expectProtected();
    expect(scenario.replicas.at(-1)).toMatchObject({ spec: { tolerations } });
  });

  test("is still found once a denial of every VMI has ended", async () => {
    const scenario = await startEdited({}, { labels: { version: "bogus" } });
    await scenario.play(`wait 2; ${freeze}; kill node-b; wait 150; allow VirtualMachineInstance; wait 130`);
    expectRolledBack(scenario, "bogus is invalid");
  });

  test("of labels restores the latest ones with which a replica has started", async () => {
    const scenario = await startEdited({}, { labels: { version: "2" } });
    await scenario.play("wait 1; kill node-b; wait 20");
    scenario.editInstance({}, { labels: { version: "bogus" } });
    await scenario.play("kill node-b; wait 150");
    expectRolledBack(scenario, "metadata.labels.version");
    expect(scenario.replicas.at(-1)?.metadata.labels).toMatchObject({ version: "2" });
  });

  test("gets its full time again after an outage of the operator", async () => {
    const scenario = await startEdited(rejected);
    await scenario.play(`${restart}; operator off; wait 60; operator on`);
    scenario.cluster.leadingSinceMs = scenario.cluster.nowMs;
    await scenario.play("wait 40");
    expect(scenario.replicas).toEqual([]);
    await scenario.play("wait 50");
    expectRolledBack(scenario, "bogus is invalid");
  });

  test("does not stop a VM whose boot the operator's caches do not show yet", async () => {
    const scenario = await startEdited(unpullable);
    await scenario.play(restart);
    ["GuestPair", "VirtualMachineInstance"].forEach((kind) => scenario.cluster.caches.setLag(kind, 45));
    scenario.cluster.missingImage = undefined;
    await scenario.play("wait 10");
    const { uids } = scenario;
    await scenario.play("wait 90");
    expect(scenario.cluster.listPairs()[0]?.spec.power).toMatchObject({ state: "Running", cycle: 1 });
    expect(scenario.uids).toEqual(uids);
  });

  test("applies if its network is created while the guest OS is shut down", async () => {
    const scenario = await PinScenario.start("template");
    const bridge = { spec: { config: '{"type":"bridge"}' } };
    scenario.cluster.findAttachment = (key) => (key === "shop/lan" ? bridge : undefined);
    scenario.editInstance(onNetwork("late"));
    await scenario.play("shutdown node-a; wait 15");
    expect(scenario.hardware).toMatchObject({ message: expect.stringContaining("shop/late") });
    scenario.cluster.findAttachment = () => bridge;
    await scenario.play(restart);
    expect(scenario.networks).toEqual(["late", "late"]);
  });

  test("is not assumed because a lost node has a taint", async () => {
    const scenario = await startEdited({}, { labels: { version: "2" } });
    const taints = [{ key: "node.kubernetes.io/out-of-service", effect: "NoExecute" }];
    scenario.cluster.patch("Node", { namespace: "", name: "node-b" }, { spec: { taints } });
    await scenario.play("power node-b off; wait 140");
    expect(scenario.hardware).toMatchObject({ phase: "Applied" });
  });

  test("never deletes a replica in use whose VMI is not reported as Running", async () => {
    const scenario = await startEdited({ livenessProbe: { tcpSocket: { port: 22 } } });
    const { cluster, replicas } = scenario;
    for (const { metadata } of replicas) {
      cluster.setStatus("VirtualMachineInstance", metadata, { phase: "Scheduled" });
    }
    const observed = cluster.observe("shop/web", { previous: undefined, refusal: undefined }, cluster.nowMs);
    const { actions } = planProtectedVm(present(observed, "the VM"));
    expect(actions.map(({ tag }) => tag)).toEqual(["applyPair"]);
  });

  test("is not rolled back if the VM was stopped on request", async () => {
    const scenario = await startEdited(rejected);
    scenario.edit("ProtectedVM", { runState: "Stopped" });
    await scenario.play("wait 15");
    scenario.edit("ProtectedVM", { runState: "Running" });
    await scenario.play("wait 90");
    expect(scenario.replicas).toEqual([]);
    expect(scenario.readCondition("Stalled")).toMatchObject({ message: expect.stringContaining("bogus is invalid") });
  });
});
