/** A MAC address per replica on OVN networks, from the operator's decision to the hook's domain. */
import { expect, test } from "@jest/globals";
import { type Json, readObject, readText } from "../../src/lib/json-merge.ts";
import { FORWARDING, ovnConfigs, OvnScenario, PROTECT, type Replica, VM_MAC } from "./ovn-scenario.ts";

const web = { namespace: "shop", name: "web" };

async function protect(config: Json, commands = PROTECT): Promise<OvnScenario> {
  const scenario = await new OvnScenario().createVm(config);
  await scenario.play(`${commands}; wait 30`);
  return scenario;
}

const readBoth = (scenario: OvnScenario): readonly [Replica, Replica] => [
  scenario.readReplica("node-a"),
  scenario.readReplica("node-b"),
];

function expectOneAddress(scenario: OvnScenario): void {
  const plain = { request: { mac: VM_MAC }, domainMac: VM_MAC, translation: undefined };
  expect(readBoth(scenario)).toMatchObject([plain, plain]);
}

test.each(["localnet", "layer2"] as const)("on %s, each pod has its own address and the VM keeps one", async (kind) => {
  const scenario = await protect(ovnConfigs[kind]);
  const [first, second] = readBoth(scenario);
  const own = second.request.mac;
  expect(own).not.toBe(VM_MAC);
  expect([first, second]).toMatchObject([
    { request: { mac: VM_MAC }, domainMac: VM_MAC, translation: { port: VM_MAC, advertised: VM_MAC, peer: own } },
    { domainMac: VM_MAC, translation: { guest: VM_MAC, port: own, advertised: own, peer: VM_MAC } },
  ]);
  expect(scenario.cluster.listKind("ProtectedVM")[0]?.["status"]).toMatchObject({
    connections: "survive a failover or switchover",
  });
});

test("on Kube-OVN, both replicas advertise one address that no port has", async () => {
  const [first, second] = readBoth(await protect(ovnConfigs["kube-ovn"]));
  const advertised = first.translation?.advertised;
  expect(second).toMatchObject({ request: { isForwarding: true }, domainMac: VM_MAC, translation: { advertised } });
  expect(new Set([advertised, first.request.mac, second.request.mac]).size).toBe(3);
});

test("removing layer2_forward under a running VM does not reach the next standby", async () => {
  const scenario = await protect(ovnConfigs["kube-ovn"]);
  const before = scenario.readReplica("node-b");
  const metadata = { annotations: { [FORWARDING]: null } };
  scenario.cluster.patch("VirtualMachine", web, { spec: { template: { metadata } } });
  await scenario.play("kill node-b; wait 20");
  expect(scenario.readReplica("node-b")).toEqual(before);
});

test("port security on Kube-OVN is refused", async () => {
  const scenario = await new OvnScenario().createVm(ovnConfigs["kube-ovn"]);
  const security = "lan.shop.ovn.kubernetes.io/port_security";
  const metadata = { annotations: { [security]: "true" } };
  scenario.cluster.patch("VirtualMachine", web, { spec: { template: { metadata } } });
  await scenario.play(`${PROTECT}; wait 3`);
  expect(scenario.readCondition("Stalled")?.["message"]).toContain(`remove the annotation ${security}`);
  expect(scenario.cluster.listPairs()).toEqual([]);
});

test("a replacement gets another address than the lost replica, whose port may still exist", async () => {
  const scenario = await protect(ovnConfigs.layer2, "apply web ref=web select=pool=vms");
  const lost = scenario.readReplica("node-b").request.mac;
  await scenario.play("node node-c pool=vms; power node-b off; wait 5; skip 600; wait 30");
  const { request, domainMac, translation } = scenario.readReplica("node-c");
  expect(new Set([VM_MAC, lost, request.mac]).size).toBe(3);
  expect([domainMac, translation?.port]).toEqual([VM_MAC, request.mac]);
  const template = readObject(scenario.cluster.listKind("VirtualMachine")[0], "spec", "template", "metadata");
  expect(readText(template, "annotations", "twinrun.dev/mac-translation")).toContain(request.mac);
});

