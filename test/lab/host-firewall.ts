/** The packet filter of a typical server, such as a node of k3s or Talos with kube-proxy in its default mode. */
import { execFileSync } from "node:child_process";

/** Tracks the connections that cross `bridge`, and drops their invalid packets. It has no effect without the module br_netfilter. */
export function addHostFirewall(netns: string, bridge: string): void {
  const rule = `iifname "${bridge}" oifname "${bridge}" ct state invalid drop`;
  const table = `table inet firewall { chain bridged { type filter hook forward priority 0; ${rule}; }; }`;
  execFileSync("ip", ["netns", "exec", netns, "nft", table]);
}

/** Behind that filter, a host without an agent needs this command, or a VM that returns to it loses its connections. */
export const RELAX_CONNTRACK = "sysctl -qw net.netfilter.nf_conntrack_tcp_be_liberal=1";
