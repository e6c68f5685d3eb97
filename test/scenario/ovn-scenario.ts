/** A VM on an OVN attachment, and what the operator and the hook decide for its replicas. */
import { type MacTranslation, parseMacTranslations } from "../../src/api/mac-translation.ts";
import { qemuEnvironment } from "../../src/api/vmi-contract.ts";
import { planDomainEdit } from "../../src/cluster/hook/domain-edit.ts";
import { parseVmi } from "../../src/cluster/hook/hooked-vmi.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects, readText } from "../../src/lib/json-merge.ts";
import { OperatorScenario } from "./scenario.ts";

export const ovnConfigs = {
  localnet: { type: "ovn-k8s-cni-overlay", topology: "localnet" },
  layer2: { type: "ovn-k8s-cni-overlay", topology: "layer2", role: "secondary" },
  "kube-ovn": { type: "kube-ovn", provider: "lan.shop.ovn" },
} as const;

export const VM_MAC = "52:54:00:77:00:0a";
export const FORWARDING = "lan.shop.ovn.kubernetes.io/layer2_forward";
export const PROTECT = "apply web ref=web nodes=node-a,node-b";

export type Replica = {
  /** What the pod asks of the CNI plugin. */
  readonly request: { readonly name: string; readonly mac: string; readonly isForwarding: boolean };
  /** The NIC's address in the domain, and QEMU's environment, after the hook. */
  readonly domainMac: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly translation: MacTranslation | undefined;
};

export class OvnScenario extends OperatorScenario {
  /** Of every NetworkAttachmentDefinition. */
  config: Json = {};

  play(commands: string): Promise<void> {
    return this.run(commands.replaceAll(";", "\n"));
  }

  /** Creates two nodes and a stopped VirtualMachine `web`, set up as the manual describes. */
  async createVm(config: Json): Promise<this> {
    this.config = config;
    this.cluster.findAttachment = () => ({ spec: { config: JSON.stringify(this.config) } });
    await this.play("node node-a pool=vms; node node-b pool=vms; vm web stopped lan");
    const template = {
      metadata: { annotations: { [FORWARDING]: String(config["type"] === "kube-ovn") } },
      spec: { domain: { devices: { interfaces: [{ name: "lan", bridge: {}, macAddress: VM_MAC }] } } },
    };
    this.cluster.patch("VirtualMachine", { namespace: "shop", name: "web" }, { spec: { template } });
    return this;
  }

  /** Passes the VMI on `node` through the hook, with the interface that KubeVirt would put into its domain. */
  readReplica(node: string): Replica {
    const vmis = this.cluster.listKind("VirtualMachineInstance");
    const vmi = present(
      vmis.find((each) => readText(each, "status", "nodeName") === node),
      `a VMI on ${node}`,
    );
    const hasTwin = vmis.some(
      (each) => each !== vmi && readText(each.spec, "hostname") === readText(vmi.spec, "hostname"),
    );
    if (hasTwin && this.config["type"] === "ovn-k8s-cni-overlay") {
      throw new Error("OVN-Kubernetes disables a port, because two pods have the same label vm.kubevirt.io/name");
    }
    const [device] = readObjects(vmi.spec, "domain", "devices", "interfaces");
    const [name = "", mac = ""] = ["name", "macAddress"].map((field) => readText(device, field));
    const nic = `<interface type='ethernet'><mac address='${mac}'/><alias name='ua-${name}'/></interface>`;
    const hooked = {
      ...parseVmi(JSON.stringify(vmi)),
      runningMachine: undefined,
      cpu: undefined,
      shimPath: "/shim.so",
    };
    const domain = planDomainEdit(`<domain><devices>${nic}</devices></domain>`, hooked);
    const text = new RegExp(`name='${qemuEnvironment.macTranslation}' value='([^']*)'`).exec(domain)?.[1];
    return {
      request: { name, mac, isForwarding: vmi.metadata.annotations?.[FORWARDING] === "true" },
      domainMac: /<mac address=.([0-9a-f:]+)/.exec(domain)?.[1] ?? "",
      environment: text === undefined ? {} : { [qemuEnvironment.macTranslation]: text },
      translation: parseMacTranslations(text ?? "")?.[0],
    };
  }

  readCondition(type: string): Json | undefined {
    return readObjects(this.cluster.listKind("ProtectedVM")[0], "status", "conditions").find(
      (each) => each["type"] === type,
    );
  }
}

/** The replicas of a newly protected VM, whose first primary is on node-a. */
export async function planOvnReplicas(
  topology: keyof typeof ovnConfigs,
): Promise<Readonly<Record<"a" | "b", Replica>>> {
  const scenario = await new OvnScenario().createVm(ovnConfigs[topology]);
  await scenario.play(`${PROTECT}; wait 30`);
  return { a: scenario.readReplica("node-a"), b: scenario.readReplica("node-b") };
}
