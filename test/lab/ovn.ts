/**
 * Real OVN with three chassis on the userspace datapath; ovn.sh unpacks it. No controller of OVN-Kubernetes or Kube-OVN runs:
 * this file creates switches and ports as their source does.
 *
 *   OVN-Kubernetes   databases on every node; port security on every port (pkg/ovn/base_network_controller_pods.go)
 *   Kube-OVN         central databases and a router; ports with addresses from IPAM (pkg/ovs/ovn-nb-logical_switch_port.go)
 *
 * Each node has a client pod. The client `far` is a host on the physical LAN of localnet, and on Kube-OVN a pod in another subnet.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdirSync, openSync, closeSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { podDevicesOf } from "../../src/api/mac-translation.ts";
import { assert } from "../../src/lib/assert.ts";
import { createBridgeBinding } from "./bridge-binding.ts";
import type { ClientLab } from "./clients/client-process.ts";
import {
  disableIpv6,
  type LabRecord,
  removeLeftovers,
  runBatch,
  runCommand,
  volatileBase,
  writeLabRecord,
} from "./hosts.ts";
import type { PairHost } from "./placement.ts";

export type OvnTopology = "localnet" | "layer2" | "kube-ovn";
type OvnNode = PairHost | "c";
export type OvnClient = OvnNode | "far";

/** What a pod asks of the CNI plugin. */
export type PortRequest = { readonly name: string; readonly mac: string; readonly isForwarding: boolean };

const cache = process.env["TWINRUN_CACHE"] ?? join(homedir(), ".cache/twinrun");
export const ovnProgram = (name: string): string => join(cache, "ovn/bin", name);

/** Kube-OVN's router in the VM's subnet. */
export const ovnGateways = ["10.77.0.1", "fd77::1"] as const;

const nodes: readonly OvnNode[] = ["a", "b", "c"];
const numberOf = (place: OvnClient): number => [...nodes, "far"].indexOf(place) + 1;
const underlayOf = (node: OvnNode): string => `192.168.100.${numberOf(node)}`;
/** Each item is split at spaces; a nested list is one argument. */
type Words = readonly (string | readonly [string])[];
const split = (words: Words): string[] => words.flatMap((each) => (typeof each === "string" ? each.split(" ") : each));

export class Ovn {
  readonly #topology: OvnTopology;
  readonly #record: LabRecord;
  readonly #zones: readonly string[];
  readonly #central: ChildProcess[] = [];
  readonly #podPorts = new Map<PairHost, string>();
  #portsCount = 0;

