/**
 * Networks of the Kubernetes lab. As in test/lab/hosts.ts, each is a bridge in a switch namespace, so that a cut causes
 * no carrier loss.
 *
 *   management    this host, the control plane and the nodes; also the first replication link
 *   replication   the nodes; the second replication link
 *   lan           10.77.0.0/24: the client .1, guests, pods from .200; nodes have only a bridge `lan`, with no address
 *
 * A remote node's management and replication ports are behind delayed links (delayed-link.ts).
 *
 * The addresses are in addresses.ts. A lab reserves its management subnet by creating the host interface with that number. Pods are
 * routed throughout the lab. kube-proxy serves the Service addresses.
 */
import { spawnSync } from "node:child_process";
import { type AddressPlan, addressPlans, ipFamilies, primaryPlan } from "./addresses.ts";
import { farPortOf, DelayedLink, farBridgeOf } from "./delayed-link.ts";
import { LabFailure, runBatch, runCommand, disableIpv6 } from "../hosts.ts";

export type NetworkName = "management" | "replication" | "lan";
export const networkNames: readonly NetworkName[] = ["management", "replication", "lan"];

export const clientAddress = "10.77.0.1";
/** The bridge of every node that is a part of the network `lan`. */
export const lanBridge = "lan";
/** The IPAM for pods in the network `lan`. Guests bring their own addresses, which are below this range. */
export const lanIpam = {
  type: "whereabouts",
  range: "10.77.0.0/24",
  range_start: "10.77.0.200",
  range_end: "10.77.0.250",
};

const deviceName: Readonly<Record<NetworkName, string>> = { management: "mgmt", replication: "repl", lan: "lan" };
const [managementNumber, replicationNumber] = [78, 76];
const [machineNumber, planeNumber, firstNodeNumber] = [1, 2, 11];
/** Hosts outside the cluster, on the management network. */
const externalHostNames = ["third-1", "third-2", "witness"] as const;
export type ExternalHostName = (typeof externalHostNames)[number];
const firstExternalHostNumber = 101;
const delayedNetworks: readonly NetworkName[] = ["management", "replication"];

export type NodeAddressing = {
  readonly namespace: string;
  readonly address: string;
  /** One for each IP family, starting with `address`. */
  readonly addresses: readonly string[];
  readonly podRanges: readonly string[];
  /** Address of the second replication link; the first uses `address`. */
  readonly replicationAddress: string;
};

export class LabNetwork {
  readonly #id: string;
  readonly #nodes: readonly string[];
  readonly #subnet: number;
  readonly #cutPairs = new Set<string>();
  /** By the name of the port in the switch. */
  readonly #delayedLinks = new Map<string, DelayedLink>();

  private constructor(id: string, nodes: readonly string[], subnet: number) {
    this.#id = id;
    this.#nodes = nodes;
    this.#subnet = subnet;
  }

  /** Lists all namespaces that {@link create} and {@link addNode} create, for the cleanup record. */
  static listNamespaces(id: string, nodes: readonly string[]): string[] {
    return ["switch", "plane", "client", ...externalHostNames, ...nodes].map((name) => `${id}-${name}`);
  }

  /** Creates everything except the nodes. */
  static create(id: string, nodes: readonly string[]): LabNetwork {
    const switchName = `${id}-switch`;
    for (const name of ["switch", "plane", "client"]) {
      addNamespace(`${id}-${name}`, name === "plane" ? ipFamilies : ["IPv4"]);
    }
    runBatch(
      switchName,
      networkNames.flatMap((name) => [
        `link add ${deviceName[name]} type bridge stp_state 0 mcast_snooping 0`,
        `link set ${deviceName[name]} up`,
      ]),
    );
    runCommand(["ip", "netns", "exec", switchName, "nft", "-f", "-"], pairRules);
    const network = new LabNetwork(id, nodes, connectMachine(switchName));
    network.#connect("plane", "management", "mgmt");
    network.#connect("client", "lan", "lan");
    runBatch(network.clientNamespace, [`address add ${clientAddress}/24 dev lan`]);
    runBatch(network.planeNamespace, network.#listManagementCommands(planeNumber));
    return network;
  }

  /** Gives a host its management addresses, and routes to the pods of other hosts. */
  #listManagementCommands(host: number): readonly string[] {
    const others = this.#nodes.map((node) => this.#numberOf(node)).filter((number) => number !== host);
    return addressPlans.flatMap((plan) => [
      `address add ${plan.assign(this.#addressOf(host, plan))} dev mgmt`,
      ...others.map((other) => `route add ${plan.podRangeOf(other)} via ${this.#addressOf(other, plan)}`),
    ]);
  }

