/**
 * Address plan of the Kubernetes lab. TWINRUN_IP_FAMILIES selects the families of nodes, pods and Services, the primary one first:
 * IPv4 (the default), IPv6, or both with a comma between them.
 *
 *   management    10.78.N.0/24   fd78:N::/64   this host .1, the control plane .2, nodes from .11
 *   replication   10.76.1.0/24   fd76:1::/64   nodes from .11; only the primary family
 *   pods          10.79.K.0/24   fd79:K::/64   on the node .K
 *   Services      10.96.0.0/16   fd96::/112
 */
import { present } from "../../../src/lib/assert.ts";

export type AddressPlan = {
  /** The address of a host in a subnet of the network. */
  readonly addressOf: (network: number, subnet: number, host: number) => string;
  /** Formats an address for `ip address add`. */
  readonly assign: (address: string) => string;
  readonly podRangeOf: (node: number) => string;
  readonly podRange: string;
  readonly serviceRange: string;
  readonly apiServiceAddress: string;
  readonly dnsServiceAddress: string;
  readonly defaultRoute: string;
  /** The family's name in nftables. */
  readonly nft: string;
};

const plans: Readonly<Record<string, AddressPlan>> = {
  IPv4: {
    addressOf: (network, subnet, host) => `10.${network}.${subnet}.${host}`,
    assign: (address) => `${address}/24`,
    podRangeOf: (node) => `10.79.${node}.0/24`,
    podRange: "10.79.0.0/16",
    serviceRange: "10.96.0.0/16",
    apiServiceAddress: "10.96.0.1",
    dnsServiceAddress: "10.96.0.10",
    defaultRoute: "0.0.0.0/0",
    nft: "ip",
  },
  IPv6: {
    addressOf: (network, subnet, host) => `fd${network}:${subnet}::${host}`,
    assign: (address) => `${address}/64 nodad`,
    podRangeOf: (node) => `fd79:${node}::/64`,
    podRange: "fd79::/16",
    serviceRange: "fd96::/112",
    apiServiceAddress: "fd96::1",
    dnsServiceAddress: "fd96::a",
    defaultRoute: "::/0",
    nft: "ip6",
  },
};

export const ipFamilies = (process.env["TWINRUN_IP_FAMILIES"] ?? "IPv4").split(",");
export const addressPlans = ipFamilies.map((name) => present(plans[name], `the IP family ${name} is IPv4 or IPv6`));
export const primaryPlan = present(addressPlans[0], "an IP family");