  /** Call {@link start}, and in any case {@link stop}. */
  constructor(topology: OvnTopology) {
    const id = `tr${process.pid.toString(36)}_ovn`;
    const places = ["fabric", "client-far", ...nodes.flatMap((node) => [node, `client-${node}`, `pod-${node}`])];
    this.#topology = topology;
    this.#zones = topology === "kube-ovn" ? ["fabric"] : nodes;
    this.#record = writeLabRecord(id, {
      namespaces: places.map((place) => `${id}-${place}`),
      directories: [join(volatileBase, `twinrun-${id}`)],
    });
  }

  start(): void {
    assert(existsSync(ovnProgram("ovn-northd")), "OVN is missing: make for-ovn");
    ["fabric", ...nodes].forEach((place) => this.#addNamespace(place));
    runBatch(this.#netns("fabric"), [
      "link add underlay up type bridge",
      "link add lan up type bridge mcast_snooping 0",
    ]);
    this.#zones.forEach((zone) => this.#startZone(zone));
    nodes.forEach((node) => this.#startNode(node));
    this.#zones.forEach((zone) => this.#addSwitch(zone));
    for (const client of this.#topology === "layer2" ? nodes : ([...nodes, "far"] as const)) {
      this.#addClient(client);
    }
  }

  stop(): Promise<void> {
    return removeLeftovers(this.#record);
  }

  /** For `startClient`. */
  clientLab(client: OvnClient): ClientLab {
    const prefix = ["netns", "exec", this.#netns(`client-${client}`)];
    return {
      spawn: (_, command, options) => spawn("ip", [...prefix, ...command], { stdio: options?.stdio ?? "pipe" }),
    };
  }

  /** Replaces the launcher pod of `node` and its port. Returns the pod's network namespace. */
  createPod(node: PairHost, { name, mac, isForwarding }: PortRequest): string {
    const [netns, previous] = [this.#netns(`pod-${node}`), this.#podPorts.get(node)];
    if (previous !== undefined) {
      this.#zones.forEach((zone) => this.#nb(zone, `--if-exists lsp-del ${previous}`));
      this.#vsctl(node, `del-port ${previous}`);
      runCommand(["ip", "netns", "delete", netns]);
    }
    const port = `pod${this.#portsCount}`;
    this.#podPorts.set(node, port);
    createBridgeBinding({ netns, name, outside: { netns: this.#netns(node), device: port } });
    disableOffload(netns, podDevicesOf(name).nic);
    const assigned = `10.77.0.${200 + numberOf(node)} fd77::${200 + numberOf(node)}`;
    this.#addPort(node, port, { mac, assigned, isForwarding });
    return netns;
  }

  /** Disconnects a node. The port of its pod stays, as after a power loss. */
  cut(node: PairHost): void {
    runBatch(this.#netns("fabric"), [`link set underlay-${node} down`, `link set lan-${node} down`]);
  }

  /** Its client has forgotten its neighbors, as after a reboot. */
  restore(node: PairHost): void {
    runBatch(this.#netns("fabric"), [`link set underlay-${node} up`, `link set lan-${node} up`]);
    runBatch(this.#netns(`client-${node}`), ["neighbor flush all"]);
  }

  /** Freezes or thaws Kube-OVN's databases. OVN-Kubernetes has no central ones. */
  signalCentral(signal: "SIGSTOP" | "SIGCONT"): void {
    this.#central.forEach((daemon) => daemon.kill(signal));
  }

  #netns(place: string): string {
    return `${this.#record.id}-${place}`;
  }

  #path(place: string, name = ""): string {
    return join(this.#record.directories[0] ?? "", place, name);
  }

  #addNamespace(place: string): void {
    runCommand(["ip", "netns", "add", this.#netns(place)]);
    disableIpv6(this.#netns(place));
    mkdirSync(this.#path(place), { recursive: true });
  }

  #startDaemon(place: string, program: string, words: string): void {
    const directories = ["OVS_RUNDIR", "OVN_RUNDIR", "OVS_SYSCONFDIR", "OVN_SYSCONFDIR"];
    const log = openSync(this.#path(place, "log"), "a");
    const daemon = spawn("ip", ["netns", "exec", this.#netns(place), ovnProgram(program), ...words.split(" ")], {
      env: { ...process.env, ...Object.fromEntries(directories.map((name) => [name, this.#path(place)])) },
      stdio: ["ignore", log, log],
    });
    closeSync(log);
    if (place === "fabric") {
      this.#central.push(daemon);
    }
  }

  #startDatabase(place: string, name: string, schema: string): void {
    const path = this.#path(place, name);
    runCommand([
      ovnProgram("ovsdb-tool"),
      "create",
      `${path}.db`,
      join(cache, `ovn/root/usr/share/${schema}.ovsschema`),
    ]);
    this.#startDaemon(place, "ovsdb-server", `${path}.db --remote=punix:${path}`);
    runCommand(["timeout", "60", "sh", "-c", 'until [ -S "$0" ]; do sleep 0.02; done', path]);
  }

  #control(program: string, database: string, words: Words): void {
    runCommand([ovnProgram(program), "--timeout=120", `--db=unix:${database}`, ...split(words)]);
  }

  #nb(zone: string, ...words: Words): void {
    this.#control("ovn-nbctl", this.#path(zone, "nb"), words);
  }

  #vsctl(node: OvnNode, ...words: Words): void {
    this.#control("ovs-vsctl", this.#path(node, "ovs"), words);
  }

  #startZone(zone: string): void {
    this.#startDatabase(zone, "nb", "ovn/ovn-nb");
    this.#startDatabase(zone, "sb", "ovn/ovn-sb");
    const databases = `--ovnnb-db=unix:${this.#path(zone, "nb")} --ovnsb-db=unix:${this.#path(zone, "sb")}`;
    this.#startDaemon(zone, "ovn-northd", databases);
    for (const node of nodes.filter((each) => zone !== "fabric" && each !== zone)) {
      this.#control("ovn-sbctl", this.#path(zone, "sb"), [
        `chassis-add ${node} geneve ${underlayOf(node)} -- set chassis ${node} other_config:is-remote=true`,
      ]);
    }
  }

  #startNode(node: OvnNode): void {
    const [netns, isCentral] = [this.#netns(node), this.#topology === "kube-ovn"];
    for (const network of ["underlay", "lan"]) {
      runBatch(this.#netns("fabric"), [
        `link add ${network}-${node} mtu 1600 master ${network} up type veth peer name ${network} mtu 1600 netns ${netns}`,
      ]);
      runBatch(netns, [`link set ${network} arp off up`]);
    }
    this.#startDatabase(node, "ovs", "openvswitch/vswitch");
    this.#vsctl(node, "--no-wait init");
    this.#startDaemon(node, "ovs-vswitchd", `unix:${this.#path(node, "ovs")} --disable-system --pidfile`);
    const settings = [
      ...[
        `system-id=${node}`,
        `ovn-remote="unix:${this.#path(isCentral ? "fabric" : node, "sb")}"`,
        "ovn-monitor-all=true",
      ],
      ...["ovn-encap-type=geneve", `ovn-encap-ip=${underlayOf(node)}`, `ovn-is-interconn=${String(!isCentral)}`],
      ...["ovn-bridge-datapath-type=netdev", 'ovn-bridge-mappings="lan:br-lan"'],
    ];
    this.#vsctl(
      node,
      ...["set open .", ...settings.map((setting) => `external_ids:${setting}`)],
      ...["underlay", "lan", "int"].map((name) => `-- add-br br-${name} -- set bridge br-${name} datapath_type=netdev`),
      "-- set-fail-mode br-int secure -- add-port br-underlay underlay -- add-port br-lan lan",
    );
    runBatch(netns, [`address add ${underlayOf(node)}/24 dev br-underlay`, "link set br-underlay up"]);
    this.#startDaemon(node, "ovn-controller", `unix:${this.#path(node, "ovs")} --pidfile`);
  }

  #addSwitch(zone: string): void {
    const routed = (name: string, number: number): string =>
      `-- lrp-add vpc vpc-${name} 02:77:00:00:${number}:01 10.${number}.0.1/24 fd${number}::1/64 -- lsp-add ${name} ${name}-vpc ` +
      `-- lsp-set-type ${name}-vpc router -- lsp-set-addresses ${name}-vpc router -- lsp-set-options ${name}-vpc router-port=vpc-${name}`;
    const commands: Readonly<Record<OvnTopology, readonly string[]>> = {
      localnet: [
        "-- lsp-add net physical -- lsp-set-type physical localnet -- lsp-set-addresses physical unknown",
        "-- lsp-set-options physical network_name=lan",
      ],
      layer2: [
        "-- set logical_switch net other_config:interconn-ts=net other_config:requested-tnl-key=16711684",
        "other_config:mcast_snoop=true other_config:mcast_querier=false other_config:mcast_flood_unregistered=true",
      ],
      "kube-ovn": [
        "-- ls-add far -- set nb_global . options:use_ct_inv_match=false -- lr-add vpc",
        "-- set logical_router vpc options:mac_binding_age_threshold=300 options:dynamic_neigh_routers=true",
        ...[routed("net", 77), routed("far", 78)],
      ],
    };
    this.#nb(zone, "ls-add net", ...commands[this.#topology]);
  }

  /** `assigned` has the addresses that Kube-OVN's IPAM would give the pod. */
  #addPort(
    node: OvnNode,
    port: string,
    { mac, assigned, isForwarding }: Omit<PortRequest, "name"> & { readonly assigned: string },
  ): void {
    this.#portsCount += 1;
    if (this.#topology === "kube-ovn") {
      const add = `lsp-add ${port === "client-far" ? "far" : "net"} ${port} -- lsp-set-addresses ${port}`;
      this.#nb("fabric", add, [`${mac} ${assigned}`], ...(isForwarding ? ["unknown"] : []));
    } else {
      const isLayer2 = this.#topology === "layer2";
      for (const zone of isLayer2 ? nodes : [node]) {
        this.#nb(
          zone,
          `lsp-add net ${port} -- lsp-set-addresses ${port} ${mac} -- lsp-set-port-security ${port} ${mac}`,
          `-- lsp-set-options ${port} requested-chassis=${node}${isLayer2 ? ` requested-tnl-key=${this.#portsCount}` : ""}`,
          ...(zone === node ? [] : [`-- lsp-set-type ${port} remote`]),
        );
      }
    }
    this.#vsctl(node, `add-port br-int ${port} -- set interface ${port} external_ids:iface-id=${port}`);
    this.#vsctl(node, `wait-until interface ${port} external_ids:ovn-installed=true`);
  }

  #addClient(client: OvnClient): void {
    const [port, number] = [`client-${client}`, 100 + numberOf(client)];
    const [netns, mac] = [this.#netns(port), `02:77:00:00:20:0${numberOf(client)}`];
    const isOnLan = client === "far" && this.#topology === "localnet";
    const subnet = client === "far" && !isOnLan ? 78 : 77;
    const node = client === "far" ? "c" : client;
    runCommand(["ip", "netns", "add", netns]);
    runBatch(this.#netns(isOnLan ? "fabric" : node), [
      `link add ${port}${isOnLan ? " master lan" : ""} up type veth peer name eth0 address ${mac} netns ${netns}`,
    ]);
    disableOffload(netns, "eth0");
    // Like a router, it does not check a neighbor for hours, so only an announcement corrects its cache.
    const settings = ["ipv4", "ipv6"].map((family) => `net.${family}.neigh.eth0.base_reachable_time_ms=14400000`);
    runCommand(["ip", "netns", "exec", netns, "sysctl", "-q", "-w", ...settings, "net.ipv6.conf.eth0.accept_dad=0"]);
    const [ipv4, ipv6] = [`10.${subnet}.0.${number}`, `fd${subnet}::${number}`];
    runBatch(netns, [
      ...[`address add ${ipv4}/24 dev eth0`, `address add ${ipv6}/64 dev eth0 nodad`, "link set eth0 up"],
      ...[`route add 0.0.0.0/0 via 10.${subnet}.0.1`, `route add ::/0 via fd${subnet}::1`],
    ]);
    if (!isOnLan) {
      this.#addPort(node, port, { mac, assigned: `${ipv4} ${ipv6}`, isForwarding: false });
    }
  }
}

/** The userspace datapath needs complete checksums, and frames no larger than the MTU. */
function disableOffload(netns: string, device: string): void {
  runCommand(["ip", "netns", "exec", netns, ovnProgram("ethtool"), "--offload", device, "tx", "off"]);
}
