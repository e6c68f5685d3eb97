/**
 * What a real host does to the pods of a simulated cluster. Further commands:
 *
 *   restart-network NODE   its bridge is recreated, so the pods that are there now lose their ports for good
 *   bridge NODE isolated|connected   whether its bridge has a physical port
 *   multus NODE off|on     without Multus's configuration, new pods there start with only the pod network
 *   begin-shutdown NODE    its kubelet reports a graceful shutdown, and its pods still run
 *   cancel-shutdown NODE
 */
import { deriveUplink } from "../../src/agent/core/uplink-derivation.ts";
import { CREATED_BY_LABEL } from "../../src/api/vmi-contract.ts";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { type Json, readText } from "../../src/lib/json-merge.ts";
import { listNetworkSelections } from "../lab/kubernetes/kubevirt/interfaces.ts";
import type { Vmi } from "../lab/kubernetes/kubevirt/vmi.ts";
import type { SimulatedCluster } from "./cluster.ts";

export class SimulatedHostNetworks {
  readonly #cluster: SimulatedCluster;
  readonly #nodesWithoutMultus = new Set<string>();
  /** The uids of VMIs. */
  readonly #withoutPort = new Set<string | undefined>();
  readonly #withoutNetworks = new Set<string | undefined>();

  /** What each node's agent derives. */
  readonly clientNetworks = new Map<string, Json>();

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  hasLostPort = (vmi: Pick<ClusterObject, "metadata"> | undefined): boolean =>
    vmi !== undefined && this.#withoutPort.has(vmi.metadata.uid);

  /** Starts the VMI's pod if Multus is missing. Returns true if its QEMU cannot start, because a link is missing. */
  lacksNetworks(vmi: ClusterObject, node: string): boolean {
    const { namespace, name, labels, uid = "" } = vmi.metadata;
    const isNew = this.#nodesWithoutMultus.has(node) && !this.#withoutNetworks.has(uid);
    const selections = isNew ? listNetworkSelections(vmi as unknown as Vmi) : [];
    if (selections.length > 0) {
      this.#withoutNetworks.add(uid);
      this.#cluster.put({
        apiVersion: "v1",
        kind: "Pod",
        metadata: {
          namespace,
          name: `virt-launcher-${name}-${uid}`,
          labels: { ...labels, [CREATED_BY_LABEL]: uid },
          annotations: { "k8s.v1.cni.cncf.io/networks": JSON.stringify(selections) },
        },
        status: { podIP: "10.42.0.9", containerStatuses: [{ name: "compute", state: { running: {} } }] },
      });
      this.#cluster.log("cluster", `the pod of ${name} starts without Multus`);
    }
    return this.#withoutNetworks.has(uid);
  }

  listCommands = (): Readonly<Record<string, (args: readonly string[]) => void>> => ({
    "restart-network": ([node = ""]) => {
      const vmis = this.#cluster.listKind("VirtualMachineInstance");
      for (const { metadata } of vmis.filter(({ status }) => readText(status, "nodeName") === node)) {
        this.#withoutPort.add(metadata.uid);
      }
      this.#cluster.log("person", `restarts the network of ${node}`);
    },
    bridge: ([node = "", state]) => {
      const derived = deriveUplink("veth1", (name) => {
        const lowers = state === "connected" ? ["veth1", "eno1"] : ["veth1"];
        return name === "br1"
          ? { kind: "bridge", lowers }
          : { kind: name === "eno1" ? "physical" : "linked", master: "br1", lowers: [] };
      });
      this.clientNetworks.set(node, "name" in derived ? { uplinks: [derived.name] } : { uplinks: [], ...derived });
    },
    multus: ([node = "", state]) => void this.#nodesWithoutMultus[state === "off" ? "add" : "delete"](node),
    "cancel-shutdown": ([name = ""]) => {
      const conditions = [{ type: "Ready", status: "True", lastTransitionTime: this.#cluster.iso() }];
      this.#cluster.setStatus("Node", { name }, { conditions });
    },
    "begin-shutdown": ([name = ""]) => {
      // The kubelet lists all its errors in one message.
      const message = "[container runtime is down, node is shutting down]";
      const ready = { type: "Ready", status: "False", reason: "KubeletNotReady", message };
      this.#cluster.setStatus(
        "Node",
        { name },
        { conditions: [{ ...ready, lastTransitionTime: this.#cluster.iso() }] },
      );
      this.#cluster.log("person", `shuts ${name} down`);
    },
  });
}