  #numberOf(node: string): number {
    return this.#nodes.indexOf(node) + firstNodeNumber;
  }

  #addressOf(host: number, plan: AddressPlan = primaryPlan): string {
    return plan.addressOf(managementNumber, this.#subnet, host);
  }

  get planeNamespace(): string {
    return `${this.#id}-plane`;
  }

  get planeAddress(): string {
    return this.#addressOf(planeNumber);
  }

  /** This host's management address, which the API server can reach. */
  get machineAddress(): string {
    return this.#addressOf(machineNumber);
  }

  /** Namespace of the client host, attached only to `lan`. */
  get clientNamespace(): string {
    return `${this.#id}-client`;
  }

  addressingOf(node: string): NodeAddressing {
    const number = this.#numberOf(node);
    return {
      namespace: `${this.#id}-${node}`,
      address: this.#addressOf(number),
      addresses: addressPlans.map((plan) => this.#addressOf(number, plan)),
      podRanges: addressPlans.map((plan) => plan.podRangeOf(number)),
      replicationAddress: primaryPlan.addressOf(replicationNumber, 1, number),
    };
  }

  /** Adds a host without Kubernetes to the management network, for the first time or after a power loss. */
  addExternalHost(name: ExternalHostName): { readonly namespace: string; readonly address: string } {
    const namespace = `${this.#id}-${name}`;
    const number = firstExternalHostNumber + externalHostNames.indexOf(name);
    this.#removePorts(name);
    addNamespace(namespace, ipFamilies);
    this.#connect(name, "management", "mgmt");
    runBatch(namespace, this.#listManagementCommands(number));
    return { namespace, address: this.#addressOf(number) };
  }

  /** Sets the node's round-trip time on both replication networks. It survives reboots. */
  async setLatency(node: string, roundTripMs: number): Promise<void> {
    for (const network of delayedNetworks) {
      const port = portOf(node, network);
      const link =
        this.#delayedLinks.get(port) ?? (await DelayedLink.open(`${this.#id}-switch`, port, deviceName[network]));
      this.#delayedLinks.set(port, link);
      link.setDelay(roundTripMs / 2);
    }
  }

  close(): void {
    this.#delayedLinks.forEach((link) => {
      link.close();
    });
  }

  /** Creates the node's namespace and links before it boots. */
  addNode(node: string): void {
    const addressing = this.addressingOf(node);
    this.#removePorts(node);
    addNamespace(addressing.namespace, ipFamilies);
    for (const family of ipFamilies) {
      setSysctl(addressing.namespace, `${family.toLowerCase()}/conf/all/forwarding`, 1);
    }
    this.#connect(node, "management", "mgmt");
    this.#connect(node, "replication", "repl");
    this.#connect(node, "lan", "lan-port");
    runBatch(addressing.namespace, [
      ...this.#listManagementCommands(this.#numberOf(node)),
      `address add ${primaryPlan.assign(addressing.replicationAddress)} dev repl`,
      // Service addresses need a route before kube-proxy can translate them.
      ...addressPlans.map(({ serviceRange }) => `route add ${serviceRange} dev mgmt`),
      `link add ${lanBridge} type bridge stp_state 0 mcast_snooping 0`,
      `link set ${lanBridge} up`,
      `link set lan-port master ${lanBridge}`,
    ]);
  }

  /** Lets the node's pods reach this machine, which has no routes to them, under the node's address; until the node boots again. */
  masquerade(node: string): void {
    const { nft, podRange } = primaryPlan;
    const rule = `${nft} saddr ${podRange} ${nft} daddr ${this.machineAddress} masquerade`;
    const table = `table ${nft} outside { chain leaving { type nat hook postrouting priority srcnat; ${rule}; }; }\n`;
    runCommand(["ip", "netns", "exec", this.addressingOf(node).namespace, "nft", "-f", "-"], table);
  }

  /** Plugs or unplugs the node's cables, which both ends detect. */
  setCarriers(node: string, names: readonly NetworkName[], state: "up" | "down"): void {
    runBatch(
      `${this.#id}-switch`,
      names.map((name) => `link set ${this.#findEnd(node, name).port} ${state}`),
    );
  }

  /** Stops the node's interfaces from inside, as its network service does, until it boots again. */
  stopInterfaces(node: string): void {
    runBatch(
      this.addressingOf(node).namespace,
      ["lan-port", "repl", "mgmt"].map((name) => `link set ${name} down`),
    );
  }

  /** Takes all of the node's links down, as a power loss does. */
  dropCarrier(node: string): void {
    this.setCarriers(node, networkNames, "down");
  }

  /** Drops traffic between the node and a network, or only `peer`. */
  cutLink(node: string, network: NetworkName, peer?: string): void {
    if (peer === undefined) {
      this.#setPort(node, network, "0");
    } else {
      this.#cutPairs.add(encodePair(node, network, peer));
      this.#writePairs();
    }
  }

  restoreLink(node: string, network: NetworkName, peer?: string): void {
    if (peer === undefined) {
      this.#setPort(node, network, "3");
    } else {
      this.#cutPairs.delete(encodePair(node, network, peer));
      this.#writePairs();
    }
  }

  /** The veth peers of a deleted namespace disappear asynchronously. */
  #removePorts(host: string): void {
    for (const name of networkNames) {
      spawnSync("ip", ["-netns", `${this.#id}-switch`, "link", "delete", this.#findEnd(host, name).port]);
    }
  }

  #setPort(node: string, network: NetworkName, state: "0" | "3"): void {
    const port = portOf(node, network);
    runCommand(["bridge", "-netns", `${this.#id}-switch`, "link", "set", "dev", port, "state", state]);
  }

  /** Matches by port name, so a cut also applies to a node that is powered on later. */
  #writePairs(): void {
    const elements = [...this.#cutPairs].map((pair) => `add element bridge lab cut { ${pair} }`);
    const rules = ["flush set bridge lab cut", ...elements].join("\n");
    runCommand(["ip", "netns", "exec", `${this.#id}-switch`, "nft", "-f", "-"], `${rules}\n`);
  }

  /** Finds the switch end of a host's veth: on the network's bridge, or behind a delayed link. */
  #findEnd(host: string, network: NetworkName): { readonly port: string; readonly bridge: string } {
    const port = portOf(host, network);
    return this.#delayedLinks.has(port)
      ? { port: farPortOf(port), bridge: farBridgeOf(port) }
      : { port, bridge: deviceName[network] };
  }

  /** A veth from the switch into a namespace. */
  #connect(host: string, network: NetworkName, device: string): void {
    const { port, bridge } = this.#findEnd(host, network);
    const namespace = `${this.#id}-${host}`;
    runBatch(`${this.#id}-switch`, [
      `link add ${port} type veth peer name ${device} netns ${namespace}`,
      `link set ${port} master ${bridge}`,
      `link set ${port} up`,
    ]);
    const hosts = [...this.#nodes, ...externalHostNames];
    const number = hosts.indexOf(host) + firstNodeNumber;
    const mac = `02:78:00:00:0${networkNames.indexOf(network)}:${number.toString(16).padStart(2, "0")}`;
    runBatch(namespace, [
      // Keep the MAC across power cycles, or peers would use a stale ARP entry for half a minute.
      ...(hosts.includes(host) ? [`link set ${device} address ${mac}`] : []),
      `link set ${device} up`,
    ]);
  }
}