test("a VM from a template, such as a recovered one, is translated too", async () => {
  const [first, second] = readBoth(await protect(ovnConfigs.layer2, "apply db nodes=node-a,node-b"));
  expect(second).toMatchObject({ domainMac: first.domainMac, translation: { peer: first.request.mac } });
});

test("a bridge has one address, and a VM that was protected with one keeps it across restarts", async () => {
  const scenario = await protect({ type: "bridge" });
  expectOneAddress(scenario);
  scenario.config = ovnConfigs.localnet;
  await scenario.play("kill node-b; wait 20");
  expectOneAddress(scenario);
  await scenario.play("virtctl stop web; wait 30; virtctl start web; wait 40");
  expectOneAddress(scenario);
  expect(scenario.readCondition("Ready")?.["message"]).toContain("pods on the standby's node cannot reach it");
});

test("allow-network-loss selects one address on localnet", async () => {
  expectOneAddress(await protect(ovnConfigs.localnet, `${PROTECT}; annotate web twinrun.dev/allow-network-loss true`));
});

test("a network that a stopped VM gets later is translated", async () => {
  const scenario = await protect({ type: "bridge" });
  await scenario.play("virtctl stop web; wait 30");
  scenario.config = ovnConfigs.layer2;
  const networks = [{ name: "lan", multus: { networkName: "overlay" } }];
  scenario.cluster.patch("VirtualMachine", web, { spec: { template: { spec: { networks } } } });
  await scenario.play("wait 2; virtctl start web; wait 40");
  expect(readBoth(scenario)).toMatchObject([{ translation: { port: VM_MAC } }, { translation: { peer: VM_MAC } }]);
});

test("live protection is refused before the VM is touched, and a restart protects it", async () => {
  const scenario = await new OvnScenario().createVm(ovnConfigs.localnet);
  await scenario.play("virtctl start web; wait 5");
  const read = (): unknown =>
    ["VirtualMachine", "VirtualMachineInstance"].map((kind) => scenario.cluster.listKind(kind));
  const before = structuredClone(read());
  await scenario.play(`${PROTECT}; wait 10`);
  expect(scenario.readCondition("Stalled")?.["message"]).toContain("OVN network shop/lan");
  expect(read()).toEqual(before);
  await scenario.play("annotate web twinrun.dev/allow-restart true; wait 40");
  expect(scenario.readReplica("node-b").translation?.peer).toBe(VM_MAC);
});

test("unprotect returns the VM to its own pod and address, and restores the template", async () => {
  const scenario = await new OvnScenario().createVm(ovnConfigs.layer2);
  const readTemplate = (): unknown => readObject(scenario.cluster.listKind("VirtualMachine")[0], "spec", "template");
  const original = readTemplate();
  await scenario.play(`${PROTECT}; wait 30; kill node-a; wait 20; delete web; wait 40`);
  expect(scenario.cluster.listKind("VirtualMachineInstance")).toHaveLength(1);
  expect(scenario.cluster.listKind("VirtualMachineInstance")[0]?.spec).toMatchObject({
    domain: { devices: { interfaces: [{ macAddress: VM_MAC }] } },
  });
  expect(readTemplate()).toEqual(original);
});

test.each([
  ["layer2", expect.stringMatching(/^web-[0-9a-f]{6}$/)],
  ["kube-ovn", "web"],
] as const)("on %s, the VirtualMachine's own replica keeps its hostname", async (kind, second) => {
  const vmis = (await protect(ovnConfigs[kind])).cluster.listKind("VirtualMachineInstance");
  const hostnames = vmis.map((vmi) => [readText(vmi, "status", "nodeName"), readText(vmi.spec, "hostname")]);
  expect(Object.fromEntries(hostnames)).toEqual({ "node-a": "web", "node-b": second });
});
