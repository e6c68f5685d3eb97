/**
 * The networks of docs/guides/two-servers.md, with its port names and addresses. As in test/lab/hosts.ts, each is a bridge in a
 * switch namespace. The machine has no port on any of them, so the addresses cannot collide with its own.
 *
 *   eno1   clients      10.77.0.0/24      the client .1, and the VMs
 *   eno2   direct       198.51.100.0/24
 *   eno3   management   192.0.2.0/24      the gateway .1, which stands for everything outside the site
 */
import { spawnSync } from "node:child_process";
import { disableIpv6, runBatch, runCommand } from "../hosts.ts";
import { clientAddress } from "../kubernetes/network.ts";

export type Port = "eno1" | "eno2" | "eno3";
const allPorts: readonly Port[] = ["eno1", "eno2", "eno3"];

export type DebianHostName = "node-a" | "node-b" | "witness";
const hostNumbers: Readonly<Record<DebianHostName, number>> = { "node-a": 11, "node-b": 12, witness: 9 };
export const debianHostNames = Object.keys(hostNumbers) as readonly DebianHostName[];

export const gatewayAddress = "192.0.2.1";
export const proxyPort = 3128;
export const managementAddressOf = (host: DebianHostName): string => `192.0.2.${hostNumbers[host]}`;

const listPorts = (host: DebianHostName): readonly Port[] => (host === "witness" ? ["eno3"] : allPorts);

export class SiteNetwork {
  readonly #id: string;

  constructor(id: string) {
    this.#id = id;
  }

  namespaceOf(name: DebianHostName | "switch" | "client" | "gateway"): string {
    return `${this.#id}-${name}`;
  }

  /** The namespaces that {@link create} makes, for the cleanup record. */
  get namespaces(): readonly string[] {
    return (["switch", "client", "gateway"] as const).map((name) => this.namespaceOf(name));
  }

  /** Creates everything except the hosts. */
  create(): void {
    this.namespaces.forEach((namespace) => runCommand(["ip", "netns", "add", namespace]));
    disableIpv6(this.namespaceOf("switch"));
    this.#runOnSwitch(allPorts.map((port) => `link add ${port} up type bridge stp_state 0 mcast_snooping 0`));
    for (const [name, port, address] of [
      ["client", "eno1", clientAddress],
      ["gateway", "eno3", gatewayAddress],
    ] as const) {
      const namespace = this.namespaceOf(name);
      this.#runOnSwitch([`link add ${name} up master ${port} type veth peer name lan netns ${namespace}`]);
      runBatch(namespace, ["link set lo up", `address add ${address}/24 dev lan`, "link set lan up"]);
    }
  }

  /** Creates a host's namespace before it boots. Its ports are down and have no address, and it has the kernel's defaults. */
  addHost(host: DebianHostName): void {
    const namespace = this.namespaceOf(host);
    runCommand(["ip", "netns", "add", namespace]);
    for (const port of listPorts(host)) {
      // The veth peers of a deleted namespace disappear asynchronously.
      spawnSync("ip", ["-netns", this.namespaceOf("switch"), "link", "delete", `${host}-${port}`]);
      const mac = `02:92:00:00:0${allPorts.indexOf(port)}:${String(hostNumbers[host]).padStart(2, "0")}`;
      this.#runOnSwitch([
        `link add ${host}-${port} up master ${port} type veth peer name ${port} address ${mac} netns ${namespace}`,
      ]);
    }
  }

  /** Takes all of the host's links down, as a power loss does. */
  dropCarrier(host: DebianHostName): void {
    this.#runOnSwitch(listPorts(host).map((port) => `link set ${host}-${port} down`));
  }

  #runOnSwitch(lines: readonly string[]): void {
    runBatch(this.namespaceOf("switch"), lines);
  }
}