function addNamespace(namespace: string, families: readonly string[]): void {
  runCommand(["ip", "netns", "add", namespace]);
  if (families.includes("IPv6")) {
    // A link-local address is needed to forward, and duplicate address detection would withhold it for a second.
    setSysctl(namespace, "ipv6/conf/default/accept_dad", 0);
  } else {
    disableIpv6(namespace);
  }
  runBatch(namespace, ["link set lo up"]);
}

function setSysctl(namespace: string, path: string, value: number): void {
  runCommand(["ip", "netns", "exec", namespace, "sh", "-c", `echo ${value} >/proc/sys/net/${path}`]);
}

const portOf = (host: string, network: NetworkName): string => `${host}-${deviceName[network]}`;

/** Encodes both directions. */
function encodePair(node: string, network: NetworkName, peer: string): string {
  const [one = "", other = ""] = [node, peer].sort().map((name) => portOf(name, network));
  return `"${one}" . "${other}", "${other}" . "${one}"`;
}

const pairRules = `table bridge lab {
  set cut { type ifname . ifname; }
  chain forward {
    type filter hook forward priority 0;
    iifname . oifname @cut drop
  }
}
`;

/** Reserves the first free subnet and returns its number. */
function connectMachine(switchName: string): number {
  for (let number = 1; number < 250; number += 1) {
    const device = `twinrun${number}`;
    const command = ["link", "add", device, "type", "veth", "peer", "name", "machine", "netns", switchName];
    const { status, stderr } = spawnSync("ip", command, { encoding: "utf8" });
    if (status === 0) {
      runBatch(switchName, ["link set machine master mgmt", "link set machine up"]);
      const address = primaryPlan.assign(primaryPlan.addressOf(managementNumber, number, machineNumber));
      runCommand(["ip", "address", "add", ...address.split(" "), "dev", device]);
      runCommand(["ip", "link", "set", device, "up"]);
      return number;
    }
    if (!stderr.includes("File exists")) {
      throw new LabFailure({ code: "LabCommandFailed", command: `ip ${command.join(" ")}` }, stderr.trim());
    }
  }
  throw new LabFailure({ code: "LabNotPossible" }, "250 labs have taken all addresses: node test/lab/hosts.ts clean");
}
