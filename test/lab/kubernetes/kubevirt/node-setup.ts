/**
 * Node setup that virt-handler performs before a guest starts: the tun device, ownership of block volumes, and for each
 * interface a tap owned by QEMU's user and a bridge to the network (`k6t-…`, as in KubeVirt). Idempotent.
 *
 *   bridge on a Multus network     the pod's interface from Multus becomes a port of the bridge, and loses its addresses
 *   masquerade on the pod network  the guest is 10.0.2.2, translated to the pod's address; there is no DHCP
 */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync } from "node:fs";
import { promisify } from "node:util";
import { bridgeNameOf, podInterfaceOf, tapNameOf } from "./interfaces.ts";
import type { LauncherProcess } from "./pod-processes.ts";
import { devicePathOf, type Vmi, type VmiInterface } from "./vmi.ts";

const run = promisify(execFile);

export async function prepareNode(vmi: Vmi, launcher: LauncherProcess): Promise<void> {
  await createTapDevice(launcher);
  for (const { name } of vmi.spec.volumes ?? []) {
    const device = `/proc/${launcher.pid}/root${devicePathOf(name)}`;
    if (existsSync(device)) {
      await run("chown", ["107:107", device]);
    }
  }
  for (const nic of vmi.spec.domain.devices.interfaces ?? []) {
    if (!(await hasDevice(launcher.pid, tapNameOf(vmi.spec, nic)))) {
      await createInterface(vmi, nic, launcher);
    }
  }
}

/** KubeVirt uses a device plugin for this. runc before 1.2 allows access by default. */
async function createTapDevice({ pid }: LauncherProcess): Promise<void> {
  const path = `/proc/${pid}/root/dev/net/tun`;
  if (!existsSync(path)) {
    mkdirSync(`/proc/${pid}/root/dev/net`, { recursive: true });
    await run("mknod", ["--mode=666", path, "c", "10", "200"]);
  }
}

async function hasDevice(pid: number, name: string): Promise<boolean> {
  return inNetworkOf(pid, ["ip", "link", "show", name]).then(
    () => true,
    () => false,
  );
}

async function createInterface(vmi: Vmi, nic: VmiInterface, launcher: LauncherProcess): Promise<void> {
  const [tap, bridge] = [tapNameOf(vmi.spec, nic), bridgeNameOf(vmi.spec, nic)];
  const podInterface = podInterfaceOf(vmi.spec, nic);
  const isMasquerade = podInterface === "eth0";
  const lines = [
    `link add ${bridge} type bridge stp_state 0 mcast_snooping 0`,
    ...(isMasquerade ? gatewayCommands : listPortCommands(podInterface, bridge)),
    `link set ${bridge} up`,
    // The bridge has an address only for masquerade, and sends no traffic of its own on the guest network.
    `tuntap add ${tap} mode tap user 107 group 107`,
    `link set ${tap} master ${bridge}`,
    `link set ${tap} up`,
  ];
  await inNetworkOf(launcher.pid, ["sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6"]);
  if (isMasquerade) {
    await setUpMasquerade(launcher.pid);
  }
  for (const line of lines) {
    await inNetworkOf(launcher.pid, ["ip", ...line.split(" ")]);
  }
}

/** Until these commands have run, the pod's kernel sends from the MAC address that the pod has requested. */
function listPortCommands(podInterface: string, bridge: string): string[] {
  const port = `${podInterface.replace(/^pod/, "")}-nic`;
  const mac = `02${randomBytes(5).toString("hex").replace(/../g, ":$&")}`;
  return [
    `link set ${podInterface} down`,
    `address flush dev ${podInterface}`,
    `link set ${podInterface} name ${port} address ${mac} addrgenmode none`,
    `link set ${port} master ${bridge}`,
    `link set ${port} type bridge_slave learning off`,
    `link set ${port} up`,
  ];
}

/** KubeVirt gives the gateway the same MAC address in every pod, so a guest's ARP cache stays valid when it moves. */
const gatewayCommands = ["link set k6t-eth0 address 02:00:00:00:00:00", "address add 10.0.2.1/24 dev k6t-eth0"];

const masqueradeRules = [
  "add table ip nat",
  "add chain ip nat prerouting { type nat hook prerouting priority -100; }",
  "add chain ip nat postrouting { type nat hook postrouting priority 100; }",
  "add rule ip nat prerouting iifname eth0 dnat to 10.0.2.2",
  "add rule ip nat postrouting ip saddr 10.0.2.2 masquerade",
  // Without DHCP the guest may have no default route.
  "add rule ip nat postrouting oifname k6t-eth0 masquerade",
];

async function setUpMasquerade(pid: number): Promise<void> {
  await inNetworkOf(pid, ["sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward"]);
  for (const rule of masqueradeRules) {
    await inNetworkOf(pid, ["nft", rule]);
  }
}

/** Runs a host command in the network namespace of `pid`. */
async function inNetworkOf(pid: number, command: readonly string[]): Promise<void> {
  await run("nsenter", ["--target", String(pid), "--net", ...command]);
}
